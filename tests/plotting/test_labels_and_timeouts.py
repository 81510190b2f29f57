"""The plane's names beside their points, and the figure of a sweep over time-outs."""

from __future__ import annotations

from typing import Any

import pytest

from capray._compat.legacy_cap_plane import NARROW, build_cap_plane_dict
from capray._compat.legacy_menu_figures.outage_vs_timeout import (
    is_timeout_sweep,
    plot_outage_vs_timeout,
)
from capray.plotting.drawing.label_placement import (
    Box,
    box_around,
    group_overlapping_marks,
    place_label,
)

S = 1_000_000


def row(label: str, seed: int = 0, us: int = 20 * S, **shares: float | None) -> dict[str, Any]:
    """A trial under a cut; shares by side and kind, `minority_read=0.5`, others 1."""
    served = {
        f"availability_during_{side}{kind}": shares.get(f"{side}{kind}", 1.0)
        for side in ("minority", "majority")
        for kind in ("", "_read", "_write")
    }
    others = {name: value for name, value in shares.items() if not name.startswith(("min", "maj"))}
    return {
        "label": label,
        "nodes": 5,
        "duration": f"{us // S}s",
        "duration_us": us,
        "seed": seed,
        "shape": "majority",
        "record": label,
        "linearizable": "valid",
        "availability_worst_node_during": shares.get("minority", 1.0),
        "stale_share_during": 0.0,
        **served,
        **others,
    }


# ---- names beside their points -------------------------------------------------------------------
def test_overlapping_markers_share_a_label_and_labels_overlap_nothing() -> None:
    places = [(300.0, 200.0), (301.0, 203.0), (300.0, 199.0), (305.0, 100.0), (20.0, 20.0)]
    groups = group_overlapping_marks(places, 20)
    assert sorted(groups) == [[0, 1, 2], [3], [4]]
    stands = dict(enumerate(places))
    plot, taken = Box(0, 0, 330, 300), [box_around(*at, 20) for at in stands.values()]
    for group in groups:
        mark = box_around(*stands[group[0]], 20)
        spot = place_label(mark, ["a policy's name" for _ in group], plot, taken, [])
        assert spot.box.shared(plot) == pytest.approx(spot.box.area)
        assert not any(spot.box.shared(other) for other in taken)
        taken.append(spot.box)


def test_the_narrow_cap_plot_numbers_its_markers_without_name_labels() -> None:
    rows = [row(name, minority=0.0) for name in ("one", "two")]
    wide, narrow = build_cap_plane_dict(rows, S), build_cap_plane_dict(rows, S, NARROW)
    assert wide is not None and narrow is not None
    assert [note["text"] for note in wide["layout"]["annotations"]][1:] == ["1 one<br>2 two"]
    assert len(narrow["layout"]["annotations"]) == 1
    marks = [trace["text"] for trace in narrow["data"] if trace.get("text")]
    assert marks == [["<b>1</b>"], ["<b>2</b>"]]


# ---- the figures of either question --------------------------------------------------------------
def variant(policy: str = "etcd", shape: str = "majority", **settings: Any) -> dict[str, Any]:
    return {"label": str(settings), "policy": policy, "shape": shape, "settings": settings}


@pytest.mark.parametrize(
    ("variants", "asked"),
    [
        ([variant(election_timeout="1s"), variant(election_timeout="2s")], True),
        ([variant(sync_limit=2), variant(sync_limit=5)], True),
        ([variant(election_timeout="1s"), variant("zookeeper", tick_time="2s")], False),
        ([variant(read_consistency="ONE"), variant(read_consistency="QUORUM")], False),
        ([variant(), variant(shape="halves")], False),
        ([variant(election_timeout="1s")], False),
    ],
)
def test_a_timeout_sweep_is_detected_from_its_configurations(
    variants: list[dict[str, Any]], asked: bool
) -> None:
    assert is_timeout_sweep({"spec": {"variants": variants}}) is asked


def test_failover_times_are_plotted_in_seconds_for_the_longest_partition() -> None:
    rows = [
        row(name, seed, us, failover_write_us=wait * S, gap_write_us=None)
        for name, wait in (("short", 1), ("long", 4))
        for seed in range(2)
        for us in (5 * S, 20 * S)
    ]
    drawn = plot_outage_vs_timeout(rows, S)
    assert drawn is not None
    [writes] = drawn["data"]
    assert writes["name"].startswith("failover time for writes") and writes["x"] == [1.0, 4.0]
    assert {one[2] for one in writes["customdata"]} == {"20s"}
    assert plot_outage_vs_timeout(rows, 30 * S) is None


def test_a_single_trial_report_uses_the_same_database_name_as_the_terminal() -> None:
    from capray.plotting.captions.display_names import add_display_names

    ran = {"policy": "cassandra", "settings": {"read_consistency": "ONE"}}
    rows = add_display_names(
        [{"label": "cassandra", "nodes": 5}], {"kind": "run", "spec": {"scenario": ran}}
    )
    assert rows[0]["name"] == "Cassandra ONE, RF=3"
