"""This library models a Java application that uses pgjdbc 42.7 and lists all servers in its URL. It
follows pgjdbc's PGProperty, ConnectionFactoryImpl, MultiHostChooser and GlobalHostStatusTracker.

The application sets `targetServerType=primary` and otherwise keeps the defaults. Like libpq, pgjdbc
tries the hosts in order until it finds the primary. The pgjdbc driver differs from libpq in these
ways:

- A query waits for as long as TCP does unless `socket_timeout` is set. The client therefore stays
  with a partitioned primary even after a failover.
- A host that was unreachable or not the primary is skipped for `host_recheck`, unless that would
  skip all hosts.
- From version 42.7.11 on, all hosts share one `connect_timeout`, so an unreachable first host
  leaves only 1 ms for each later host. The client also waits until `socket_timeout` for a host that
  accepts the connection but does not respond.

Simplifications:

- The checks that a connection pool makes are not modelled.
- All single reads and writes of a client share one connection.
- The SSL negotiation and the startup packet take one round trip together.
"""

from collections.abc import Sequence
from typing import Annotated, Any, ClassVar, Literal

from msgspec import Meta

from capray.policies.clients.base import Time
from capray.policies.clients.libpq import Libpq
from capray.replica.messages import Request, Settings
from capray.replica.monotonic_clock import LONG_AGO_US

Pause = Annotated[int, Meta(ge=0)]  # microseconds
JdbcVersion = Literal["42.7.10", "42.7.11"]

SSL_RESPONSE_TIMEOUT_US = 5_000_000  # the default of sslResponseTimeout
LEAST_CONNECT_TIMEOUT_US = 1000  # ConnectionFactoryImpl.remainingConnectTimeout


class JdbcSettings(Settings, frozen=True):
    """Settings of pgjdbc and of the application that uses it.

    target_server_type: Which servers the client accepts. pgjdbc calls it targetServerType, and its
        default is `any`. The default here, `primary`, was chosen for capray because it is usual for
        applications that list several hosts.
    connect_timeout: The time allowed for the TCP handshakes of a new connection. All hosts share
        this time, except in version 42.7.10, which gives it to each host. pgjdbc calls it
        connectTimeout. The default is 10 s.
    socket_timeout: How long the client waits for a response before it closes the connection, even
        if the query waits for a lock. pgjdbc calls it socketTimeout. The default is 0, which means
        no limit.
    host_recheck: How long the client skips a host that was unreachable or not the primary. pgjdbc
        calls it hostRecheckSeconds. The default is 10 s.
    locks: Whether the client locks a key with pg_advisory_lock (`advisory`) or with SELECT ... FOR
        UPDATE (`row`). The default, `advisory`, was chosen for capray.
    version: The pgjdbc release. 42.7.11 also stands for later releases, and 42.7.10 for earlier
        releases. If a host accepts the connection but does not respond, 42.7.10 skips the host
        after 5 s, whereas 42.7.11 reconnects without TLS and keeps waiting. The default, 42.7.11,
        was chosen for capray.
    """

    target_server_type: Literal["primary", "any"] = "primary"
    connect_timeout_us: Time = 10_000_000
    socket_timeout_us: Pause = 0
    host_recheck_us: Pause = 10_000_000
    locks: Literal["advisory", "row"] = "advisory"
    version: JdbcVersion = "42.7.11"

    @property
    def target_session_attrs(self) -> str:
        """The value of libpq's setting that corresponds to `target_server_type`."""
        return "read-write" if self.target_server_type == "primary" else "any"


