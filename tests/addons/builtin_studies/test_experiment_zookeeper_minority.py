"""ZooKeeper's minority and its majority under a cut, at reduced size: syncLimit x tickTime rules
both, and the measured cuts come out."""

import json
from functools import lru_cache
from pathlib import Path

import msgspec
import pytest
from capray.addons.builtin_studies.zookeeper.metrics import (
    LIMIT,
    REAL_METRICS,
    TICK,
    minority_serving_time_s,
    row_of,
)
from support.recordings import REAL_SERVERS

from capray.addons.validation.real_server_runs.data import MEASUREMENTS
from capray.commands.experiment import parse_request
from capray.errors import InputError
from capray.experiments import zookeeper_minority as script
from capray.simulation.trial import simulate
from capray.sweep.grid import build_trial_scenario, points
from capray.sweep.storage.import_runs import read_real_server_record
from capray.sweep.study_framework.measured_vs_published import Answer
from capray.sweep.study_framework.study import read_study_results

ROOT = Path(__file__).parents[3]


@lru_cache(maxsize=8)
def answers(*arguments: str, seeds: int = 1) -> dict[tuple[str, str, str], Answer]:
    """(variant, cut, measure) -> row, from trials that no results directory keeps, with half of the
    study's requests."""
    _, whole, _ = parse_request("zookeeper_minority", list(arguments))
    workload = script.WORKLOAD | {"rate": 10}
    sweep = msgspec.structs.replace(whole, base={**whole.base, "workload": workload})
    rows = []
    for point in points(sweep):
        for seed in range(seeds):
            scenario = build_trial_scenario(sweep, point, seed)
            place = {"label": point.variant.label, "duration": point.duration}
            rows.append({**place, **row_of(scenario, simulate(scenario, seed))})
    return {
        (answer["variant"], answer["cut"], answer.measure): answer
        for answer in script.REPORT.answers(sweep, rows)
    }


@pytest.mark.extended
@pytest.mark.parametrize(
    ("tick", "limit", "cut"), [("1s", 2, "15s"), ("1s", 5, "18s"), ("500ms", 5, "14s")]
)
def test_sync_limit_times_tick_time_bounds_minority_reads_and_majority_failover(
    tick: str, limit: int, cut: str
) -> None:
    """A follower falls silent after the limit (its last read and the leader's last ping came a
    little earlier: half a tick at most); a leader up to two ticks after it; a majority elects a
    leader within a second after it (finalise wait 0.2 s, notifications, synchronisation, the next
    write)."""
    found = answers("--tick-time", tick, "--sync-limit", str(limit))
    seconds = {"1s": 1.0, "500ms": 0.5}[tick]
    ends = limit * seconds
    assert (
        ends - seconds / 2 - 0.3 <= found["follower_cut", cut, "serves"]["simulated"] <= ends + 0.1
    )
    assert found["follower_cut", cut, "stale"]["simulated"] == pytest.approx(
        found["follower_cut", cut, "serves"]["simulated"], abs=0.6
    )
    assert ends - 0.3 <= found["leader_cut", cut, "serves"]["simulated"] <= ends + 2 * seconds
    assert (
        ends - seconds / 2 - 0.3
        <= found["leader_cut", cut, "leaderless"]["simulated"]
        <= ends + 1.0
    )
    assert all(row["published"] is None and row["within"] is None for row in found.values())


def test_the_stored_trials_agree_with_the_real_zookeeper_measurements() -> None:
    stored = read_study_results(ROOT / "results/ci-zookeeper-minority").answers
    found = {
        (answer["variant"], answer["cut"], answer.measure): answer
        for answer in stored
        if (answer["tick_time"], answer["sync_limit"]) == (TICK, LIMIT)
    }
    judged = {where: row for where, row in found.items() if row["published"] is not None}
    assert {where[:2] for where in judged} == {
        ("follower_cut", "26s"),
        ("leader_cut", "26s"),
        ("follower_cut", "10s"),
        ("leader_cut", "10s"),
    }
    for row in judged.values():
        assert row["within"] is True, row


def test_trials_with_another_workload_are_not_compared_with_the_real_servers() -> None:
    found = answers("--tick-time", TICK, "--variant", "follower_cut")
    assert found
    assert all(row["published"] is None for row in found.values())


def test_the_studys_reference_values_match_the_index_of_real_runs() -> None:
    index = json.loads((REAL_SERVERS / "index.json").read_text())
    for variant in script.SHAPES:
        run = index[f"zookeeper_{variant}_D10"]
        assert run["settings"]["tickTime_ms"] == 2000 and run["settings"]["syncLimit"] == LIMIT
        medians = MEASUREMENTS.named(f"zookeeper {variant}").medians
        assert all(medians[name] == run["median"][name] for name in REAL_METRICS.values())
        assert minority_serving_time_s(
            read_real_server_record(f"zookeeper_{variant}_D10", REAL_SERVERS)
        ) == pytest.approx(run["measured"]["min_last_ok_r"], abs=0.0006)


@pytest.mark.parametrize(
    ("arguments", "complaint"),
    [
        (("--tick-time", "soon"), "tick-time: 'soon' is not accepted"),
        (
            ("--tick-time", "0s"),
            "tick-time: '0s' is not accepted; it takes a duration above 0",
        ),
        (("--sync-limit", "0"), "sync-limit: 0 is not accepted"),
    ],
)
def test_an_invalid_option_is_rejected_with_a_single_line_error(
    arguments: tuple[str, ...], complaint: str
) -> None:
    with pytest.raises(InputError) as error:
        parse_request("zookeeper_minority", list(arguments))
    assert complaint in str(error.value) and "\n" not in str(error.value)
