"""An operator's switchover, which moves the leaderships of one Kafka broker.

An operator has no command that names a leader. A switchover first puts the new leader at the front
of each replica list (kafka-reassign-partitions.sh), and then asks for a preferred election
(kafka-leader-election.sh). The new order stays, so the periodic preferred election keeps the result.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Protocol

from capray.policies.kafka.messages import AdminResult, ElectLeaders, Reassign
from capray.replica import Action

if TYPE_CHECKING:
    from capray.policies.kafka.replica import Kafka


class Assignment(Protocol):
    """The replicas of a topic partition, in the metadata of a simulated or a real broker."""

    @property
    def leader(self) -> int: ...
    @property
    def replicas(self) -> Sequence[int]: ...
    @property
    def isr(self) -> Sequence[int]: ...


def choose_leaders(
    partitions: Mapping[str, Assignment], node: int, to: int
) -> tuple[dict[str, int], str]:
    """Return the next leader of each topic partition that `node` leads, or the reason for refusing.

    If `to` is -1, the first other in-sync replica is chosen, as in a controlled shutdown.
    """
    led = {name: partition for name, partition in partitions.items() if partition.leader == node}
    if not led or to == node:
        return {}, f"node {node} already leads" if led else f"node {node} leads no topic partition"
    chosen = {}
    for name, partition in led.items():
        in_sync = [
            other for other in partition.replicas if other in partition.isr and other != node
        ]
        if to >= 0 and to not in partition.replicas:
            return {}, f"node {to} has no replica of {name}"
        if to < 0 and not in_sync:
            return {}, f"{name} has no other in-sync replica"
        chosen[name] = to if to >= 0 else in_sync[0]
    return chosen, ""


def describe_failure(error: str) -> str:
    """Return the reason for a failed switchover from the name of Kafka's error."""
    return f"the controller answered {error}"


def switch_over(kafka: Kafka, action: Action) -> None:
    """Send the two requests through this node's broker, which forwards them to the controller."""
    broker = kafka.broker
    if broker is None or not broker.life.is_running:
        kafka.finish_action(action, f"no broker is running on node {kafka.node}")
        return
    preferred, refusal = choose_leaders(kafka.image.partitions, kafka.node, action.to)

    def finish(answer: AdminResult | None) -> None:
        if answer is None:
            kafka.finish_action(action, "no active controller answered")
        else:
            kafka.finish_action(action, answer.error and describe_failure(answer.error))

    def elect(answer: AdminResult | None) -> None:
        if answer is None or answer.error:
            finish(answer)
        else:
            broker.create.ask(finish, ElectLeaders, tuple(preferred))

    if refusal:
        kafka.finish_action(action, refusal)
    else:
        broker.create.ask(elect, Reassign, preferred)
