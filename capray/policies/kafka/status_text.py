"""The plain-language status line that the play pages show for a Kafka node."""

from __future__ import annotations

from typing import TYPE_CHECKING

from capray.policies.kafka.kraft.metadata import NOBODY
from capray.policies.kafka.partition import PartitionReplica
from capray.replica import Activity
from capray.replica.status_text import node_placeholder

if TYPE_CHECKING:
    from capray.policies.kafka.replica import Kafka


def describe_status(kafka: Kafka) -> Activity:
    """Describe a Kafka node by its most informative topic partition.

    A topic partition with uncommitted records comes first, then one that the node leads, and then
    one that it follows.
    """
    if not kafka.running:
        return Activity("starts")
    if kafka.broker is None:
        leader = kafka.quorum.leader
        return Activity("decides who leads" if leader == kafka.node else _follows(leader))
    replicas = sorted(kafka.broker.partitions.values(), key=lambda replica: replica.name)
    led = [replica for replica in replicas if replica.leads]
    held_up = [replica for replica in led if replica.log.end > replica.high_watermark]
    if held_up:
        return _waits(held_up[0])
    if led:
        return Activity(f"leads {led[0].name}{_more(led)}")
    if replicas:
        leader = replicas[0].seen.leader
        copies = f"copies {replicas[0].name}{_more(replicas)}"
        return Activity(copies if leader == NOBODY else f"{copies} from {node_placeholder(leader)}")
    return Activity("has no partition yet")


def _follows(leader: int) -> str:
    return (
        "looks for a controller"
        if leader == NOBODY
        else f"follows the controller {node_placeholder(leader)}"
    )


def _more(replicas: list[PartitionReplica]) -> str:
    return f" and {len(replicas) - 1} more" if len(replicas) > 1 else ""


def _waits(replica: PartitionReplica) -> Activity:
    """Describe a leader that has uncommitted records, and name the followers that it waits for."""
    behind = [
        node
        for node, follower in replica.followers.items()
        if node in replica.counted and follower.end < replica.log.end
    ]
    names = " and ".join(map(node_placeholder, behind))
    text = "too few are in sync" if replica.lacks_replicas or not behind else f"waits for {names}"
    return Activity(f"leads {replica.name}: {text}", tuple(behind))
