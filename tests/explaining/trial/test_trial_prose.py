"""One trial as its clients saw it: in words, and as strokes."""

import re
from functools import cache
from pathlib import Path
from typing import Any

import pytest
from support.contention import contended
from support.operations import operation

from capray.commands.support.trials.narrate_story import narrate_story
from capray.common.theme import percent
from capray.explaining.trial.request_tallies import RequestOutcome
from capray.explaining.trial.story_formatting import print_story
from capray.explaining.trial.summary import describe_trial, find_outcome_phases, summarize_trial
from capray.explaining.violation.requests import describe_response
from capray.measures.measure import measure
from capray.plotting.single_trial.request_strips import draw_trial
from capray.record.record import FaultWindow, Record
from capray.reports.pages.report_sections.trial_section import outcome_entropy
from capray.scenario.fault_kinds import KINDS, FaultKind
from capray.scenario.stories.story import story_from_dict
from capray.scenario.toml_format import read_toml
from capray.simulation.trial import simulate

S = 1_000_000
INCIDENTS = Path(__file__).parents[3] / "experiments" / "incidents"
CUT = FaultWindow(kind="partition", at=5 * S, until=25 * S, groups=((0, 1), (2, 3, 4)))


def record(faults: list[FaultWindow], **served: tuple[int, int]) -> Record:
    """Five machines, each asked twice a second for a read and a write. Those at 0 and 1 are answered
    between the two seconds given for `read` and `write`, all others always."""
    history = [
        operation(
            node,
            f,
            at,
            at + 1,
            node=node,
            key=f"{f}s",
            value=at if f == "write" else None,
            type="ok" if node > 1 or served[f][0] * S <= at < served[f][1] * S else "fail",
        )
        for at in range(0, 30 * S, S // 2)
        for node in range(5)
        for f in ("read", "write")
    ]
    nothing: dict[str, Any] = {"versions": None, "placement": {}, "counters": {}}
    return Record(
        policy="toy",
        nodes=5,
        seed=0,
        scenario="",
        history=history,
        faults=faults,
        end=30 * S,
        **nothing,
    )


ALL = (0, 30)
FIRST = "2 of 5 nodes were isolated for 20 s: "


def down(kind: str, *nodes: int, until: int = 25) -> FaultWindow:
    return FaultWindow(kind=kind, at=5 * S, until=until * S, nodes=nodes)


@pytest.mark.parametrize(
    ("faults", "served", "said"),
    [
        (
            [CUT],
            {"read": ALL, "write": ALL},
            FIRST + "all requests succeeded, and no read was stale.",
        ),
        (
            [CUT],
            {"read": (0, 5), "write": (0, 5)},
            FIRST + "no read was stale, but no request on the minority side succeeded.",
        ),
        (
            [CUT],
            {"read": ALL, "write": (0, 5)},
            FIRST + "no read was stale, but only 80% of requests succeeded.",
        ),
        (
            [down("crash-host", 0)],
            {"read": (0, 5), "write": (0, 5)},
            (
                "1 of 5 nodes lost power for 20 s: the other 4 nodes served 75% of requests, "
                "and no read was stale."
            ),
        ),
        (
            [down("crash-process", 0, until=8), down("crash-process", 1, until=9)],
            {"read": ALL, "write": ALL},
            (
                "2 of 5 nodes crashed, one after another, within 4 s: "
                "all requests succeeded, and no read was stale."
            ),
        ),
        (
            [CUT, down("pause", 3, until=35)],
            {"read": ALL, "write": ALL},
            "2 faults occurred within 30 s: all requests succeeded, and no read was stale.",
        ),
        (
            [],
            {"read": ALL, "write": ALL},
            "5 nodes ran without faults: all requests succeeded, and no read was stale.",
        ),
    ],
)
def test_a_trial_summary_describes_the_faults_and_their_effect_on_clients(
    faults: list[FaultWindow], served: dict[str, tuple[int, int]], said: str
) -> None:
    assert describe_trial(summarize_trial(record(faults, **served))) == said


def test_built_in_faults_have_descriptions_and_a_custom_fault_uses_its_class_name() -> None:
    assert all(kind.wording != FaultKind.wording for kind in KINDS.values())
    mine = down("storms:Storm", 0, until=9)
    said = describe_trial(summarize_trial(record([mine], read=ALL, write=ALL)))
    assert said.startswith("The fault Storm hit 1 of 5 nodes for 4 s: ")


@cache
def of_policy(policy: str, **settings: Any) -> Record:
    """A trial whose leader is cut off for 40 s."""
    cut = {"shape": "leader-minority", "at": "5s", "for": "40s"}
    scenario = {
        "policy": policy,
        "settings": settings,
        "faults": [cut],
        "duration": "65s",
        "workload": {"rate": 5.0, "keys": 5},
    }
    return simulate(scenario, 2)


@pytest.mark.extended
def test_lost_acknowledged_writes_appear_in_the_summary_and_the_figure() -> None:
    """The old primary of Redis goes on until the cut has healed, and then forgets all of it."""
    trial = summarize_trial(of_policy("redis"))
    said, svg = describe_trial(trial), draw_trial(trial, "a store")
    assert said.startswith("2 of 5 nodes, including the leader, were isolated for 40 s: ")
    assert f"{trial.rows.main.lost} writes were lost" in said and "stale or lost" in svg


def test_the_trial_figure_shades_and_labels_every_fault() -> None:
    faults = [
        {"shape": "majority", "at": "2s", "for": "2s"},
        {"kind": "pause", "nodes": [0], "at": "6s", "for": "4s"},
    ]
    raw = {"policy": "etcd", "nodes": 3, "duration": "12s", "faults": faults}
    svg = draw_trial(summarize_trial(simulate(contended(raw), 1)), "etcd")
    assert svg.count('opacity=".07"') == 2
    assert re.findall(r">(network partition|healed|while paused|ended)<", svg) == [
        *("network partition", "healed", "while paused", "ended")
    ]


@pytest.mark.repeats
@pytest.mark.parametrize(
    ("policy", "settings"),
    [("cassandra", {"replication_factor": 5, "past_reads": 0}), ("zookeeper", {}), ("redis", {})],
)
def test_the_trial_summary_matches_the_measured_metrics(
    policy: str, settings: dict[str, Any]
) -> None:
    found = of_policy(policy, **settings)
    row, rows = measure(found), summarize_trial(found).rows
    for side, own in zip(("", "_minority", "_majority"), (rows.main, *rows.sides), strict=True):
        assert own.share == row[f"availability_during{side}"]
        assert own.old == row[f"stale_read_fraction_during{side}"]
        assert own.lost == row[f"lost_writes_during{side}"]
    waits = (row["latency_p50_during_us"], row["latency_p99_during_us"])
    assert rows.main.waits_us == waits and rows.after.share == row["availability_after"]
    assert f"{percent(row['availability_during'])} of requests" in describe_trial(
        summarize_trial(found)
    )


@pytest.mark.parametrize(("error", "result"), [("no-leader", "failed"), ("timeout", "timed out")])
def test_rejections_and_timeouts_are_shown_differently(error: str, result: str) -> None:
    trial = record([CUT], read=(0, 5), write=ALL)
    failed = [op for op in trial.history if op.type == "fail"]
    for op in failed:
        op.error = error
    svg = draw_trial(summarize_trial(trial), "toy")
    short_lines = re.findall(r"M[\d.]+ \d+v8(?!\d)", svg)
    assert bool(short_lines) == (error != "timeout")
    assert ">rejected<" in svg and ">timed out<" in svg
    assert describe_response(failed[0]) == result


def test_a_timeline_phase_gives_stale_reads_as_a_fraction_of_successful_reads() -> None:
    """Of ten reads four have no answer, and four of the other six are out of date."""
    marks = ["stale", "answered", "missing", "stale", "missing"]
    marks += ["stale", "answered", "missing", "stale", "missing"]
    reads = [RequestOutcome(i, 0, "read", mark) for i, mark in enumerate(marks * 8)]
    [met] = find_outcome_phases(reads, (0, 80))
    assert met.mark == "stale" and met.share == 4 / 6


def test_the_summary_reports_updates_lost_to_concurrent_writers() -> None:
    """Each client reads, adds, and writes back without a condition."""
    workload = {"rate": 4, "keys": 1, "read_share": 0, "update_share": 1, "updates": "blind"}
    scenario = {"policy": "zookeeper", "nodes": 3, "duration": "9s", "workload": workload}
    found = simulate(contended({**scenario, "clients": [{"count": 6}]}), 1)
    lost = measure(found)["lost_updates"]
    assert lost > 1 and f"{lost} updates were lost to concurrent writers" in describe_trial(
        summarize_trial(found)
    )


def test_a_trial_with_mixed_outcomes_has_higher_outcome_entropy() -> None:
    half, whole = (summarize_trial(record([CUT], read=read, write=ALL)) for read in ((0, 15), ALL))
    assert outcome_entropy(half) > outcome_entropy(whole) == 0


def test_scripted_scenario_output_marks_lost_writes_and_stale_reads(
    capsys: pytest.CaptureFixture[str],
) -> None:
    """The old primary of Redis says ok, and then forgets."""
    raw = read_toml(INCIDENTS / "redis-short-outage.toml")
    raw.pop("variants")
    story = story_from_dict(raw)
    found = simulate(story.scenario(), 0)
    told_story = narrate_story(story, found, measure(found))
    print_story("", told_story, "")
    printed = capsys.readouterr().out
    assert "ok, later LOST" in printed and re.search(r"1 in [\d.]+ms, STALE", printed)
