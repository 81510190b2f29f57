"""This library models a load balancer on the client's machine. It follows nginx's
ngx_http_upstream_module with its defaults.

- Requests go to the servers in turn (round robin), or with `sticky` to the same server (ip_hash).
  The balancer does not notice that a server is partitioned from its peers, because that server
  still accepts connections.
- A server that refuses or breaks a connection is skipped for `fail_timeout`
  (ngx_http_upstream_get_round_robin_peer, with max_fails 1 and fail_timeout 10 s).
- A request whose connection was refused or broken moves to the next server, unless it is a write
  that was already sent (proxy_next_upstream `error timeout`, without `non_idempotent`). If all
  servers are skipped, the request fails with 502, "no live upstreams".
- If there is only one server, it is never skipped and gets each request once (`peers->single`).

Simplifications:

- The balancer never times out on an unresponsive server. nginx's proxy_read_timeout is 60 s, which
  is longer than the clients wait.
"""

from typing import Any

from capray.policies.clients.base import Library, Time
from capray.replica.messages import Request, Settings

NOBODY = "502: no live upstreams"


class BalancerSettings(Settings, frozen=True):
    """The settings of the load balancer.

    sticky: Whether a client stays with one server while that server is up. nginx calls it ip_hash,
        and it is off by default.
    fail_timeout: How long a server is skipped after it refuses or breaks a connection. The default
        is 10 s, as in nginx.
    """

    sticky: bool = False
    fail_timeout_us: Time = 10_000_000


class Balancer(Library):
    """A load balancer that rotates requests among the servers that accept connections."""

    name = "balancer"
    claims = (
        "The load balancer sends requests to the servers in round-robin order, or keeps each "
        "client on one server. It skips servers that refuse connections (nginx, round robin or "
        "ip_hash)."
    )
    Settings = BalancerSettings
    repeats = ("read",)
    repeats_unsent = True
    broken = "502: the server closed the connection"

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.turn = self.node % len(self.servers)  # different clients start at different servers
        self.out_until: dict[int, int] = {}

    def choose(self, request: Request) -> None:
        """Send a request to the next server that is not being skipped, or fail it with a 502
        error.
        """
        for step in range(len(self.servers)):
            turn = (self.turn + step) % len(self.servers)
            server = self.servers[turn]
            if self.out_until.get(server, self.now) <= self.now:
                self.turn = turn if self.settings.sticky else turn + 1
                self.call(server, request)
                return
        self.tell(request, "fail", None, NOBODY)

    def on_lost(self, server: int, requests: list[Request]) -> None:
        """Skip a disconnected server and retry eligible requests elsewhere, if other servers
        exist.
        """
        if len(self.servers) > 1:
            self.out_until[server] = self.now + self.settings.fail_timeout_us
            super().on_lost(server, requests)
        else:
            for request in requests:
                self.tell_lost(request, self.broken)
