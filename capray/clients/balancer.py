"""A plain load balancer beside the client: nginx's ngx_http_upstream_module, with its defaults.

Decides: which server gets a request: the next in turn, or with `sticky` (ip_hash) always the same.
May not know: what a server holds, or whether it is cut off from others: it still takes connections.
- A server that refused or broke a connection is left out for `fail_timeout`
  (ngx_http_upstream_get_round_robin_peer: max_fails 1, fail_timeout 10 s).
- Its request goes to the next server, unless it was sent and is a write (proxy_next_upstream:
  `error timeout`, not `non_idempotent`). Where all are out: 502, "no live upstreams".
- The only server is never left out, and asked once for each request (`peers->single`).
- A silent server is waited for (proxy_read_timeout 60 s, longer than any user waits here).
"""

from __future__ import annotations

from typing import Any

from capray.clients.base import Library, Time
from capray.replica.messages import Request, Settings

NOBODY = "502: no live upstreams"


class BalancerSettings(Settings, frozen=True):
    """Settings of a load balancer.

    sticky: a client stays with its server while that is up (nginx: ip_hash)
    fail_timeout: for how long a server is left out that refused; nginx: 10 s
    """

    sticky: bool = False
    fail_timeout_us: Time = 10_000_000


class Balancer(Library):
    """Requests go round the servers that take connections."""

    name = "balancer"
    claims = "goes round the servers that take connections (nginx, round robin or ip_hash)"
    Settings = BalancerSettings
    repeats = ("read",)
    repeats_unsent = True
    broken = "502: the server closed the connection"

    def __init__(self, *given: Any) -> None:
        super().__init__(*given)
        self.turn = self.node % len(self.servers)  # many clients do not all begin at one
        self.out_until: dict[int, int] = {}

    def choose(self, request: Request) -> None:
        """The server whose turn it is gets the request."""
        for step in range(len(self.servers)):
            turn = (self.turn + step) % len(self.servers)
            server = self.servers[turn]
            if self.out_until.get(server, self.now) <= self.now:
                self.turn = turn if self.settings.sticky else turn + 1
                self.call(server, request)
                return
        self.tell(request, "fail", None, NOBODY)

    def on_lost(self, server: int, requests: list[Request]) -> None:
        """Leave the server out, and pass on what may be asked again; both only if there are
        others."""
        if len(self.servers) > 1:
            self.out_until[server] = self.now + self.settings.fail_timeout_us
            super().on_lost(server, requests)
        else:
            for request in requests:
                self.tell_lost(request, self.broken)
