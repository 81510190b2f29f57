"""Lost writes, conflicts, divergence, convergence and cost, from versions that replicas applied:
small records worked out by hand."""

import random
from itertools import combinations, product
from operator import itemgetter
from typing import Any

import numpy as np
import pytest
from support.history_metrics import sampling_times
from support.record_builders import (
    S,
    applied,
    applied_everywhere,
    crash_window,
    partition_window,
    read,
    record,
    write,
)

from capray.measures.checkers.verdict import NEVER_US
from capray.measures.consistency import divergence as divergence_module
from capray.measures.consistency import lost_writes as acknowledged_module
from capray.measures.consistency.divergence import GRACE_US, SAMPLE_US, _count_differing_pairs
from capray.measures.inputs.replica_version_intervals import build_key_versions
from capray.measures.measure import divergence_curve, measure
from capray.record.record import FaultWindow, Record, Version

MS = 1_000


# ---- lost writes ---------------------------------------------------------------------------------
def test_overwritten_write_is_not_lost() -> None:
    story = [write(1, 0, 0, 10), write(2, 0, 20, 30)]
    row = measure(record(story, applied_everywhere(5, 1, 1) + applied_everywhere(25, 2, 2, 1)))
    assert (row["lost_writes"], row["conflicts"], row["never_visible_writes"]) == (0, 0, 0)


def test_acknowledged_writes_rolled_back_by_a_deposed_primary_are_lost() -> None:
    """1 is everywhere. Cut: node 0 acknowledges 2 and 3; the others go on with 4. After heal node 0
    resynchronises: 2 and 3 are gone."""
    story = [
        write(1, 0, 0, 10),
        write(2, 0, 2 * S, 2 * S + 10),
        write(3, 0, 3 * S, 3 * S + 10),
        write(4, 1, 3 * S, 3 * S + 10),
        write(9, 1, 0, None),
    ]
    before = [
        *applied_everywhere(5, 1, 1),
        applied(2 * S + 5, 0, 2, (1, 2), 1),
        applied(3 * S + 5, 0, 3, (1, 3), 2),
    ]
    others = [applied(3 * S + 5, node, 4, (2, 2), 1) for node in (1, 2)]
    resync = [
        applied(11 * S, 0, 3, (1, 3), kind="discard"),
        applied(11 * S, 0, 2, (1, 2), kind="discard"),
        applied(11 * S, 0, 4, (2, 2), 1),
    ]
    row = measure(
        record(story, before + others + resync, [partition_window(S, 10 * S, (0,), (1, 2))])
    )
    assert row["lost_writes"] == 2
    # by who had acknowledged them while the cut lasted
    lost = [row[f"lost_writes_during{side}"] for side in ("", "_minority", "_majority")]
    assert lost == [2, 2, 0]
    # 4 and each of 2 and 3, neither of which saw the other; 2 and 3 did
    assert row["conflicts"] == 2
    # what was lost is not waited for
    assert (row["convergence_us"], row["convergence_censored"]) == (S, False)
    # told the other way round: 4 replaced 3, and then 3 and 2 were dropped
    replaced = [applied(11 * S, 0, 4, (2, 2), 3), *resync[:2]]
    assert (
        measure(
            record(story, before + others + replaced, [partition_window(S, 10 * S, (0,), (1, 2))])
        )["lost_writes"]
        == 2
    )
    row = measure(record(story, before + others, [partition_window(S, None, (0,), (1, 2))]))
    # not lost yet: node 0 still keeps them
    assert row["lost_writes"] == 0 and row["convergence_censored"] is None


@pytest.mark.parametrize("dropped", [(2, 3), (3, 2)])
def test_rollback_restores_the_previous_version_as_the_newest(dropped: tuple[int, int]) -> None:
    """In whichever order the branch is dropped; PostgreSQL's pg_rewind says nothing else."""
    story = [write(value, 0, value * S, value * S + 10) for value in (1, 2, 3)]
    versions = [applied(S, 0, 1, 1), applied(2 * S, 0, 2, 2, 1), applied(3 * S, 0, 3, 3, 2)]
    versions += [applied(9 * S, 0, value, value, kind="discard") for value in dropped]
    assert (build_key_versions(record(story, versions)) or {})["x"].newest(0) == [1]


def test_overwritten_write_is_not_lost_if_its_successor_survives() -> None:
    """Node 0 took 1, then 2; only 2 reached node 1 (a snapshot). Node 0 never comes back: 2 is
    kept, and 1 in it."""
    story = [write(1, 0, 0, 10), write(2, 0, 20, 30), write(3, 0, 40, 50)]
    versions = [
        applied(5, 0, 1, 1),
        applied(25, 0, 2, 2, 1),
        applied(26, 1, 2, 2),
        applied(45, 0, 3, 3, 2),
    ]
    row = measure(record(story, versions, [crash_window(S, None, 0)]))
    assert row["lost_writes"] == 1  # 3 was on node 0 only


