"""Small MySQL clusters that tests drive step by step."""

from __future__ import annotations

from typing import Any

from capray.policies.mysql.replica import MySql
from capray.replica.testing import FakeLink
from capray.scenario.parse_settings import settings_of

S = 1_000_000


def cluster(replication: str, nodes: int = 3, sync_us: int = 100, **settings: Any) -> FakeLink:
    """Return a cluster with x = 1 everywhere, whose clients use the server on their own node."""
    given = {"replication": replication, "routing": "local", **settings}
    link = FakeLink(MySql, nodes, settings_of(MySql, given), sync_us=sync_us)
    link.run_for(S)
    assert ask(link, 0, "write", 1).outcome == "ok"
    link.run_for(S)
    return link


def group(nodes: int = 3, sync_us: int = 100, **settings: Any) -> FakeLink:
    named = {f"group_replication_{name}": value for name, value in settings.items()}
    return cluster("group", nodes, sync_us, **named)


def ask(link: FakeLink, node: int, f: str, value: Any = None) -> Any:
    return link.wait(link.request(node, f, "x", value), 200 * S)


def write_seconds(link: FakeLink, value: int) -> float:
    began = link.now
    reply = ask(link, 0, "write", value)
    assert reply.outcome == "ok"
    return round((reply.at - began) / S, 1)


def seconds_until(link: FakeLink, node: int, role: str, limit_s: int = 100) -> float:
    began = link.now
    while link.roles[node] != role and link.now < began + limit_s * S:
        link.run_for(S // 10)
    assert link.roles[node] == role
    return (link.now - began) / S
