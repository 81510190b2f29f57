"""Who is to lead a partition: metadata, PartitionChangeBuilder of Kafka 4.1.

Decides: how a partition changes when its set of replicas in sync does, or a broker comes or goes.
May not know: why it does.

1. The first of the replica list that is in sync and lives; whoever leads stays if that fits.
2. Without any in sync: an eligible leader replica (who left the set when it fell below
   min.insync.replicas, and so has all that was committed since).
3. Without those, too: who led last, when it is back.
4. `unclean`: any that lives. What only others had is lost.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from msgspec.structs import replace

from capray.policies.kafka.metadata import NOBODY, Partition


class Rules(NamedTuple):
    """What the topic's and the controller's settings say."""

    min_isr: int
    unclean: bool
    eligible: bool  # whether eligible leader replicas are kept


def _eligible(old: Partition, isr: tuple[int, ...], rules: Rules, lost: int) -> tuple[int, ...]:
    """maybePopulateTargetElr; `lost`: who may have lost what it had not written to disk. The
    minimum is at most the number of replicas (getTopicEffectiveMinIsr)."""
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
    """Who leads, and whether that is unclean (electAnyLeader, electPreferredLeader)."""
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
    """The partition when these are in sync; None: it stays as it is."""
    elr = _eligible(old, isr, rules, lost)
    leader, unclean = elect(old, isr, elr, rules, lives, preferred)
    last = old.last_leader
    if leader != old.leader and leader != NOBODY and leader not in isr:
        isr, elr = (leader,), () if unclean else tuple(node for node in elr if node != leader)
    if not isr and not rules.eligible:
        isr = old.isr  # it never shrinks to nothing
    if leader != NOBODY:
        last = NOBODY
    elif last == NOBODY:
        last = old.leader
    new = replace(old, isr=isr, elr=elr, leader=leader, last_leader=last)
    if new == old:
        return None
    return replace(new, leader_epoch=old.leader_epoch + (leader != old.leader), epoch=old.epoch + 1)
