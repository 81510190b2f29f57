"""The Service `-rw`, through which clients and standbys connect to the primary.

Each node routes a new connection to the endpoint that it last heard of, so an isolated node keeps
using the old primary. Without an endpoint, the connection is refused. A change of the endpoint does
not affect open connections.

Source: CloudNativePG 1.30, GetPrimaryConnInfo in pkg/management/postgres/instance.go.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from capray.policies.cloudnativepg.api import NOBODY
from capray.policies.common.sql_driver import REFUSED, Driver, PendingQuery
from capray.policies.postgres.receiver import DIALS, Receiver
from capray.replica import Request

if TYPE_CHECKING:
    from capray.policies.cloudnativepg.replica import CloudNativePg

DIAL_TIMEOUT_US = 5_000_000  # tcp_user_timeout in the standbys' primary_conninfo


class ServiceDriver(Driver):
    """A connection pool whose only host is the Service."""

    owner: CloudNativePg

    def ask(self, request: Request, server: int | None = None) -> None:
        """Send a request on an idle connection, or else on a new connection to the Service.

        As in `Driver`, a one-off request reuses only a connection within its own node.
        """
        owner = self.owner
        if self.idle and (not request.once or self.idle[-1][0] == owner.node):
            super().ask(request, self.idle[-1][0])
        elif owner.state.endpoint == NOBODY:
            owner.reply(request.id, "fail", None, REFUSED)
        else:
            self._begin(request, owner.state.endpoint, request.timeout_us if request.once else 0)

    def _refused(self, pending: PendingQuery, why: str) -> None:
        self._give_up(pending, why if pending.silent else REFUSED)


class ServiceReceiver(Receiver):
    """A WAL receiver that connects to the Service, and abandons an attempt after 5 s."""

    owner: CloudNativePg

    def dial(self) -> None:
        owner, endpoint = self.owner, self.owner.state.endpoint
        if endpoint in (NOBODY, owner.node):
            self.failed_at = owner.now
            self.lost()
            return
        self.server.upstream = endpoint
        super().dial()
        owner.later(DIAL_TIMEOUT_US, self._abandon_attempt)

    def _abandon_attempt(self) -> None:
        if self.state == DIALS:
            self.lost()