def test_write_ordered_before_an_earlier_write_is_never_visible_but_not_lost() -> None:
    story = [write(1, 0, 0, 10), write(2, 1, 20, 30)]
    row = measure(
        record(
            story,
            applied_everywhere(5, 1, 900)
            + [applied(25, node, 2, 800, kind="late") for node in range(3)],
        )
    )
    assert (row["lost_writes"], row["never_visible_writes"]) == (0, 1)


def test_acknowledged_write_that_reached_no_replica_is_lost() -> None:
    other = [write(2, 0, 0, 10, key="y")], [applied(5, 0, 2, 1, key="y")]
    assert measure(record([write(1, 0, 0, 10), *other[0]], other[1]))["lost_writes"] == 1
    # nobody was told ok
    assert measure(record([write(1, 0, 0, None), *other[0]], other[1]))["lost_writes"] == 0


def test_version_metrics_are_null_if_the_policy_reports_no_versions() -> None:
    row = measure(record([write(1, 0, 0, 10)], []))
    assert [
        row[name]
        for name in (
            "lost_writes",
            "conflicts",
            "divergence_area",
            "divergence_final",
            "convergence_us",
        )
    ] == [None] * 5
    assert measure(record([write(1, 0, 0, None)], []))["lost_writes"] == 0  # none was to be told of


def test_write_missing_from_a_replicas_state_after_restart_is_lost() -> None:
    """Host 0 alone had 2, unsynced, when it crashed; it comes back with 1."""
    story = [write(1, 0, 0, 10), write(2, 0, S, S + 10)]
    versions = [*applied_everywhere(5, 1, 1), applied(S + 5, 0, 2, 2, 1), applied(3 * S, 0, 1, 1)]
    assert measure(record(story, versions, [crash_window(2 * S, 3 * S, 0)]))["lost_writes"] == 1
    # a policy that announces nothing then is taken to hold what it held
    silent = [v for v in versions if v.at != 3 * S]
    assert measure(record(story, silent, [crash_window(2 * S, 3 * S, 0)]))["lost_writes"] == 0
    # its machine says that the crash took records: what comes back may come later
    back = applied(3 * S, 0, 0, 0, key="")
    assert (
        measure(
            record(story, [*silent, back, applied(4 * S, 0, 1, 1)], [crash_window(2 * S, 3 * S, 0)])
        )["lost_writes"]
        == 1
    )
    assert (
        measure(
            record(story, [*silent, back, applied(4 * S, 0, 2, 2)], [crash_window(2 * S, 3 * S, 0)])
        )["lost_writes"]
        == 0
    )


def test_version_recovered_after_a_restart_also_covers_older_writes() -> None:
    """Node 0 has 2, then 1 late, which it orders before; it crashes and comes back with 2 alone: 1
    is overwritten there, not lost."""
    story = [write(1, 0, 0, 10), write(2, 0, 0, 10)]
    versions = [applied(5, 0, 2, 2), applied(6, 0, 1, 1, kind="late"), applied(3 * S, 0, 2, 2)]
    assert measure(record(story, versions, [crash_window(2 * S, 3 * S, 0)]))["lost_writes"] == 0
    # the newer one did not survive
    older = [applied(5, 0, 1, 1), applied(6, 0, 2, 2, 1), applied(3 * S, 0, 1, 1)]
    assert measure(record(story, older, [crash_window(2 * S, 3 * S, 0)]))["lost_writes"] == 1


def test_write_dropped_in_a_crash_does_not_count_as_a_conflict() -> None:
    """Node 0 lost 2 in the crash without a word; then it replaces 1 by 3, which is no sign that it
    kept 2 beside 3."""
    story = [write(1, 0, 0, 10), write(2, 0, S, S + 10), write(3, 0, 5 * S, 5 * S + 10)]
    versions = [
        *applied_everywhere(5, 1, 1),
        applied(S + 5, 0, 2, 2, 1),
        applied(5 * S, 0, 3, 3, 1),
    ]
    assert measure(record(story, versions, [crash_window(2 * S, 3 * S, 0)]))["conflicts"] == 0
    assert measure(record(story, versions))["conflicts"] == 1  # without a crash it did keep both


# ---- stale reads by the store's own order --------------------------------------------------------


