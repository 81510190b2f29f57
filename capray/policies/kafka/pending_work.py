"""What a Kafka node still has to do after a fault, which decides when a trial can end."""

from __future__ import annotations

from typing import TYPE_CHECKING

from capray.policies.kafka.kraft.metadata import NOBODY
from capray.policies.kafka.kraft.quorum import FETCH_WAIT_US, LEADER
from capray.replica import LONG_AGO_US, PendingWork

if TYPE_CHECKING:
    from capray.policies.kafka.broker import Broker
    from capray.policies.kafka.partition import PartitionReplica
    from capray.policies.kafka.replica import Kafka

OVERDUE_US = (
    2_000_000  # How late a periodic message may be on a healthy network, chosen for capray.
)


def find_pending_work(kafka: Kafka) -> PendingWork | None:
    """Return the first reason why this node has not settled, or None."""
    broker = kafka.broker
    if not kafka.accepts_clients():
        return PendingWork("was still starting")
    replicas = broker.partitions.values() if broker else ()
    if any(replica.seen.leader == NOBODY for replica in replicas):
        return PendingWork("still had a topic partition without a leader")
    reasons = [
        _describe_controller(kafka),
        *map(_describe_replica, replicas),
        _describe_producer(kafka),
    ]
    has_weak_producer = broker.has_weak_producer if broker else kafka.settings.acks != "all"
    if what := next(filter(None, reasons), ""):
        can_lose = has_weak_producer or kafka.settings.unclean_leader_election_enable
        return PendingWork(what, can_lose_writes=can_lose)
    # With acks=all, this election is harmless, and not worth five more minutes.
    if broker and has_weak_producer and _awaits_preferred_election(broker):
        what = "was still waiting for the preferred leader election"
        return PendingWork(what, can_cause_outage=False)
    return None


def _describe_controller(kafka: Kafka) -> str:
    """Describe a missing active controller or a broker session that is running out, or return ""."""
    quorum = kafka.quorum
    image = kafka.controller.image
    overdue_at = kafka.elapsed - OVERDUE_US
    if quorum.state != LEADER:
        is_current = quorum.has_fetched and quorum.fetched_at + FETCH_WAIT_US >= overdue_at
        return "" if is_current else "was still looking for the active controller"
    if image is None:
        return "was still becoming the active controller"
    for node in image.alive():
        heard_at = kafka.controller.heard.get(node, LONG_AGO_US)
        if heard_at + kafka.settings.broker_heartbeat_interval_us < overdue_at:
            return f"was still waiting for the broker session of node {node} to expire"
    return ""


def _describe_replica(replica: PartitionReplica) -> str:
    """Describe a change of this topic partition's ISR that is still to come, or return ""."""
    broker = replica.broker
    if broker.node not in replica.isr:
        return "had not yet rejoined the in-sync replicas"
    if replica.wished is not None:
        return "was still waiting for a change of the in-sync replicas"
    overdue_at = broker.elapsed - broker.settings.replica_fetch_wait_max_us - OVERDUE_US
    for node, follower in replica.followers.items():
        if node in replica.isr and follower.caught_up < overdue_at:
            return f"was still waiting for the in-sync replica on node {node}"
    return ""


def _describe_producer(kafka: Kafka) -> str:
    """Describe records that the node's producer has been unable to deliver, or return ""."""
    settings = kafka.settings
    # The followers of a new topic partition may first have to end a fetch and a backoff.
    usual_us = (
        settings.linger_us + settings.replica_fetch_wait_max_us + settings.replica_fetch_backoff_us
    )
    overdue_at = kafka.elapsed - usual_us - OVERDUE_US
    queues = kafka.people.producer.busy.values()
    if any(batch.created < overdue_at for queue in queues for batch in queue.batches):
        return "had a producer that was still trying to deliver records"
    return ""


def _awaits_preferred_election(broker: Broker) -> bool:
    """Return whether the controller's periodic check will take a leadership from this broker."""
    return bool(broker.settings.leader_imbalance_check_interval_us) and any(
        replica.leads and replica.seen.replicas[0] in replica.isr - {broker.node}
        for replica in broker.partitions.values()
    )
