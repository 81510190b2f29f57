"""Add first or remove first: the cells that people meet most, and what docs/faults.md shows of them."""

from functools import lru_cache
from pathlib import Path

import msgspec
import pytest
from support.extended import extended

from capray.addons.builtin_studies.member_replacement.outcomes import (
    ADD,
    REMOVE,
    STOPS,
    UNKNOWN,
    outcome_of,
    row_of,
)
from capray.addons.builtin_studies.member_replacement.report import format_case_cell
from capray.commands.experiment import parse_request
from capray.experiments.members import CASES, REPORT
from capray.simulation.trial import simulate
from capray.sweep.grid import build_trial_scenario, points
from capray.sweep.study_framework.measured_vs_published import Answer
from capray.sweep.study_framework.page_content import Page

DOCS = Path(__file__).parents[3] / "docs" / "faults.md"
OF_THREE = CASES[0]


@lru_cache
def table(store: str) -> dict[str, Answer]:
    """A store's answers of three servers with one dead, by order, with half of the study's writes."""
    _, whole, _ = parse_request("members", ["--scale", "ci", "--policy", store])
    load = {**whole.base["workload"], "rate": 2}
    sweep = msgspec.structs.replace(whole, base={**whole.base, "workload": load})
    rows = []
    for point in points(sweep):
        if OF_THREE.description in point.variant.label:
            scenario = build_trial_scenario(sweep, point, 0)
            label = {"label": point.variant.label, "duration": point.duration}
            rows.append({**label, **row_of(scenario, simulate(scenario, 0))})
    return {one["order"]: one for one in REPORT.answers(sweep, rows)}


@pytest.mark.repeats
@pytest.mark.slow
@pytest.mark.parametrize(
    ("store", "added_first"),
    [
        extended("etcd", "refused"),
        extended("etcd, unchecked", "stops"),
        ("ZooKeeper, reconfig", "refused"),
        ("ZooKeeper, restarts", "stops"),
    ],
)
def test_adding_a_member_before_removing_is_rejected_or_causes_an_outage(
    store: str, added_first: str
) -> None:
    """As measured on etcd 3.4.23: refused, or nothing is answered until the new server runs; removed
    first, no gap."""
    found = table(store)
    assert (found[ADD].simulated, found[REMOVE].simulated) == (added_first, "goes on")
    line = f"| {store} | {format_case_cell(found[ADD])} | {format_case_cell(found[REMOVE])} | {found[ADD]['rule']} |"
    assert line in DOCS.read_text(encoding="utf-8")


@pytest.mark.extended
def test_adding_a_cassandra_node_beside_a_dead_one_stops_writes_for_minutes() -> None:
    found = table("cassandra")
    assert found[ADD]["longest_pause_s"] > 270
    assert found[REMOVE].simulated == "goes on"


def page_with_outages(added_s: list[float], removed_s: list[float], **changes: object) -> Page:
    """Return the report of trials that had these write outages in each case."""
    _, sweep, _ = parse_request("members", ["--scale", "ci", "--policy", "etcd, unchecked"])
    case = {"duration": "0s", "beside_refused": "", "failures_tolerated": 0, "beside_end": 9}
    rows = [
        {**case, "label": variant.label, "beside_pause_s": outage_s, **changes}
        for variant in sweep.variants
        for outage_s in (added_s if ADD in variant.label else removed_s)
    ]
    return REPORT.page(sweep, rows, REPORT.answers(sweep, rows))


def test_the_report_explains_the_quorum_loss_from_adding_a_member_first() -> None:
    said = page_with_outages([0.2, 0.2, 20.0], [0.2])
    assert said.answer.startswith("Remove the failed server first.")
    assert "20 s in <b>etcd without strict-reconfig-check</b>" in said.answer
    assert said.table[1] == ["etcd, unchecked", "20 s outage (1/3)", "available"]
    assert said.parts[0].text.count("3 of 4 voters are running, and the quorum is 3") == 0
    assert said.parts[0].text.count("2 of 4 voters are running, and the quorum is 3") == 1


@pytest.mark.parametrize(
    "changes",
    [
        {"beside_pause": {"write_outage_us": 8e6, "outage_unresolved_write": True}},
        {"beside_end": None},
    ],
)
def test_time_without_a_write_is_no_outage(changes: dict) -> None:
    outage_s = 8.0 if "beside_pause" in changes else 0.2
    said = page_with_outages([outage_s], [outage_s], **changes)
    assert said.table[1] == ["etcd, unchecked", "unknown", "unknown"]
    assert said.answer.endswith("In 6 of 6 cases, the writes were too sparse to tell.")


@pytest.mark.parametrize(("proven_s", "outcome"), [(30, STOPS), (1, UNKNOWN)])
def test_an_unresolved_outage_counts_by_its_lower_bound(proven_s, outcome) -> None:
    pause = {"write_outage_us": 53e6, "outage_unresolved_write": True}
    pause["outage_lower_bound_write_us"] = proven_s * 1e6
    assert outcome_of({"beside_pause_s": 53.0, "beside_pause": pause}) == outcome


@pytest.mark.extended
def test_the_advice_follows_the_outages_of_both_orders() -> None:
    assert page_with_outages([0.2], [20.0]).answer.startswith("Add the new server first.")
    both = page_with_outages([20.0], [20.0]).answer
    assert both.startswith("These trials do not show that one order is safer.")
    assert both.endswith("where both orders had an outage.")