def test_databases_order_of_concurrent_writes_decides_which_reads_are_stale() -> None:
    story = [write(1, 0, 100, 150), write(2, 1, 110, 160), write(3, 1, 120, None)]
    reads = [
        read(2, 0, 150),
        read(2, 0, 155),
        read(2, 0, 400),
        read(1, 0, 500),
        read(3, 0, 600),
        read(None, 0, 700),
        read(2, 0, 800, final=True),
    ]
    # the store's order: 2, then 3, then 1
    ordered = (
        applied_everywhere(140, 2, 1)
        + applied_everywhere(141, 3, 2, 2)
        + applied_everywhere(142, 1, 3, 3)
    )
    row = measure(record(story + reads, ordered))
    # by the history alone only null, overwritten at 150
    assert (row["stale_reads"], row["staleness_max_us"]) == (1, 550)
    # 2 at 155 (not at 150: a tie) and 400, 3 at 600, null at 700
    assert row["stale_reads_ordered"] == 4
    assert row["stale_read_fraction"] == 4 / 6 and row["staleness_max_ordered_us"] == 550


def test_stale_reads_by_write_order_are_split_by_partition_side() -> None:
    """Node 0, cut off, writes in vain: its reads of 1 might come after 3, so a history proves
    nothing. The store orders 2 after 1."""
    story = [write(1, 0, 0, 10), write(2, 1, 2 * S, 2 * S + 10), write(3, 0, S + 1, None)]
    reads = [read(1, 0, 3 * S), read(3, 0, 4 * S), read(2, 1, 3 * S), read(2, 2, 4 * S)]
    ordered = [
        *applied_everywhere(5, 1, 1),
        applied(S + 2, 0, 3, 2, 1),
        *applied_everywhere(2 * S + 5, 2, 3, 1, nodes=(1, 2)),
    ]

    def shares(*groups: tuple[int, ...]) -> dict[str, float | None]:
        row = measure(
            record(story + reads, ordered, [partition_window(S, 10 * S, *groups)], nodes=4)
        )
        name = "stale_read_fraction_during_"
        return {side.removeprefix(name): row[side] for side in row if side.startswith(name)}

    assert shares((0,), (1, 2, 3)) == {"majority": 0, "minority": 1, "largest": 0}
    halves = shares((0, 3), (1, 2))
    assert (halves["n0n3"], halves["n1n2"], halves["majority"]) == (1, 0, None)
    parts = shares((0,), (1,), (2, 3))
    assert (parts["n0"], parts["n1"], parts["n2n3"]) == (1, 0, 0)


# ---- conflicts -----------------------------------------------------------------------------------
@pytest.mark.parametrize(
    ("what", "versions", "pairs"),
    [
        (
            "each accepted on its own node, unseen by the other; last write wins later",
            [
                applied(105, 0, 1, 1),
                applied(106, 1, 2, 2),
                applied(300, 0, 2, 2, 1),
                applied(300, 1, 1, 1, kind="late"),
            ],
            1,
        ),
        (
            "both kept, as siblings",
            [
                applied(105, 0, 1, 1),
                applied(106, 1, 2, 2),
                applied(300, 0, 2, 2),
                applied(300, 1, 1, 1),
            ],
            1,
        ),
        (
            "the second is accepted on a node that has the first",
            [applied(105, 0, 1, 1), applied(106, 0, 2, 2, 1)],
            0,
        ),
        (
            "quorums intersect: node 1 had 1 when it took 2",
            [
                applied(105, 0, 1, 1),
                applied(106, 1, 1, 1),
                applied(107, 1, 2, 2, 1),
                applied(107, 2, 2, 2),
                applied(300, 2, 1, 1, kind="late"),
            ],
            0,
        ),
        (
            "ordered before they are acknowledged",
            [applied(105, n, 1, 1) for n in range(3)]
            + [applied(108, n, 2, 2, 1) for n in range(3)],
            0,
        ),
        (
            "applied only after it was acknowledged (a hint): accepted nowhere",
            [applied(500, 0, 1, 1), applied(106, 1, 2, 2)],
            0,
        ),
        (
            "both discarded later: nothing was kept",
            [
                applied(105, 0, 1, 1),
                applied(106, 1, 2, 2),
                applied(400, 0, 1, 1, kind="discard"),
                applied(400, 1, 2, 2, kind="discard"),
            ],
            0,
        ),
    ],
)
def test_conflicts_count_pairs_of_causally_concurrent_writes(
    what: str, versions: list[Version], pairs: int
) -> None:
    assert (
        measure(record([write(1, 0, 100, 110), write(2, 1, 101, 111)], versions))["conflicts"]
        == pairs
    ), what


