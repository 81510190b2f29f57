"""Which reads are stale by the store's own order: worked out by hand, one case a rule."""

from typing import Any

import msgspec
import pytest
from support import set_test_oracle as oracle
from support.contention import contended
from support.record_builders import S, applied, applied_everywhere, read, record, write

from capray.addons.play.animation.anomalies import find_trial_anomalies
from capray.measures.measure import measure
from capray.measures.story_expectations import MeasuredRecord, judge
from capray.record.record import Operation, Version
from capray.scenario.scenario import from_dict
from capray.simulation.trial import simulate

# 1 and 2 were written at once, each unseen by the other; 3 in sight of both, 4 in sight of 1 alone
WRITES = [write(1, 0, 0, 10), write(2, 1, 0, 10), write(3, 0, 100, 110), write(4, 1, 200, None)]
SIBLINGS = [
    *(applied(5, node, 1, 1) for node in (0, 1)),
    *(applied(6, node, 2, 2) for node in (0, 1)),
]
MERGED = [*SIBLINGS, applied(105, 0, 3, 3, 1, 2)]


def delete(invoke: int, complete: int | None) -> Operation:
    return msgspec.structs.replace(write(-invoke, 0, invoke, complete), f="delete", value=None)


def tombstone(at: int, order: int, *replaced: int) -> Version:
    return applied(at, 0, None, order, *replaced)  # type: ignore[arg-type]


SUCCESSOR = applied(325, 0, 6, 3, None)  # type: ignore[arg-type]  # of the tombstone


@pytest.mark.parametrize(
    ("what", "more", "versions", "returned", "asked", "age"),
    [
        ("one of two siblings", [], SIBLINGS, 1, 50, None),
        ("both", [], SIBLINGS, [1, 2], 50, None),
        ("what a later write replaced", [], MERGED, 2, 150, 40),
        ("siblings that a later write replaced", [], MERGED, [1, 2], 150, 40),
        ("the same, asked before that was acknowledged", [], MERGED, [1, 2], 110, None),
        ("the later write", [], MERGED, 3, 150, None),
        ("nothing, though there was something", [], SIBLINGS, None, 50, 40),
        (
            "what only a write without an answer replaced",
            [],
            [*SIBLINGS, applied(205, 1, 4, 4, 1)],
            1,
            900,
            None,
        ),
        (
            "what was replaced step by step, the last step acknowledged",
            [write(5, 1, 300, 310)],
            [*SIBLINGS, applied(205, 1, 4, 4, 1), applied(305, 1, 5, 5, 4)],
            1,
            900,
            590,
        ),
        (
            "what had been deleted",
            [delete(300, 310)],
            [applied(5, 0, 1, 1), tombstone(305, 2, 1)],
            1,
            400,
            90,
        ),
        (
            "what may have been deleted: nobody was told",
            [delete(300, None)],
            [applied(5, 0, 1, 1), tombstone(305, 2, 1)],
            1,
            400,
            None,
        ),
        (
            "nothing, after a delete",
            [delete(300, 310)],
            [applied(5, 0, 1, 1), tombstone(305, 2, 1)],
            None,
            400,
            None,
        ),
        (
            "nothing, though something was written after the delete",
            [delete(300, 310), write(6, 0, 320, 330)],
            [applied(5, 0, 1, 1), tombstone(305, 2, 1), SUCCESSOR],
            None,
            400,
            70,
        ),
        (
            "nothing, before anything was deleted",
            [delete(300, 310)],
            [applied(5, 0, 1, 1), tombstone(305, 2, 1)],
            None,
            200,
            190,
        ),
    ],
)
def test_without_a_total_write_order_a_read_is_stale_if_its_value_was_replaced(
    what: str, more: list[Operation], versions: list[Version], returned: Any, asked: int, age: Any
) -> None:
    applied_values = {version.value for version in versions}
    writes = [op for op in WRITES if op.value in applied_values]
    row = measure(record([*writes, *more, read(returned, 0, asked)], versions, nodes=2))
    assert row["stale_by"] == "replacement"
    assert (row["stale_reads_ordered"], row["staleness_max_ordered_us"]) == (age is not None, age)


def test_stale_by_column_names_the_method_that_detected_stale_reads() -> None:
    story = [write(1, 0, 0, 10), write(2, 1, 20, 30), read(1, 0, 50)]
    known = measure(record(story, applied_everywhere(5, 1, 1) + applied_everywhere(25, 2, 2, 1)))
    assert (known["stale_by"], known["stale_read_fraction"]) == ("order", 1)
    unknown = measure(record(story, None))
    assert (unknown["stale_by"], unknown["stale_read_fraction"]) == (None, None)
    assert unknown["provably_stale_read_fraction"] == 1  # by the history


