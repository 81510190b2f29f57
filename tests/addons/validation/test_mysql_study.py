"""The study of MySQL's replication modes, and its comparison with real servers."""

from argparse import Namespace

import pytest

from capray.addons.builtin_studies.mysql.real_data import METRICS, REAL
from capray.addons.validation.real_comparison import ENOUGH_TRIALS
from capray.commands.experiment import parse_request
from capray.common.plain_data import Row
from capray.errors import InputError
from capray.experiments.mysql import REPORT, STUDY, build_sweep
from capray.simulation.trial import simulate
from capray.sweep.grid import build_trial_scenario, points
from capray.sweep.run import run_sweep
from capray.sweep.study_framework.study import read_study_results

SWEEP = build_sweep(Namespace(only=None, scale="default"))


def run_trial(label: str) -> Row:
    [point] = [point for point in points(SWEEP) if point.variant.label == label]
    scenario = build_trial_scenario(SWEEP, point, 0)
    return {
        "label": label,
        "scenario": scenario.digest(),
        **STUDY.row_of(scenario, simulate(scenario, 0)),
    }


def test_every_real_run_has_a_unique_name_and_known_metrics() -> None:
    assert len({run.name for run in REAL}) == len(REAL)
    assert {metric for run in REAL for metric in run.medians} == set(METRICS)


def test_semisync_loses_writes_while_group_replication_has_a_longer_outage() -> None:
    semisync, group = run_trial("Semisynchronous"), run_trial("Group Replication")
    assert 10 < semisync["write_gap_s"] < 11 and 150 < semisync["lost"] < semisync["errant"]
    assert 21 < group["write_gap_s"] < 23 and group["lost"] == 0 < group["stalest_s"]
    rows = [semisync, group]
    table = REPORT.build_page(SWEEP, rows, REPORT.collect_answers(SWEEP, rows)).table
    lost = [("Semisynchronous", str(semisync["lost"])), ("Group Replication", "0")]
    assert [tuple(line[:2]) for line in table[1:]] == lost


def test_the_modes_have_exact_values_and_lost_writes_do_not_hide_an_outage(tmp_path) -> None:
    options = ["--scale=ci", "--seeds=1", "--policy=Asynchronous,Group Replication"]
    run_sweep(parse_request("mysql", options)[1], tmp_path, "local")
    answers = read_study_results(tmp_path).answers
    values = {(answer.place, answer.measure): answer.reading.exact for answer in answers}
    assert None not in values.values()
    assert 15 < values["Asynchronous", "write_gap_s"] < 17  # The promotion takes 15 s.
    assert values["Group Replication", "lost"] == 0
    # The expelled member still serves reads when the partition of 30 s has healed.
    assert values["Group Replication", "stalest_s"] > 30


def test_without_a_failover_the_outage_is_that_of_the_primary(tmp_path) -> None:
    options = ["--seeds=1", "--durations=5s", "--policy=Semisynchronous"]
    run_sweep(parse_request("mysql", options)[1], tmp_path, "local")
    [outage] = [it for it in read_study_results(tmp_path).answers if it.measure == "write_gap_s"]
    assert 5 < outage.reading.exact < 8  # TCP retransmits soon after the heal.


def test_a_real_median_agrees_only_within_the_range_of_the_simulated_trials() -> None:
    row = run_trial("lock holder partitioned for 20 s; wait_timeout=10s")
    assert [answer.within for answer in REPORT.collect_answers(SWEEP, [row])] == [True]
    late = {**row, "freed_s": row["freed_s"] + 2}
    [answer] = REPORT.collect_answers(SWEEP, [late] * ENOUGH_TRIALS)
    assert (answer.within, answer["why"]) == (False, None)


def test_a_killed_server_is_down_exactly_as_long_as_the_real_one() -> None:
    run = next(run for run in REAL if run.fault == "source_killed")
    [point] = [point for point in points(SWEEP) if point.variant.label == run.name]
    [crash] = simulate(build_trial_scenario(SWEEP, point, 0), 0).faults
    assert crash.until == crash.at + round(run.up_s * 1e6)


def test_an_unknown_value_of_the_only_option_is_rejected() -> None:
    with pytest.raises(InputError, match="modes, innodb, replicas, group"):
        build_sweep(Namespace(only=["galera"], scale="ci"))