def test_concurrent_increments_are_merged_and_do_not_conflict() -> None:
    """Two counters' increments on two sides of a cut, 1 at node 0 and 2 at node 1: both are in
    every total in the end, so the policy chose between none. A register that keeps one of them, or
    both as siblings, has one conflict."""
    story = [write(1, 0, S, S + 10), write(2, 1, S, S + 10)]
    apart = [(S + 5, 0, 1), (S + 6, 1, 2)]
    both = [(4 * S, 0, 2), (4 * S, 1, 1), (4 * S, 2, 1), (4 * S, 2, 2)]
    faults = [partition_window(S // 2, 3 * S, (0,), (1, 2))]
    merged = measure(
        record(story, [applied(*one, one[2], kind="merge") for one in apart + both], faults)
    )
    assert (merged["conflicts"], merged["lost_writes"], merged["never_visible_writes"]) == (0, 0, 0)
    assert (merged["divergence_final"], merged["convergence_us"]) == (0, S)
    assert (
        measure(record(story, [applied(*one, one[2]) for one in apart + both], faults))["conflicts"]
        == 1
    )


def test_merged_updates_conflict_only_if_an_update_was_lost() -> None:
    """Node 0 takes 1 and loses it with its disk; 2, taken unseen by it at node 1, is kept: one was
    chosen."""
    story = [write(1, 0, S, S + 10), write(2, 1, S, S + 10)]
    versions = [
        applied(S + 5, 0, 1, 1, kind="merge"),
        applied(S + 6, 1, 2, 2, kind="merge"),
        applied(4 * S, 0, 2, 2, kind="merge"),
    ]
    row = measure(record(story, versions, [crash_window(2 * S, 4 * S, 0)], nodes=2))
    assert (row["conflicts"], row["lost_writes"], row["divergence_final"]) == (1, 1, 0)


def test_counter_replicas_diverge_unless_they_hold_the_same_increments() -> None:
    """Node 1 has the last increment and lacks the first: the newest is the same and the total is
    not."""
    story = [write(1, 0, 0, 10), write(2, 0, 20, 30)]
    versions = [
        applied(5, 0, 1, 1, kind="merge"),
        applied(25, 0, 2, 2, kind="merge"),
        applied(50, 1, 2, 2, kind="merge"),
    ]
    assert measure(record(story, versions, nodes=2))["divergence_final"] == 1


def test_set_remove_is_not_a_lost_write_and_diverges_until_replicated() -> None:
    """Node 0 adds 1 and both have it; node 1 removes it, which node 0 learns 2 s later: until then
    they differ, and nothing is lost."""
    story = [write(1, 0, 0, 10), write(2, 0, 0, 10)]
    versions = [
        applied(at, node, value, value, kind="merge")
        for at, node in ((5, 0), (50, 1))
        for value in (1, 2)
    ]
    versions += [
        Version(at, node, "x", None, (9, node), "merge", (1,)) for at, node in ((S, 1), (3 * S, 0))
    ]
    row = measure(record(story, versions, [partition_window(S // 2, 2 * S, (0,), (1,))], nodes=2))
    assert (
        row["lost_writes"],
        row["conflicts"],
        row["divergence_final"],
        row["convergence_us"],
    ) == (0, 0, 0, 0)
    assert row["divergence_area"] == pytest.approx(2, abs=0.11)


@pytest.mark.parametrize(("told", "pairs"), [(True, 0), (False, 1)])
def test_write_does_not_conflict_with_its_transitive_causal_predecessors(
    told: bool, pairs: int
) -> None:
    """Node 0 takes 1, then 2 in its place, and tells node 1 of 2 alone, as a register that sends
    states does; node 1 then takes 3. So 1 and 3 do not conflict. But a 2 that overwrote 1 only at
    node 2 (by its larger timestamp, unseen by its writer) does not hide that 1 and 3 do."""
    story = [write(1, 0, 0, 10), write(2, 0 if told else 1, 20, 30), write(3, 1, 50, 60)]
    if told:
        versions = [
            applied(5, 0, 1, 1),
            applied(25, 0, 2, 2, 1),
            applied(40, 1, 2, 2),
            applied(55, 1, 3, 3, 2),
        ]
    else:
        versions = [
            applied(5, 0, 1, 1),
            applied(25, 1, 2, 2),
            applied(40, 0, 2, 2, 1),
            applied(55, 1, 3, 3, 2),
        ]
        pairs += 1  # 1 and 2 as well
    assert measure(record(story, versions))["conflicts"] == pairs


def test_conflict_count_is_per_key_and_independent_of_the_block_size(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """A long cut: 30 writes on one side, 20 on the other, each side seeing its own: 600 pairs; then
    one write that saw them all."""
    side = {i: i % 2 if i <= 40 else 0 for i in range(1, 51)}
    story = [write(i, side[i], i * 100, i * 100 + 50) for i in side] + [
        write(99, 0, 9_000, 9_050),
        write(5_000, 1, 100, 150, key="y"),
    ]
    before = {i: [j for j in side if j < i and side[j] == side[i]][-1:] for i in side}
    versions = [applied(i * 100 + 10, side[i], i, i, *before[i]) for i in side]
    versions += [applied(8_000, 1 - side[i], i, i, kind="late") for i in side if i <= 39]
    versions += [
        applied(8_001, 1, i, i, *([39] if i == 40 else [40] if i == 41 else [i - 1]))
        for i in side
        if i >= 40
    ]
    versions += [
        applied(9_010, 0, 99, 99, 50),
        applied(9_020, 1, 99, 99, 50),
        applied(110, 1, 5_000, 1, key="y"),
    ]
    assert measure(record(story, versions, nodes=2))["conflicts"] == 30 * 20
    monkeypatch.setattr(acknowledged_module, "BLOCK", 7)
    assert measure(record(story, versions, nodes=2))["conflicts"] == 30 * 20


# ---- divergence ----------------------------------------------------------------------------------
def lagging(until: int | None) -> Record:
    """Replica 2 of three misses 2, written at 1 s, until `until`: two of three pairs differ, once 2
    is older than the grace."""
    versions = applied_everywhere(5, 1, 1) + [applied(S, node, 2, 2, 1) for node in (0, 1)]
    if until is not None:
        versions.append(applied(until, 2, 2, 2, 1))
    return record([write(1, 0, 0, 10), write(2, 0, S, S + 10)], versions, end=4 * S)


def test_divergence_is_the_fraction_of_replica_pairs_differing_after_a_grace_period() -> None:
    points = {point.at: point for point in divergence_curve(lagging(3 * S))}
    assert (points[0].differing, points[0].pairs) == (0, 3)
    assert (
        points[S + GRACE_US - SAMPLE_US].differing == 0
        and points[S + GRACE_US].differing == 2
        and points[3 * S].differing == 0
    )
    row = measure(lagging(3 * S))
    assert (
        row["divergence_area"] == pytest.approx(2 / 3 * (2 - GRACE_US / S), abs=1e-12)
        and row["divergence_final"] == 0.0
    )
    row = measure(lagging(None))
    assert (
        row["divergence_area"] == pytest.approx(2 / 3 * (3 - GRACE_US / S), abs=1e-12)
        and row["divergence_final"] == 2 / 3
    )


def test_persistent_lag_counts_as_divergence_under_continuous_writes() -> None:
    """Node 0 takes a write each 50 ms (all younger than the grace when replaced); node 1 gets none
    of them."""
    story = [write(i, 0, i * 50 * MS, i * 50 * MS + 10) for i in range(1, 60)]
    versions = [applied(i * 50 * MS, 0, i, i, *([i - 1] if i > 1 else [])) for i in range(1, 60)]
    points = divergence_curve(record(story, versions, nodes=2, end=2 * S))
    assert {point.differing for point in points if point.at >= 50 * MS + GRACE_US} == {1}


def test_differing_pairs_of_many_replicas_match_a_count_of_every_pair() -> None:
    dice = np.random.default_rng(0)
    for replicas in range(2, 30):
        key = dice.integers(0, 2, replicas)
        newest, settled = dice.integers(0, dice.integers(1, 6), (2, replicas))
        first, after = np.sort(dice.integers(0, 9, (2, replicas)), axis=0)
        after += 1
        expected = [
            sum(
                key[a] == key[b] and newest[a] != newest[b] and settled[a] != settled[b]
                for a, b in combinations(np.flatnonzero((first <= at) & (at < after)), 2)
            )
            for at in range(9)
        ]
        assert _count_differing_pairs(key, newest, settled, (first, after), 9).tolist() == expected


def test_partition_sides_that_both_keep_writing_count_as_diverged() -> None:
    """Last write wins: both nodes take a write each 50 ms, in turns, and get the other's only at 2
    s."""
    story = [write(i, i % 2, i * 50 * MS, i * 50 * MS + 10) for i in range(1, 40)]
    versions = [
        applied(i * 50 * MS, i % 2, i, i, *([i - 2] if i > 2 else [])) for i in range(1, 40)
    ]
    versions += [
        applied(
            2 * S, 1 - i % 2, i, i, *([38] if i == 39 else []), kind="apply" if i == 39 else "late"
        )
        for i in range(1, 40)
    ]
    points = {
        point.at: point.differing
        for point in divergence_curve(record(story, versions, nodes=2, end=3 * S))
    }
    assert {count for at, count in points.items() if at < 300 * MS and at != 200 * MS} == {0}
    assert {count for at, count in points.items() if 300 * MS <= at < 2 * S} == {1}
    assert {count for at, count in points.items() if at >= 2 * S} == {0}


def test_replica_with_the_newest_write_has_not_diverged_by_skipping_an_older_write() -> None:
    story = [write(1, 0, 0, 10), write(2, 0, 20, 30)]
    points = divergence_curve(
        record(story, [applied(5, 0, 1, 1), applied(25, 0, 2, 2, 1), applied(26, 1, 2, 2)], nodes=2)
    )
    assert {point.differing for point in points} == {0}
    later = [
        applied(5, 0, 1, 1),
        applied(25, 0, 2, 2, 1),
        applied(26, 1, 2, 2),
        applied(S, 1, 1, 1, kind="late"),
    ]
    assert {point.differing for point in divergence_curve(record(story, later, nodes=2))} == {0}


def test_only_live_replicas_of_the_key_are_compared() -> None:
    versions = [applied(5, 0, 1, 1), applied(5, 1, 1, 1)]
    far = record(
        [write(1, 0, 0, 10)],
        versions,
        nodes=5,
        placement={"x": (0, 1, 2)},
        faults=[crash_window(2 * S, None, 2)],
        end=4 * S,
    )
    points = {point.at: point for point in divergence_curve(far)}
    # 2 never got it; 3 and 4 hold no replica
    assert (points[S].differing, points[S].pairs) == (2, 3)
    assert (points[3 * S].differing, points[3 * S].pairs) == (0, 1)  # 2 is down
    alone = measure(record([write(1, 0, 0, 10)], versions[:1], placement={"x": (0,)}))
    assert (alone["divergence_area"], alone["divergence_final"]) == (None, None)


def test_final_divergence_counts_only_the_replicas_that_are_live_at_the_very_end() -> None:
    versions = [applied(5, 0, 1, 1), applied(5, 1, 1, 1)]
    crash = crash_window(4 * S - 1, None, 3)
    row = measure(record([write(1, 0, 0, 10)], versions, [crash], nodes=4, end=4 * S))
    assert row["divergence_final"] == 2 / 3  # Of the three live replicas, node 2 lacks the write.


def test_replicas_diverge_until_all_have_both_siblings_or_their_merge() -> None:
    """1 and 2 are written apart; node 2 gets both, the others one each; then 3 merges them."""
    story = [write(1, 0, 0, 10), write(2, 1, 0, 10), write(3, 2, S, S + 10)]
    versions = [
        applied(5, 0, 1, (1, 0)),
        applied(5, 1, 2, (1, 1)),
        applied(6, 2, 1, (1, 0)),
        applied(6, 2, 2, (1, 1)),
    ]
    points = {
        point.at: point.differing for point in divergence_curve(record(story, versions, end=2 * S))
    }
    assert points[500 * MS] == 3
    merged = [
        *versions,
        *(
            applied(S + 5, node, 3, (2, 2), *older)
            for node, older in ((0, (1,)), (1, (2,)), (2, (1, 2)))
        ),
    ]
    done = record(
        story, merged, faults=[partition_window(1, 500 * MS, (0,), (1,), (2,))], end=2 * S
    )
    assert {point.at: point.differing for point in divergence_curve(done)}[1_500 * MS] == 0
    row = measure(done)
    assert row["lost_writes"] == 0  # merged is kept
    assert row["conflicts"] == 1  # 1 and 2; 3 was accepted on a node that had both
    assert row["convergence_us"] == S + 5 - 500 * MS


def test_replica_missing_a_sibling_diverges_from_replicas_with_both() -> None:
    story = [write(1, 0, 0, 10), write(2, 1, 0, 10)]
    versions = [
        applied(5, 0, 1, 1),
        applied(5, 1, 2, 2),
        applied(S, 0, 2, 2),
        applied(S, 1, 1, 1),
        applied(S, 2, 2, 2),
    ]
    assert divergence_curve(record(story, versions, end=2 * S))[-1].differing == 2


def test_a_long_trial_is_sampled_more_coarsely_and_always_to_its_end(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    assert sampling_times(250 * MS) == (SAMPLE_US, [0, 100 * MS, 200 * MS, 250 * MS])
    monkeypatch.setattr(divergence_module, "MOST_SAMPLES", 2)
    assert sampling_times(500 * MS) == (300 * MS, [0, 300 * MS, 500 * MS])


@pytest.mark.parametrize("seed", range(20))
def test_divergence_with_rollbacks_matches_a_replay_at_every_sample_time(seed: int) -> None:
    rng = random.Random(seed)
    born = {value: rng.randrange(8 * S) for value in range(1, 13)}
    versions, holds = [], []  # Each item of `holds` is (node, value, since, until).
    for value, node in product(born, range(3)):
        since = born[value] + rng.randrange(1, 2 * S)
        until = since + rng.randrange(1, 3 * S) if rng.random() < 0.4 else None
        if rng.random() < 0.8:
            holds.append((node, value, since, until or NEVER_US))
            versions.append(applied(since, node, value, (value,), kind="late"))
            versions += [applied(until, node, value, (value,), kind="discard")] if until else []
    story = [write(value, 0, at, at + 1) for value, at in sorted(born.items(), key=itemgetter(1))]
    trial = record(story, sorted(versions, key=lambda version: version.at))

    def newest(node: int, at: int, age_us: int) -> int:
        held = [value for n, value, since, until in holds if n == node and since <= at < until]
        return max((value for value in held if born[value] + age_us <= at), default=0)

    expected = [
        sum(
            all(newest(a, at, age_us) != newest(b, at, age_us) for age_us in (0, GRACE_US))
            for a, b in combinations(range(3), 2)
        )
        for at in sampling_times(trial.end)[1]
    ]
    assert [sample.differing for sample in divergence_curve(trial)] == expected and any(expected)


def test_divergence_ends_when_the_diverged_write_is_rolled_back() -> None:
    story = [write(1, 0, 0, 10), write(2, 0, S, None)]
    branch = [applied(S + 5, 0, 2, 2, 1), applied(5 * S, 0, 2, 2, kind="discard")]
    points = divergence_curve(record(story, applied_everywhere(5, 1, 1) + branch))
    # 1.2 s, the grace, to 5 s
    assert {point.at // 100_000 for point in points if point.differing} == set(range(12, 50))


# ---- convergence ---------------------------------------------------------------------------------
HEAL = 10 * S


def after_heal(
    *versions: Version, nodes: int = 3, faults: tuple[FaultWindow, ...] = ()
) -> dict[str, Any]:
    """2 was acknowledged by nodes 1 and 2 in a cut that healed at 10 s; 3 only after it."""
    story = [write(1, 0, 0, 10), write(2, 1, 5 * S, 5 * S + 10), write(3, 1, 11 * S, 11 * S + 10)]
    base = [*applied_everywhere(5, 1, 1), applied(5 * S, 1, 2, 2, 1), applied(5 * S, 2, 2, 2, 1)]
    if any(version.value == 3 for version in versions):
        base += [applied(11 * S, node, 3, 3, 2) for node in (1, 2)]
    return measure(
        record(
            story,
            base + list(versions),
            [partition_window(S, HEAL, (0,), (1, 2)), *faults],
            nodes=nodes,
        )
    )


@pytest.mark.parametrize(
    ("what", "versions", "us"),
    [
        ("node 0 gets 2, one second after heal", (applied(HEAL + S, 0, 2, 2, 1),), S),
        ("node 0 gets 3, which replaces 2", (applied(HEAL + 2 * S, 0, 3, 3, 1),), 2 * S),
        ("before heal already", (applied(7 * S, 0, 2, 2, 1),), 0),
        ("the trial ends first", (), None),
        (
            "late is as good: it is in its order",
            (applied(HEAL + S, 0, 3, 3, 1), applied(HEAL + 2 * S, 0, 2, 2, kind="late")),
            S,
        ),
        (
            "it had it, dropped it, and got it again",
            (
                applied(8 * S, 0, 2, 2, 1),
                applied(HEAL + S, 0, 2, 2, kind="discard"),
                applied(HEAL + 4 * S, 0, 2, 2, 1),
            ),
            4 * S,
        ),
    ],
)
def test_convergence_time_runs_from_the_heal_until_the_last_replica_catches_up(
    what: str, versions: tuple[Version, ...], us: int | None
) -> None:
    row = after_heal(*versions)
    assert (row["convergence_us"], row["convergence_censored"]) == (us, us is None), what


def test_replicas_converge_when_the_last_copy_of_a_lost_write_is_discarded() -> None:
    story = [write(1, 0, 0, 10), write(2, 0, 5 * S, 5 * S + 10)]
    versions = [
        *applied_everywhere(5, 1, 1),
        applied(5 * S, 0, 2, 9, 1),
        applied(HEAL + S, 0, 2, 9, kind="discard"),
    ]
    row = measure(record(story, versions, [partition_window(S, HEAL, (0,), (1, 2))]))
    assert (row["lost_writes"], row["convergence_us"], row["convergence_censored"]) == (1, S, False)


def test_convergence_of_siblings_waits_for_each_of_them_at_every_replica() -> None:
    story = [write(1, 0, 2 * S, 2 * S + 10), write(2, 1, 2 * S, 2 * S + 10)]
    versions = [
        applied(2 * S, 0, 1, 1),
        applied(2 * S, 1, 2, 2),
        applied(HEAL + S, 0, 2, 2),
        applied(HEAL + 3 * S, 1, 1, 1),
    ]
    assert (
        measure(record(story, versions, [partition_window(S, HEAL, (0,), (1,))], nodes=2))[
            "convergence_us"
        ]
        == 3 * S
    )
    back = [
        *versions,
        applied(HEAL + 4 * S, 1, 2, 2, kind="discard"),
        applied(HEAL + 5 * S, 1, 2, 2),
    ]
    assert (
        measure(record(story, back, [partition_window(S, HEAL, (0,), (1,))], nodes=2))[
            "convergence_us"
        ]
        == 5 * S
    )


def test_a_replica_that_is_down_at_the_end_is_not_waited_for() -> None:
    assert after_heal(faults=(crash_window(S, HEAL, 0),))["convergence_censored"] is True
    down = after_heal(
        applied(HEAL + S, 0, 2, 2, 1),
        faults=(FaultWindow(kind="slow", at=S, until=2 * S, nodes=(0,)),),
    )
    assert down["convergence_us"] == S


def test_without_versions_faults_or_healing_there_is_no_convergence() -> None:
    for one in (
        record([write(1, 0, 0, 10)], None, [partition_window(S, HEAL, (0,), (1, 2))]),
        record([write(1, 0, 0, 10)], applied_everywhere(5, 1, 1)),
    ):
        row = measure(one)
        assert (row["convergence_us"], row["convergence_censored"]) == (None, None)
    assert measure(record([write(1, 0, 0, 10)], None))["lost_writes"] is None


# ---- cost ----------------------------------------------------------------------------------------
def test_messages_and_bytes_are_averaged_over_completed_operations() -> None:
    story = [write(1, 0, 0, 10), write(2, 0, 20, 30), write(3, 0, 40, None)]
    row = measure(record(story, [], counters={"messages": 9, "bytes": 901, "messages_cut": 3}))
    assert (
        row["messages"],
        row["messages_per_op"],
        row["bytes_per_op"],
        row["messages_cut"],
        row["operations"],
    ) == (9, 4.5, 450.5, 3, 3)
    row = measure(record([], [], counters={"messages": 9, "bytes": 901}))
    assert (row["messages_per_op"], row["messages_cut"], row["operations"]) == (None, None, 0)


@pytest.mark.parametrize(
    ("faults", "said"),
    [
        ([partition_window(S, 2 * S, (0,), (1, 2), dropped=4)], False),
        ([partition_window(S, 2 * S, (0,), (1, 2), dropped=0)], True),
        ([], None),
        (
            [
                partition_window(S, 2 * S, (0,), (1, 2), dropped=4),
                partition_window(3 * S, 4 * S, (0,), (1, 2)),
            ],
            True,
        ),
    ],
)
def test_fault_that_affected_nothing_is_flagged(
    faults: list[FaultWindow], said: bool | None
) -> None:
    assert (
        measure(record([write(1, 0, 0, 10)], [], faults, counters={"messages": 1, "bytes": 1}))[
            "fault_touched_nothing"
        ]
        is said
    )


# ---- names ---------------------------------------------------------------------------------------
NAMES = """availability cap_available availability_worst_node latency_p50_us latency_p99_us timeout_fraction failover_read_us failover_write_us
read_outage_us write_outage_us recovery_first_read_us recovery_first_write_us recovery_last_us linearizable stale_reads provably_stale_read_fraction staleness_max_us
versions_behind_max gamma_us read_your_writes_violations monotonic_reads_violations monotonic_writes_violations writes_follow_reads_violations
lost_writes lost_writes_provable conflicts divergence_area divergence_final convergence_us messages messages_per_op bytes_per_op messages_cut operations"""


def test_every_row_has_all_metric_columns_in_the_same_order() -> None:
    story = [write(1, 0, 0, 10), write(2, 0, S, S + 10)]
    faulty = measure(
        record(story, applied_everywhere(5, 1, 1), [partition_window(S, HEAL, (0,), (1, 2))])
    )
    healthy = measure(record(story, None))
    assert list(faulty) == list(healthy)
    assert set(NAMES.split()) <= set(faulty) and {
        "availability_during_minority_write",
        "convergence_censored",
        "fault_touched_nothing",
    } <= set(faulty)
    assert all(value is None or type(value) in (int, float, str, bool) for value in faulty.values())
