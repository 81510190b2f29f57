"""Say what a sweep's declared examples of CA, CP and AP did during the partition.

One run cannot tell a database's class. Redis, for example, looks like CP if the partition ends before
its failover. A sweep therefore declares its examples, as in `Variant(about={"cap": "CP"})`.
"""

from __future__ import annotations

from collections.abc import Iterator

from capray.common.theme import percent
from capray.plotting.data.partition_sides import HALVES, SIDES
from capray.plotting.data.summary_by_database import ALL, DatabaseSummary, PartitionSummary
from capray.plotting.prose.mean_text import format_mean_count
from capray.plotting.prose.unsettled_trials import mark_growth
from capray.sweep.selection import CAP_CLASSES


def describe_cap_examples(summary: PartitionSummary) -> Iterator[str]:
    """Yield a sentence for each declared example whose two sides both received writes."""
    for cap_class in map(str.upper, CAP_CLASSES):
        for example in summary.stores:
            has_writes = [side.writes.has_requests for side in example.sides]
            has_result = not (example.never_worked or example.has_few_requests)
            if example.cap_class == cap_class and has_writes == [True, True] and has_result:
                name = _name_with_class(example, summary)
                yield f"{name} {_describe_service(example)}{_describe_cost(example)}."


def _name_with_class(example: DatabaseSummary, summary: PartitionSummary) -> str:
    """Return a name such as `Cassandra ONE (AP)`, with its qualifier only if it needs one."""
    if example.name == example.cap_class or f"({example.cap_class})" in example.name:
        return example.name
    short_name = example.name.partition(", ")[0]
    namesakes = [it for it in summary.stores if it.name.partition(", ")[0] == short_name]
    return f"{short_name if len(namesakes) == 1 else example.name} ({example.cap_class})"


def _describe_service(example: DatabaseSummary) -> str:
    """Return a predicate that says which sides accepted writes."""
    smaller, larger = example.sides
    if min(smaller.writes.answered, larger.writes.answered) >= ALL:
        return "accepted writes on both sides"
    if not (smaller.writes.answered or larger.writes.answered):
        return "accepted no writes"
    usual = HALVES if smaller.machines == larger.machines else SIDES
    names = [_as_object(side.name or name) for side, name in zip(example.sides, usual)]
    for side, other in zip(names, (larger, smaller)):
        if not other.answered:
            return f"served only {side}"
        if not other.writes.answered:
            return f"accepted writes only in {side}"
    return (
        f"accepted {percent(smaller.writes.answered)} of the writes in {names[0]} "
        f"and {percent(larger.writes.answered)} in {names[1]}"
    )


def _as_object(side: str) -> str:
    """Turn the name of a side into the object of a sentence, such as `the minority`."""
    if side in HALVES:
        return f"the half {side}"
    return f"the {side}" if side in SIDES else side


def _describe_cost(example: DatabaseSummary) -> str:
    """Return a phrase such as `, with 7 lost writes and <1% stale reads`, or "" for neither."""
    costs = []
    if example.lost_writes:
        count = mark_growth(format_mean_count(example.lost_writes), example.can_lose_more)
        costs.append(f"{count} lost {'write' if count in ('1', '<1') else 'writes'}")
    if example.stale:
        fraction = mark_growth(percent(example.stale), example.may_miss_stale_reads)
        costs.append(f"{fraction} stale reads")
    return f", with {' and '.join(costs)}" if costs else ""
