"""Compute the result row of a sweep's trial from the trial's scenario and record."""

from collections.abc import Callable

import msgspec

from capray.common.plain_data import Row
from capray.errors import (
    TrialFailure,
)
from capray.measures.inputs.trial_data import trial_data_of
from capray.measures.measure import measure_trial
from capray.measures.unknown_values import clear_unproven_values
from capray.ray_actors.jobs.trial_jobs import (
    Outcome,
    run_local,
)
from capray.record.record import Record
from capray.record.stored_records import (
    real_columns,
)
from capray.scenario.scenario import Scenario
from capray.simulation.trial import simulate
from capray.sweep.grid import (
    Point,
    Sweep,
    build_trial_scenario,
    coordinates,
    points,
    trial_key,
)
from capray.sweep.running.trial_conditions import condition_columns
from capray.sweep.running.window_counts import window_count_columns
from capray.sweep.specification.study_registry import load_study
from capray.sweep.user_measures import (
    RowBuilder,
    load_user_measures,
    row_builder_with_user_measures,
)
from capray.sweep.validity.row_comparison import FAILURE

TRACED_US = (300_000, 900_000)  # the traced time before and after the first fault starts


def make_row_builder(sweep: Sweep) -> Callable[[Scenario, Record], Row]:
    """Return the function that computes a trial's result row from its scenario and record.

    The row has the standard metrics, unless the sweep names a study (a plug-in with its own metrics
    and report). The user's custom metrics are added in both cases.
    """
    if not sweep.study:
        return row_builder_with_user_measures(build_default_row, sweep.measures)
    return RowBuilder(load_study(sweep.study).row_of, load_user_measures(sweep.measures))


def build_default_row(scenario: Scenario, record: Record) -> Row:
    """Return a trial's result row, with the standard metrics and a hash of the trial's record.

    If the policy declares how many replicas its operations need, the row also has the theoretical
    upper bound on availability.
    """
    needs = scenario.policy_class.needs(scenario.nodes, scenario.policy_settings)
    seen = trial_data_of(record, needs)
    row = {"record": record.digest(), **measure_trial(seen), **real_columns(record)}
    row |= condition_columns(scenario, record) | window_count_columns(scenario, seen)
    return clear_unproven_values(row)


def message_trace_window(scenario: Scenario) -> tuple[int, int]:
    """Return the start and end of the period in which a trial logs its messages for display.

    The period surrounds the start of the first fault, and its times are in microseconds.
    """
    at = scenario.faults[0].at_us if scenario.faults else 0
    return max(0, at - TRACED_US[0]), at + TRACED_US[1]


def simulate_with_trace(scenario: Scenario, seed: int) -> Record:
    """Simulate a trial whose record includes the messages around the start of the first fault."""
    return simulate(
        msgspec.structs.replace(scenario, trace_us=message_trace_window(scenario)), seed
    )


def run_one_trial(sweep: Sweep, point: Point, seed: int) -> tuple[Row, Record]:
    """Simulate one trial of a sweep in this process, and return its row and its traced record.

    Exceptions from the policy propagate.
    """
    scenario = build_trial_scenario(sweep, point, seed)
    record = simulate_with_trace(scenario, seed)
    place = coordinates(sweep, point, scenario, seed)
    return {**place, **make_row_builder(sweep)(scenario, record)}, record


def point_of_row(sweep: Sweep, row: Row) -> Point:
    """Return the point of `sweep` that a stored row belongs to."""
    stored = points(sweep, every_spelling=True)
    return next(point for point in stored if trial_key(point, row["seed"]) == row["key"])


def rerun_row(sweep: Sweep, row: Row) -> Row:
    """Rerun the trial behind `row` with the current code, and return the new row.

    If the trial fails, the `record` column holds the reason.
    """
    point = point_of_row(sweep, row)
    scenario = build_trial_scenario(sweep, point, row["seed"])
    [(_, outcome, _)] = run_local([(0, scenario, row["seed"])], make_row_builder(sweep))
    return row_of_rerun(coordinates(sweep, point, scenario, row["seed"]), outcome)


def row_of_rerun(place: Row, outcome: Outcome) -> Row:
    """Return the result row of a rerun trial, from its coordinate columns `place` and its outcome.

    If the trial has failed, the column `record` holds the reason.
    """
    if isinstance(outcome, TrialFailure):
        return {**place, "record": f"{FAILURE} ({outcome.reason})"}
    return {**place, **outcome}
