"""What changed between two results, in a sentence that holds the numbers of its table."""

from __future__ import annotations

from typing import Any

import pytest

from capray.report.prose.comparison import (
    TOLD,
    NarratedComparison,
    name_compared_results,
    narrate_comparison,
)
from capray.sweep.compare import compare_rows

WELL = {
    "availability_during": 0.95,
    "availability_during_minority": 0.9,
    "availability_during_majority": 0.98,
    "stale_share_ordered_during": 0.4,
    "lost_writes_during": 0,
    "latency_p99_us": 2000,
}


def rows(label: str = "store", duration: str = "9s", **changes: float) -> list[dict[str, Any]]:
    """Four trials, a little apart."""
    own = {"label": label, "nodes": 5, "duration": duration, "duration_us": 9_000_000}
    own |= {"shape": "majority", "policy": "etcd", "linearizable": "valid"}
    return [
        {**own, "seed": seed, "key": f"{label}|{duration}|{seed}"}
        | {name: value * (1 + seed / 1000) for name, value in {**WELL, **changes}.items()}
        for seed in range(4)
    ]


def told(first: list[dict[str, Any]], second: list[dict[str, Any]]) -> NarratedComparison:
    table = compare_rows(first, second, list(TOLD))
    return narrate_comparison((first, second), ({}, {}), ("old", "new"), table)


@pytest.mark.parametrize(
    ("changes", "said"),
    [
        ({}, "There is no significant difference between old and new."),
        (
            {"stale_share_ordered_during": 0, "availability_during_minority": 0.01},
            (
                "With new instead of old, stale reads fell from 40% to 0%, but availability on the"
                " minority side fell from 90% to 1%."
            ),
        ),
        (
            {"stale_share_ordered_during": 0.8, "lost_writes_during": 7},
            (
                "With new instead of old, stale reads rose from 40% to 80% and lost writes rose"
                " from 0 to 7.01."
            ),
        ),
        (
            {"latency_p99_us": 9000},
            "With new instead of old, p99 latency rose from 2 ms to 9 ms.",
        ),
    ],
)
def test_the_comparison_summary_describes_the_significant_changes(
    changes: dict[str, float], said: str
) -> None:
    assert told(rows(), rows(**changes)).said == said


def test_the_change_table_matches_the_summary_and_gives_confidence_intervals() -> None:
    found = told(rows(), rows(availability_during_minority=0.3))
    assert "on the minority side fell from 90% to 30%" in found.said
    [change] = found.changes
    assert change[:4] == ("availability, minority", "90%", "30%", "\u221260 pp")
    assert change.between == "\u221260 pp to \u221260 pp" and found.same == len(WELL) - 1
    assert found.cut is not None and [store.name for store in found.cut.stores] == ["old", "new"]


def test_the_summary_names_the_grid_point_that_changed() -> None:
    first = [*rows("a"), *rows("b"), *rows("b", "20s")]
    second = [*rows("a"), *rows("b", latency_p99_us=4000), *rows("b", "20s")]
    found = told(first, second)
    assert found.said.startswith("For b, with new instead of old, p99 latency")
    assert found.ran.endswith("The results do not differ at the 2 other points.")


def test_a_difference_that_disappears_in_rounding_is_not_reported_as_a_change() -> None:
    """Four runs tell 2,001 us from 2,000 apart, and nobody cares."""
    slower = {"latency_p99_us": 2001, "availability_during_minority": 0.3}
    found = told(rows(), rows(**slower))
    assert [change.name for change in found.changes] == ["availability, minority"]
    found = told(rows(), rows(latency_p99_us=2001))
    assert found.said == "The differences between old and new are too small to matter."
    assert (found.cut, found.changes, found.same) == (None, [], len(WELL))


@pytest.mark.parametrize(
    ("settings", "names"),
    [
        (({"read": "ONE", "write": "ONE"}, {"read": "ALL", "write": "ALL"}), ("ONE", "ALL")),
        (({"tick_us": 1000}, {"tick_us": 2_000_000}), ("tick 1ms", "tick 2s")),
        (({"a": 1, "b": 2}, {"a": 3, "b": 4}), ("old", "new")),
        (({"a": 1}, {"a": 1}), ("old", "new")),
    ],
)
def test_compared_results_are_named_after_the_setting_that_differs(
    settings: tuple[dict[str, Any], dict[str, Any]], names: tuple[str, str]
) -> None:
    one, other = ({"spec": {"variants": [{"settings": some}]}} for some in settings)
    assert name_compared_results((one, other), ("old", "new")) == names


def test_results_of_different_databases_are_named_after_the_databases() -> None:
    runs = [{"spec": {"scenario": {"policy": policy}}} for policy in ("etcd", "zookeeper")]
    assert name_compared_results((runs[0], runs[1]), ("old", "new")) == ("etcd", "ZooKeeper")
    other = [row | {"policy": "zookeeper"} for row in rows(stale_share_ordered_during=0.1)]
    assert told(rows(), other).ran.startswith("This compares 5 nodes with a partition of 9 s")
