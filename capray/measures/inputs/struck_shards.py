"""Group the shards that a fault has struck alike.

One of many shards gets too few requests to show when it was served. Shards that lost the same number
of replicas, with or without their leader, are therefore examined together. A success on one of them
vouches for the others, but for no shard of another group.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator
from typing import NamedTuple

from capray.measures.inputs.phases import Span, span_of
from capray.measures.inputs.trial_data import TrialData
from capray.record.record import FaultWindow
from capray.scenario.fault_kinds import KindsWith

CLOCK_FAULTS = KindsWith("only_sets_clock")
# The periods in which each set of nodes was struck.
Strikes = dict[frozenset[int], list[Span]]


class Damage(NamedTuple):
    """What the loss of some nodes means for the replicas of a key."""

    has_lost_leader: bool
    lost_replicas: int


def find_strikes(seen: TrialData, serving: Iterable[Collection[int] | None]) -> Strikes:
    """Return the nodes that each fault affected or put out of reach, with the faults' periods.

    `serving` has the running nodes that serve at the start of each fault, or None to omit the fault.
    """
    strikes: Strikes = defaultdict(list)
    for fault, nodes in zip(seen.calendar.faults, serving):
        if nodes is not None and fault.kind not in CLOCK_FAULTS:
            strikes[_struck_nodes(fault, nodes, seen.calendar.nodes)].append(span_of(fault))
    return strikes


def _struck_nodes(fault: FaultWindow, serving: Collection[int], count: int) -> frozenset[int]:
    return frozenset(range(count)).difference(serving).union(fault.nodes)


def assess_damage(seen: TrialData, key: str | None, struck: Collection[int]) -> Iterator[Damage]:
    """Yield what the loss of the nodes `struck` means for each set of replicas that `key` had.

    In a database with leaders, the first replica is taken as the leader. Nothing is yielded if the
    key's replicas are unknown.
    """
    if not seen.has_record:
        return
    record = seen.record
    for placement in (record.placement, *record.other_placements):
        if replicas := placement.get(key or ""):
            has_lost_leader = record.roles is not None and replicas[0] in struck
            yield Damage(has_lost_leader, sum(node in struck for node in replicas))
