"""The rules by which Kafka 4.1 chooses the leader of a topic partition (PartitionChangeBuilder).

The controller uses the first rule that yields a live broker:

1. The current leader stays if it is in the ISR. Otherwise the first in-sync replica leads.
2. If the ISR is empty, an eligible leader replica leads. Such a replica left the ISR when that fell
   below min.insync.replicas, so it has every committed record.
3. If there are no eligible leader replicas either, the last leader leads when it returns.
4. With unclean leader election, any live replica leads. Records that it lacks are lost.
"""

from collections.abc import Callable
from typing import NamedTuple

from msgspec.structs import replace

from capray.policies.kafka.kraft.metadata import NOBODY, Partition


class Rules(NamedTuple):
    """The topic and controller settings that affect the election of a topic partition's leader."""

    min_isr: int
    unclean: bool
    eligible: bool  # whether eligible leader replicas are kept


def _eligible(old: Partition, isr: tuple[int, ...], rules: Rules, lost: int) -> tuple[int, ...]:
    """Return the eligible leader replicas that go with a new ISR (maybePopulateTargetElr).

    The broker `lost` is excluded, because it may have lost unsynced records. The minimum ISR size
    is capped at the number of replicas (getTopicEffectiveMinIsr).
    """
    if not rules.eligible or len(isr) >= min(rules.min_isr, len(old.replicas)):
        return ()
    candidates = {*old.elr, *old.isr} - {*isr, lost}
    return tuple(node for node in old.replicas if node in candidates)


def elect(
    old: Partition,
    isr: tuple[int, ...],
    elr: tuple[int, ...],
    rules: Rules,
    lives: Callable[[int], bool],
    preferred: bool = False,
) -> tuple[int, bool]:
    """Return a topic partition's new leader, and whether the election is unclean.

    The sources are electAnyLeader and electPreferredLeader.
    """
    able = [node for node in old.replicas if node in (isr or elr) and lives(node)]
    if able and not (preferred and able[0] == old.replicas[0]) and old.leader in able:
        return old.leader, False
    if able:
        return able[0], False
    if rules.eligible and not (isr or elr) and old.last_leader != NOBODY and lives(old.last_leader):
        return old.last_leader, True
    if rules.unclean:
        return next((node for node in old.replicas if lives(node)), NOBODY), True
    return NOBODY, False


def build_partition_change(
    old: Partition,
    isr: tuple[int, ...],
    rules: Rules,
    lives: Callable[[int], bool],
    lost: int = NOBODY,
    preferred: bool = False,
) -> Partition | None:
    """Return a topic partition's state after its ISR becomes `isr`, or None if nothing changes."""
    elr = _eligible(old, isr, rules, lost)
    leader, unclean = elect(old, isr, elr, rules, lives, preferred)
    last = old.last_leader
    if leader != old.leader and leader != NOBODY and leader not in isr:
        isr, elr = (leader,), () if unclean else tuple(node for node in elr if node != leader)
    if not isr and not rules.eligible:
        isr = old.isr  # without eligible leader replicas, the ISR never becomes empty
    if leader != NOBODY:
        last = NOBODY
    elif last == NOBODY:
        last = old.leader
    new = replace(old, isr=isr, elr=elr, leader=leader, last_leader=last)
    if new == old:
        return None
    return replace(new, leader_epoch=old.leader_epoch + (leader != old.leader), epoch=old.epoch + 1)
