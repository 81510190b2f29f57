"""The simulated MySQL beside real servers."""

from argparse import Namespace

from capray.addons.validation.mysql.real_data import METRICS, REAL
from capray.addons.validation.real_comparison import ENOUGH_TRIALS
from capray.common.plain_data import Row
from capray.experiments.validation.real_mysql import STUDY, sweep_of
from capray.simulation.trial import simulate
from capray.sweep.grid import build_trial_scenario, points

SWEEP = sweep_of(Namespace(only=None, scale="default"))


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


def test_a_real_median_agrees_only_within_the_range_of_the_simulated_trials() -> None:
    row = run_trial("lock holder partitioned for 20 s; wait_timeout=10s")
    assert [answer.within for answer in STUDY.answers(SWEEP, [row])] == [True]
    late = {**row, "freed_s": row["freed_s"] + 2}
    [answer] = STUDY.answers(SWEEP, [late] * ENOUGH_TRIALS)
    assert (answer.within, answer["why"]) == (False, None)


def test_a_killed_server_is_down_exactly_as_long_as_the_real_one() -> None:
    run = next(run for run in REAL if run.fault == "source_killed")
    [point] = [point for point in points(SWEEP) if point.variant.label == run.name]
    [crash] = simulate(build_trial_scenario(SWEEP, point, 0), 0).faults
    assert crash.until == crash.at + round(run.up_s * 1e6)
