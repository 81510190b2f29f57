"""Build small PostgreSQL clusters over a fake link, and send requests to them."""

from typing import Any

from capray.policies.postgres.replica import Postgres, PostgresSettings
from capray.replica.testing import FakeLink

S = 1_000_000


def cluster(nodes: int = 3, policy: type[Postgres] = Postgres, **settings: Any) -> FakeLink:
    """Return a cluster with the primary on node 0, a standby on node 1 and clients on all nodes."""
    return FakeLink(policy, nodes, PostgresSettings(**{"standby": 1, **settings}))


def log_lines(link: FakeLink, *words: str) -> list[str]:
    """Return the lines of the link's log that contain all of `words`."""
    return [line for line in link.log if all(word in line for word in words)]


def send_request(
    link: FakeLink, node: int, f: str, key: str = "x", value: Any = None
) -> tuple[str, Any]:
    """Send a request to `node`, wait for the reply, and return its outcome and result."""
    reply = link.wait(link.request(node, f, key, value))
    return reply.outcome, reply.result
