"""Measures' edges on which no other test failed when they were broken: levels' replicas, several
faults at once, the grace of what merges, foreign records."""

import pytest
from support.record_builders import applied, crash_window, partition_window, record, write
from support.ring_placement import ALL_REQUESTS, PARTITION_SIDES, PARTITION_WINDOW, RING, S

from capray.measures.consistency.divergence import GRACE_US
from capray.measures.consistency.staleness import lost_writes_provable
from capray.measures.inputs.phases import FaultTimeline
from capray.measures.inputs.replica_version_intervals import restarts_of
from capray.measures.measure import count_nodes, divergence_curve
from capray.measures.service.availability_bound import availability_bound_columns, needed_replicas
from capray.record.record import FaultWindow, Operation


@pytest.mark.parametrize(
    ("replicas", "counts"), [(3, (0, 1, 1, 2, 3, 2, 2, 3, 2)), (5, (0, 1, 1, 2, 3, 3, 3, 5, 3))]
)
def test_each_consistency_level_requires_the_documented_number_of_replicas(
    replicas: int, counts: tuple[int, ...]
) -> None:
    levels = ("ANY", "ONE", "LOCAL_ONE", "TWO", "THREE", "QUORUM", "LOCAL_QUORUM", "ALL", "SERIAL")
    assert tuple(needed_replicas(level, replicas) for level in levels) == counts


def test_partition_recorded_only_as_groups_blocks_the_links_between_them() -> None:
    """A foreign record has groups, and no list of links."""
    named = FaultWindow(
        kind="partition",
        at=PARTITION_WINDOW.at,
        until=PARTITION_WINDOW.until,
        groups=PARTITION_SIDES,
    )
    found = availability_bound_columns(ALL_REQUESTS, RING, 5, [named], "QUORUM", "QUORUM")
    assert (
        found
        == availability_bound_columns(ALL_REQUESTS, RING, 5, [PARTITION_WINDOW], "QUORUM", "QUORUM")
        and found["allowed_worst_node_read"] == 2 / 5
    )


def test_serving_side_is_determined_by_the_earliest_fault() -> None:
    faults = [
        partition_window(9 * S, 12 * S, (0, 1, 2), (3, 4)),
        partition_window(2 * S, 4 * S, (0, 1), (2, 3, 4)),
        crash_window(6 * S, 7 * S, 4),
    ]
    assert FaultTimeline(faults, 5).serving_side() == {2, 3, 4}
    assert FaultTimeline(faults[2:], 5).serving_side() == {0, 1, 2, 3}


def test_node_count_includes_nodes_named_only_by_faults() -> None:
    """A real store's history may name no node that only a fault touched."""
    history = [write(1, 1, 0, 10)]
    assert count_nodes(history, []) == 2
    assert (
        count_nodes(history, [crash_window(5, None, 3)]) == 4
        and count_nodes(history, [partition_window(5, 9, (0, 1), (2, 3, 4))]) == 5
        and count_nodes([], []) == 0
    )


def test_restart_times_are_listed_newest_first_and_exclude_pauses() -> None:
    pause = FaultWindow(kind="pause", at=S, until=2 * S, nodes=(0,))
    assert restarts_of(
        record(
            [],
            [],
            [
                crash_window(2 * S, 3 * S, 0),
                pause,
                crash_window(6 * S, 8 * S, 0),
                crash_window(4 * S, None, 1),
            ],
        )
    ) == {0: [8 * S, 3 * S]}


def test_divergence_grace_period_also_applies_to_merged_updates() -> None:
    """METRICS, divergence: "leaving out writes younger than a stated grace": an increment on its
    way is no difference yet."""
    story = [write(1, 0, S - 10, S)]
    versions = [
        applied(S, 0, 1, 1, kind="merge"),
        *(applied(S + GRACE_US // 2, node, 1, 1, kind="merge") for node in (1, 2)),
    ]
    assert not any(sample.differing for sample in divergence_curve(record(story, versions)))
    late = [versions[0], *(applied(S + 4 * GRACE_US, node, 1, 1, kind="merge") for node in (1, 2))]
    # of three pairs
    assert {sample.differing for sample in divergence_curve(record(story, late))} == {0, 2}


def operation(
    f: str, value: int | None, invoke: int, complete: int, final: bool = False
) -> Operation:
    return Operation(
        process=0,
        f=f,
        key="x",
        value=value if f == "write" else None,
        result=value if f == "read" else None,
        invoke=invoke,
        complete=complete,
        type="ok",
        final=final,
    )


@pytest.mark.parametrize(("ended", "begun", "lost"), [(30, 31, 1), (30, 30, 0), (30, 29, 0)])
def test_write_concurrent_with_the_final_read_is_not_provably_lost(
    ended: int, begun: int, lost: int
) -> None:
    """Jepsen: a write is lost where a read that began after it was over, as the last one, does not
    know it."""
    story = [
        operation("write", 1, 0, 5),
        operation("write", 2, 10, ended),
        operation("read", 1, begun, begun + 5, final=True),
    ]
    assert lost_writes_provable(story) == lost


def test_unmarked_read_counts_as_final_only_after_all_writes_have_completed() -> None:
    """Where a history marks none: one that began as a write ended may have missed it."""
    story = [operation("write", 1, 0, 5), operation("write", 2, 10, 30)]
    assert lost_writes_provable([*story, operation("read", 1, 30, 35)]) is None
    assert lost_writes_provable([*story, operation("read", 1, 31, 35)]) == 1