class ConnectTimeouts:
    """The timeouts of one new connection (ConnectionFactoryImpl.openConnectionImpl).

    For each host, pgjdbc opens a TCP connection and then waits up to 5 s for the response to its
    SSL request. Up to 42.7.10, each host has the whole `connect_timeout`, and any timeout moves
    on to the next host.

    From 42.7.11 on, all hosts share `connect_timeout`, and a host gets 1 ms once that is used up
    (pgjdbc issue 4084). After a timeout, `sslmode=prefer` also tries the same host again without
    TLS, and then only `socket_timeout` limits the wait for a response.
    """

    def __init__(self, settings: Any, began: int) -> None:
        """Start a connection at time `began`. `settings` has the fields of `JdbcSettings`."""
        self.settings, self.began = settings, began
        self.is_recent_version = settings.version != "42.7.10"
        self.plaintext_host = -1  # the host that is being tried again without TLS

    def tcp_timeout_us(self, now: int) -> int:
        """Return how long a TCP handshake that starts at `now` may take."""
        used = now - self.began if self.is_recent_version else 0
        return max(int(self.settings.connect_timeout_us) - used, LEAST_CONNECT_TIMEOUT_US)

    def response_timeout_us(self, host: int) -> int:
        """Return how long `host` may take to respond after the TCP handshake. 0 means no limit."""
        socket_timeout: int = self.settings.socket_timeout_us
        if host == self.plaintext_host:
            return socket_timeout
        return min(socket_timeout or SSL_RESPONSE_TIMEOUT_US, SSL_RESPONSE_TIMEOUT_US)

    def fall_back_to_plaintext(self, host: int) -> bool:
        """Record a timeout of `host`, and return whether to try the host again without TLS."""
        retries = self.is_recent_version and host != self.plaintext_host
        self.plaintext_host = host if retries else -1
        return retries


class Jdbc(Libpq):
    """The pgjdbc connection of one Java application to a list of PostgreSQL servers."""

    name = "jdbc"
    claims = (
        "The driver tries the hosts in order until it finds the primary. It then stays connected, "
        "even if that server stops responding (pgjdbc, targetServerType=primary)."
    )
    Settings: ClassVar[Any] = JdbcSettings
    settings: Any
    broken = "An I/O error occurred while sending to the backend"

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.passed_at: dict[int, int] = {}  # when each host was last unreachable or no primary
        self.timeouts = ConnectTimeouts(self.settings, 0)

    def patience_us(self, request: Request) -> int:
        return int(self.settings.socket_timeout_us)

    def candidates(self) -> tuple[int, ...]:
        return self.without_recent_failures(self.servers)

    def without_recent_failures(self, hosts: Sequence[int]) -> tuple[int, ...]:
        """Return the hosts that have not failed within `host_recheck`, or all if none is left."""
        since = self.elapsed - self.settings.host_recheck_us
        fresh = [host for host in hosts if self.passed_at.get(host, LONG_AGO_US) < since]
        return tuple(fresh or hosts)

    def pass_over(self) -> None:
        self.passed_at[self.round[self.turn]] = self.elapsed
        super().pass_over()

    def _dial(self, host: int) -> None:
        if self.turn == 0:
            self.timeouts = ConnectTimeouts(self.settings, self.elapsed)
        # Every attempt needs its own TCP handshake, because the handshake is what times out. A
        # connection is reused only while closing it would lose the response to a request.
        in_use = any(
            number > 0 and self.server_of_request[number] == host for number in self.waiting
        )
        if in_use and host in self.connected:
            self._ask_host(host)
        else:
            self._handshake(host)

    def _handshake(self, host: int) -> None:
        self.forget(self.question)
        self._hang_up(host)
        self.connect(host)
        self.later(self.timeouts.tcp_timeout_us(self.elapsed), self._try_next)

    def _ask_host(self, host: int) -> None:
        super()._ask_host(host)
        self.cancel_later(self._try_next)
        if timeout := self.timeouts.response_timeout_us(host):
            self.later(timeout, self._try_next)

    def _try_next(self) -> None:
        host = self.round[self.turn]
        if self.timeouts.fall_back_to_plaintext(host):
            self._handshake(host)
        else:
            super()._try_next()
