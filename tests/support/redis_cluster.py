"""Build small Redis clusters over a fake link, and send requests to them."""

from __future__ import annotations

from typing import Any

from capray.policies.redis.replica import Redis
from capray.policies.redis.settings import RedisSettings
from capray.replica.testing import FakeLink

S = 1_000_000


def cluster(
    nodes: int = 5, policy: type[Redis] = Redis, seed: int = 0, **settings: Any
) -> FakeLink:
    """Primary on node 0, replicas, Sentinels and clients everywhere; set up as the measured runs."""
    return FakeLink(
        policy,
        nodes,
        RedisSettings(**{"down_after_us": 5 * S, "quorum": nodes // 2 + 1, **settings}),
        seed=seed,
    )


def lines(link: FakeLink, *words: str) -> list[str]:
    return [line for line in link.log if all(word in line for word in words)]


def ask(link: FakeLink, node: int, f: str, key: str = "x", value: Any = None) -> tuple[str, Any]:
    reply = link.wait(link.request(node, f, key, value))
    return reply.outcome, reply.result


def leaders(link: FakeLink) -> list[int]:
    return [
        node for node in range(link.nodes) if link.roles.get(node) == "leader" and link.is_up(node)
    ]


def became(link: FakeLink, role: str, after_us: int = 0) -> list[tuple[int, int]]:
    """Who took the role after an instant, and when."""
    return [(node, at) for at, node, name in link.role_changes if name == role and at > after_us]
