"""Small MySQL clusters that tests drive step by step."""

from typing import Any

from capray.policies.mysql.replica import MySql
from capray.replica.testing import FakeLink
from capray.scenario.parse_settings import settings_of

S = 1_000_000


def cluster(replication: str, nodes: int = 3, sync_us: int = 100, **settings: Any) -> FakeLink:
    """Return a cluster with x = 1 everywhere, whose clients use the server on their own node."""
    all_settings = {"replication": replication, "routing": "local", **settings}
    link = FakeLink(MySql, nodes, settings_of(MySql, all_settings), sync_us=sync_us)
    link.run_for(S)
    assert send_request(link, 0, "write", 1).outcome == "ok"
    link.run_for(S)
    return link


def group_cluster(nodes: int = 3, sync_us: int = 100, **settings: Any) -> FakeLink:
    """Return a Group Replication cluster. The settings omit the prefix `group_replication_`."""
    prefixed = {f"group_replication_{name}": value for name, value in settings.items()}
    return cluster("group", nodes, sync_us, **prefixed)


def send_request(link: FakeLink, node: int, f: str, value: Any = None) -> Any:
    """Send a request for the key x to `node`, and return the reply."""
    return link.wait(link.request(node, f, "x", value), 200 * S)


def write_seconds(link: FakeLink, value: int) -> float:
    """Write `value` through node 0, and return the write's latency in seconds."""
    began = link.now
    reply = send_request(link, 0, "write", value)
    assert reply.outcome == "ok"
    return round((reply.at - began) / S, 1)


def seconds_until(link: FakeLink, node: int, role: str, limit_s: int = 100) -> float:
    """Run the cluster until `node` has `role`, and return how many seconds that took."""
    began = link.now
    while link.roles[node] != role and link.now < began + limit_s * S:
        link.run_for(S // 10)
    assert link.roles[node] == role
    return (link.now - began) / S