def test_counter_read_that_misses_an_increment_is_stale() -> None:
    scenario = {"policy": "crdt", "settings": {"type": "g-counter"}, "nodes": 3}
    faults = [{"shape": "0|1,2", "at": "1s", "for": "5s"}]
    row = measure(simulate(contended({**scenario, "faults": faults, "duration": "8s"}), 1))
    assert row["stale_by"] == "replacement"
    assert (
        row["stale_read_fraction_during_minority"]
        == row["provably_stale_read_fraction_during_minority"]
        > 0.5
    )


# ---- a side that writes in vain ------------------------------------------------------------------
IN_VAIN = {
    "policy": "cassandra",
    "nodes": 3,
    "settings": {"write_consistency": "QUORUM", "read_consistency": "ONE"},
    "workload": {"rate": 0, "keys": 1},
    "faults": [{"shape": "2|0,1", "at": "2s", "for": "38s"}],
    "duration": "70s",
}
REQUESTS = (
    ("1s", 0, "write", 7),
    ("4s", 2, "write", 8),  # no answer
    ("6s", 1, "write", 9),
    ("30s", 2, "read", None),
    ("36s", 2, "read", None),
    ("65s", 2, "read", None),
)


def test_reading_an_unacknowledged_minority_write_is_stale_by_write_order() -> None:
    """The history alone cannot tell: 8, which got no answer, might come after 9."""
    asked = [
        {"at": at, "node": node, "f": f, "key": "price", "value": value}
        for at, node, f, value in REQUESTS
    ]
    found = simulate(contended({**IN_VAIN, "requests": asked}))
    reads = [op.result for op in found.history if op.f == "read" and not op.final]
    assert reads == [8, 8, 9]
    row = measure(found)
    assert (row["stale_reads"], row["stale_reads_ordered"]) == (0, 2)
    assert row["stale_read_fraction_during_minority"] == 1
    # `capray play` marks the same two answers
    assert [found.history[i].invoke for i in sorted(find_trial_anomalies(found).stale)] == [
        30 * S,
        36 * S,
    ]
    # a story's sentence means what is so
    seen = MeasuredRecord(found, row, ("a", "b", "c"))
    assert judge("stale_reads = 2", seen).holds and judge("stale_read_fraction > 0.6", seen).holds
    assert not judge("stale_reads = 0", seen).holds


# ---- what the history proves ---------------------------------------------------------------------
@pytest.mark.parametrize(
    ("policy", "settings"),
    [
        ("dynamo", {"n": 3, "r": 1, "w": 1, "sloppy_quorum": False}),
        ("dynamo", {"n": 3, "r": 1, "w": 1, "sloppy_quorum": True}),
        ("crdt", {}),
        ("redis", {}),
    ],
)
def test_stale_fraction_by_write_order_is_at_least_the_provably_stale_fraction(
    policy: str, settings: dict[str, Any]
) -> None:
    """Both sides of the cut confirm writes, and each reads its own."""
    cut = {"shape": "0|1,2", "at": "1s", "for": "60s"}
    trial = {"policy": policy, "settings": settings, "nodes": 3, "duration": "61s", "faults": [cut]}
    row = measure(simulate(from_dict({**trial, "workload": {"rate": 3, "keys": 2}}), seed=4))
    for side in ("", "_minority", "_majority"):
        by_history = row[f"provably_stale_read_fraction_during{side}"]
        assert row[f"stale_read_fraction_during{side}"] >= by_history > 0, side


def test_read_of_siblings_is_stale_after_a_later_write_is_acknowledged() -> None:
    """3 was written after both, on a side that had neither."""
    versions = [*SIBLINGS, applied(105, 2, 3, 3)]
    history = [*WRITES[:3], read([1, 2], 0, 100), read([1, 2], 0, 150)]
    row = measure(record(history, versions))
    assert (row["stale_reads_ordered"], row["staleness_max_ordered_us"]) == (1, 40)


def test_a_lost_write_supersedes_only_the_writes_that_began_before_its_acknowledgement() -> None:
    """The write 2 is on an abandoned branch, whose positions are higher than those of 3."""
    writes = [write(1, 0, 0, 25), write(2, 1, 20, 30), write(3, 0, 100, 110)]
    abandoned = applied(26, 1, 2, 9)
    rollback = msgspec.structs.replace(abandoned, at=90, kind="discard")
    versions = [applied(5, 0, 1, 1), abandoned, rollback, applied(105, 0, 3, 2, 1)]
    history = [*writes, read(1, 0, 50), read(3, 0, 150)]
    row = measure(record(history, versions, nodes=2))
    assert row["lost_writes"] == 1
    assert [op.result for op in oracle.possibly_stale_reads(history)] == [1]
    assert (row["stale_reads_ordered"], row["staleness_max_ordered_us"]) == (1, 20)
