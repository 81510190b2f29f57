"""A Java application with all servers in its URL: pgjdbc 42.7 (PGProperty.java, MultiHostChooser,
GlobalHostStatusTracker), with `targetServerType=primary` and otherwise as installed.

Decides: where it differs from libpq.py: what it waits for, and which hosts it tries.
May not know: who is the primary.
- It waits for an answer for as long as TCP does. So it stays with a primary that is cut off, though
  another has taken over, unless `socket_timeout` is set.
- A host that would not do is left out for `host_recheck`, unless all would be.
- Simplified: a host that takes the connection and then says nothing has `connect_timeout` too, not
  sslResponseTimeout's 5 s. A pool's own checks are left out.
"""

from __future__ import annotations

from typing import Annotated, Any, ClassVar, Literal

from msgspec import Meta

from capray.clients.base import Time
from capray.clients.libpq import Libpq
from capray.replica.messages import Request, Settings
from capray.replica.monotonic_clock import LONG_AGO_US

Pause = Annotated[int, Meta(ge=0)]  # microseconds


class JdbcSettings(Settings, frozen=True):
    """Settings of pgjdbc, and of the application above it.

    target_server_type: which servers will do; pgjdbc: any; by choice primary, as applications have
        it that name several hosts
    connect_timeout: how long one host may take to connect; microseconds; pgjdbc: 10 s
    socket_timeout: silence after which a query's connection is closed, also of one that waits for a
        lock; microseconds, 0: never; pgjdbc: 0
    host_recheck: for how long it remembers a host that would not do; microseconds; pgjdbc: 10 s
    locks: what locks a key: pg_advisory_lock, or SELECT ... FOR UPDATE
    """

    target_server_type: Literal["primary", "any"] = "primary"
    connect_timeout_us: Time = 10_000_000
    socket_timeout_us: Pause = 0
    host_recheck_us: Pause = 10_000_000
    locks: Literal["advisory", "row"] = "advisory"

    @property
    def target_session_attrs(self) -> str:
        """The same wish in libpq's words."""
        return "read-write" if self.target_server_type == "primary" else "any"


class Jdbc(Libpq):
    """One Java application's connection."""

    name = "jdbc"
    claims = (
        "tries the hosts in their order until one is the primary, and stays there even if it falls "
        "silent (pgjdbc, targetServerType=primary)"
    )
    Settings: ClassVar[Any] = JdbcSettings
    settings: Any
    broken = "An I/O error occurred while sending to the backend"

    def __init__(self, *given: Any) -> None:
        super().__init__(*given)
        self.passed_at: dict[int, int] = {}  # when a host last would not do

    def patience_us(self, request: Request) -> int:
        return int(self.settings.socket_timeout_us)

    def candidates(self) -> tuple[int, ...]:
        since = self.elapsed - self.settings.host_recheck_us
        fresh = [host for host in self.servers if self.passed_at.get(host, LONG_AGO_US) < since]
        return tuple(fresh) or self.servers

    def pass_over(self) -> None:
        self.passed_at[self.round[self.turn]] = self.elapsed
        super().pass_over()
