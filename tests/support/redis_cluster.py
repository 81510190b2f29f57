"""Build small Redis clusters over a fake link, and send requests to them."""

from typing import Any

from capray.policies.redis.replica import Redis
from capray.policies.redis.settings import RedisSettings
from capray.replica.testing import FakeLink

S = 1_000_000


def cluster(
    nodes: int = 5, policy: type[Redis] = Redis, seed: int = 0, **settings: Any
) -> FakeLink:
    """Return a cluster that is configured like the real servers that were measured.

    Node 0 is the primary and the other nodes are replicas. Every node has a Sentinel and a client.
    """
    settings.setdefault("ping_phase_us", 0)  # The tests script their own timing.
    return FakeLink(
        policy,
        nodes,
        RedisSettings(**{"down_after_us": 5 * S, "quorum": nodes // 2 + 1, **settings}),
        seed=seed,
    )


def log_lines(link: FakeLink, *words: str) -> list[str]:
    """Return the lines of the link's log that contain all of `words`."""
    return [line for line in link.log if all(word in line for word in words)]


def send_request(
    link: FakeLink, node: int, f: str, key: str = "x", value: Any = None
) -> tuple[str, Any]:
    """Send a request to `node`, wait for the reply, and return its outcome and result."""
    reply = link.wait(link.request(node, f, key, value))
    return reply.outcome, reply.result


def leaders(link: FakeLink) -> list[int]:
    """Return the running nodes that act as a primary."""
    return [
        node for node in range(link.nodes) if link.roles.get(node) == "leader" and link.is_up(node)
    ]


def changes_to_role(link: FakeLink, role: str, after_us: int = 0) -> list[tuple[int, int]]:
    """Return the node and the time of each change to `role` after `after_us`."""
    return [(node, at) for at, node, name in link.role_changes if name == role and at > after_us]
