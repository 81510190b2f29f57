"""Build small Dynamo clusters over a fake link, and send requests to them."""

from typing import Any

from capray.policies.dynamo.replica import Dynamo
from capray.policies.dynamo.settings import DynamoSettings
from capray.replica.testing import FakeLink

S = 1_000_000
MINORITY = [[0, 1], [2, 3, 4]]


def cluster(nodes: int = 5, **settings: Any) -> FakeLink:
    """Return a cluster that has run for 2 s."""
    link = FakeLink(Dynamo, nodes, DynamoSettings(partitioner="key_number", **settings))
    link.run_for(2 * S)
    return link


def send_request(link: FakeLink, node: int, f: str, key: str, value: Any = None) -> tuple[str, Any]:
    """Send a request to `node`, wait for the reply, and return its outcome and result."""
    reply = link.wait(link.request(node, f, key, value))
    return reply.outcome, reply.result
