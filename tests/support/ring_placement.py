"""A token ring and a network partition that are small enough to check by hand."""

from typing import Any

from capray.measures.service.availability_bound import blocked_links
from capray.record.record import FaultWindow, Operation
from support.operations import operation

RING = {f"k{i}": (i, (i + 1) % 5, (i + 2) % 5) for i in range(5)}
PARTITION_SIDES = ((0, 1), (2, 3, 4))
S = 1_000_000
PARTITION_WINDOW = FaultWindow(
    kind="partition",
    at=S,
    until=9 * S,
    groups=PARTITION_SIDES,
    blocked=blocked_links(PARTITION_SIDES),
)


def unanswered_request(
    node: int, key: str, f: str = "read", at: int = 2 * S, **more: Any
) -> Operation:
    """Return a request that timed out after one second."""
    return operation(node, f, at, None, node=node, key=key, type="info", deadline=at + S, **more)


# One read and one write of every key from every node.
ALL_REQUESTS = [
    unanswered_request(node, key, f) for node in range(5) for key in RING for f in ("read", "write")
]
