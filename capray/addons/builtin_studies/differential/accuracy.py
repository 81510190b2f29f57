"""Compute how far the simulation is from the real trials, and put that into words and tables.

Every function takes the lines of `verdicts.jsonl` (predictions.py). A prediction is the median of
the simulated trials. The last attempt of each schedule counts, even if the machine was busy.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Sequence
from statistics import median
from typing import NamedTuple

from capray.addons.builtin_studies.differential.predictions import has_intact_seal
from capray.addons.builtin_studies.differential.timeouts import WRONG_TIMEOUTS
from capray.common.plain_data import Row
from capray.common.theme import format_count, join_names
from capray.plotting.study_reports.predicted_vs_real import (
    ScatterPanel,
    ScatterPoint,
    draw_predicted_vs_real,
)
from capray.sweep.study_framework.measured_vs_published import group_by

LEAST_OUTAGE_S = 2  # A shorter outage is about as long as a request's timeout.
ALL = "All"
MODEL_HEADINGS = ("Database", "Right model", *(f"Timeout {name}" for name in WRONG_TIMEOUTS))
Table = list[tuple[str, ...]]


class Prediction(NamedTuple):
    """One metric of one real trial and its predictions, in the unit of the tables."""

    schedule: Row
    real: float
    simulated: list[float]
    rule_of_thumb: float

    @property
    def predicted(self) -> float:
        return median(self.simulated)

    @property
    def is_in_range(self) -> bool:
        return min(self.simulated) <= self.real <= max(self.simulated)


class Metric(NamedTuple):
    """A metric whose errors are reported.

    `counts` selects the predictions for the errors, because the many trials in which nothing
    happened would make any predictor look good.
    """

    column: str
    scale: float
    digits: int
    axis: str
    title: str
    counts: Callable[[Prediction], bool]


OUTAGE = Metric(
    *("gap_write_us", 1e-6, 2, "Write outage (s)"),
    f"Error of the write outage (s), if the real outage lasted at least {LEAST_OUTAGE_S} s",
    lambda it: it.real >= LEAST_OUTAGE_S,
)
LOSS = Metric(
    *("lost_writes", 1, 0, "Acknowledged writes lost"),
    "Error of the number of lost writes, if the real or the predicted number is not 0",
    lambda it: bool(it.real or it.predicted),
)
AVAILABILITY = Metric(
    *("availability", 100, 1, "Availability (%)"),
    "Error of the availability (percentage points)",
    lambda _: True,
)
REPORTED = (OUTAGE, LOSS, AVAILABILITY)


class Errors(NamedTuple):
    """The absolute errors of some predictions. The 90th percentile is one of the errors."""

    median: float
    percentile_90: float
    worst: float

    @classmethod
    def of(cls, differences: Sequence[float]) -> Errors:
        errors = sorted(map(abs, differences))
        return cls(median(errors), errors[math.ceil(len(errors) * 9 / 10) - 1], errors[-1])


def _last_attempts(schedules: Sequence[Row]) -> list[Row]:
    return [schedule for schedule in schedules if not schedule["is_repeated"]]


def predictions(schedules: Sequence[Row], metric: Metric) -> list[Prediction]:
    """Return a prediction for each schedule in which the real and all simulated values are known."""
    found = []
    for schedule in _last_attempts(schedules):
        values = schedule["values"].get(metric.column)
        if values and None not in (values["real"], *values["simulated"]):
            real, rule = (values[name] * metric.scale for name in ("real", "rule_of_thumb"))
            simulated = [value * metric.scale for value in values["simulated"]]
            found.append(Prediction(schedule, real, simulated, rule))
    return found


def _counted(schedules: Sequence[Row], metric: Metric) -> list[Prediction]:
    return list(filter(metric.counts, predictions(schedules, metric)))


def _both_errors(own: Sequence[Prediction]) -> tuple[Errors, Errors]:
    """Return the errors of the simulation and of the rule of thumb."""
    simulation = Errors.of([it.predicted - it.real for it in own])
    return simulation, Errors.of([it.rule_of_thumb - it.real for it in own])


def _database_of(schedule: Row) -> str:
    return str(schedule["server"]).rpartition(" ")[0]


def _by_database(schedules: Sequence[Row]) -> list[tuple[str, Sequence[Row]]]:
    groups = sorted(group_by(schedules, _database_of).items(), key=lambda it: it[0].lower())
    return [*groups, (ALL, schedules)] if len(groups) > 1 else [*groups]


def changed_databases(schedules: Sequence[Row]) -> list[str]:
    """Return the databases with a real trial that is older than the last change to their model."""
    return sorted({_database_of(it) for it in schedules if not has_intact_seal(it)})


def headline(schedules: Sequence[Row]) -> str:
    """Return the two main figures, without the databases whose model has changed since."""
    changed = changed_databases(schedules)
    left_out = (
        f" The real trials of {join_names(changed)} are left out here, because they may be older "
        "than the last change to the model."
        if changed
        else ""
    )
    outages = _counted([it for it in schedules if _database_of(it) not in changed], OUTAGE)
    if not outages:
        return f"No fresh real trial had a write outage of at least {LEAST_OUTAGE_S} s.{left_out}"
    simulation, rule = _both_errors(outages)
    return (
        f"The models were compared with {format_count(len(outages), 'real write outage')} of at "
        f"least {LEAST_OUTAGE_S} s under random faults. The prediction was off by a median of "
        f"{simulation.median:.2f} s. The p90 error was {simulation.percentile_90:.1f} s, and the "
        f"worst was {simulation.worst:.1f} s. A rule of thumb says that an outage lasts as long "
        f"as the configured timeout. Its median error was {rule.median:.1f} s.{left_out}"
    )


def tables(schedules: Sequence[Row]) -> dict[str, Table]:
    """Return each table with its row of headings, by its title."""
    found = {metric.title: _tabulate_errors(schedules, metric) for metric in REPORTED}
    if any(len(schedule["rejects"]) > 1 for schedule in schedules):
        found["Real trials that differ from a model"] = _tabulate_rejections(schedules)
        found["Median error of each model's write outage (s)"] = _tabulate_wrong_errors(schedules)
    return found


def _tabulate_errors(schedules: Sequence[Row], metric: Metric) -> Table:
    names = ("Median", "p90", "Worst")
    table: Table = [("Database", "Trials", *names, "In range", "Rule: median", "p90", "Worst")]
    for database, own_schedules in _by_database(schedules):
        cells = ["-"] * 7
        if own := _counted(own_schedules, metric):
            cells = [f"{it:.{metric.digits}f}" for errors in _both_errors(own) for it in errors]
            cells.insert(len(names), str(sum(it.is_in_range for it in own)))
        table.append((database, str(len(own)), *cells))
    return table


def _tabulate_rejections(schedules: Sequence[Row]) -> Table:
    table: Table = [MODEL_HEADINGS]
    for database, own in _by_database(_last_attempts(schedules)):
        tried = (
            [it["rejects"][model] for it in own if model in it["rejects"]]
            for model in ("right", *WRONG_TIMEOUTS)
        )
        table.append((database, *(f"{sum(each)} of {len(each)}" for each in tried)))
    return table


def _tabulate_wrong_errors(schedules: Sequence[Row]) -> Table:
    """Compare the models on the outages that the first table counts."""
    table: Table = [MODEL_HEADINGS]
    for database, own_schedules in _by_database(schedules):
        own = _counted(own_schedules, OUTAGE)
        differences = [[it.predicted - it.real for it in own]]
        for name in WRONG_TIMEOUTS:
            wrong = ((it.schedule["wrong_outages_us"].get(name, [None]), it.real) for it in own)
            known = ((values, real) for values, real in wrong if None not in values)
            differences.append([median(values) * OUTAGE.scale - real for values, real in known])
        cells = (f"{Errors.of(each).median:.2f}" if each else "-" for each in differences)
        table.append((database, *cells))
    return table


def remarks(schedules: Sequence[Row]) -> Iterator[str]:
    """Yield the sentences on what the tables leave out, and on how to read them."""
    yield from _describe_ranges(schedules)
    unforeseen = [it for it in predictions(schedules, LOSS) if it.real and not any(it.simulated)]
    if unforeseen:
        yield f"Real servers lost writes in {_names(unforeseen)}, where no simulated trial did."
    elif losses := sum(bool(it.real) for it in predictions(schedules, LOSS)):
        yield (
            f"Real servers lost writes in {format_count(losses, 'schedule')}. In each, some "
            "simulated trial lost writes too."
        )
    outages = predictions(schedules, OUTAGE)
    if false_alarms := [it for it in outages if it.real < LEAST_OUTAGE_S <= it.predicted]:
        yield (
            f"In {_names(false_alarms)}, the predicted outage lasted at least {LEAST_OUTAGE_S} s "
            "and the real one did not, so the first table leaves that error out."
        )
    last = _last_attempts(schedules)
    for metric in REPORTED:
        known = {it.schedule["schedule"] for it in predictions(last, metric)}
        if missing := [it for it in last if it["schedule"] not in known]:
            databases = join_names(sorted({_database_of(it) for it in missing}))
            count = format_count(len(missing), "schedule")
            yield f"In {count} of {databases}, `{metric.column}` could not be measured."
    if busy := sum(it["machine_busy"] for it in last):
        yield f"The machine was too busy in {busy} of the {format_count(len(last), 'real trial')}, which count too."
    if earlier := [it for it in schedules if it["is_repeated"]]:
        yield (
            f"The figures leave out {format_count(len(earlier), 'earlier attempt')} on a busy "
            f"machine, of which {sum(it['rejects']['right'] for it in earlier)} differed."
        )


def _names(own: Sequence[Prediction]) -> str:
    return join_names([f"`{it.schedule['schedule']}`" for it in own])


def errors_by_chance(own: Sequence[Prediction]) -> Errors:
    """Return the errors of a perfect model, by predicting each simulated trial from the others."""
    return Errors.of(
        [
            value - median(it.simulated[:index] + it.simulated[index + 1 :])
            for it in own
            for index, value in enumerate(it.simulated)
        ]
    )


def _describe_ranges(schedules: Sequence[Row]) -> Iterator[str]:
    """Say how often the simulated range held the real value, and what chance alone would cause."""
    outages, availabilities = _counted(schedules, OUTAGE), _counted(schedules, AVAILABILITY)
    if not (outages and availabilities):
        return
    shares = [sum(it.is_in_range for it in own) / len(own) for own in (outages, availabilities)]
    seeds = len(outages[0].simulated)
    yield (
        f"The real value was within the simulated range for {shares[0]:.0%} of the outages and "
        f"{shares[1]:.0%} of the availability values. With {seeds} simulated trials, a perfect "
        f"model would reach {(seeds - 1) / (seeds + 1):.0%}."
    )
    chance = errors_by_chance(outages)
    yield (
        "Outages also vary by chance. Predicting one simulated trial from the others gives a "
        f"median error of {chance.median:.2f} s and a p90 error of {chance.percentile_90:.1f} s."
    )


def draw_plot(schedules: Sequence[Row]) -> str:
    """Return the plot of predicted against real values as SVG. It shows every known value."""
    panels = [
        ScatterPanel(
            metric.axis,
            [
                ScatterPoint(
                    *(_database_of(it.schedule), it.schedule["policy"], it.real, it.predicted),
                    *(min(it.simulated), max(it.simulated), it.schedule["machine_busy"]),
                )
                for it in predictions(schedules, metric)
            ],
        )
        for metric in REPORTED
    ]
    return draw_predicted_vs_real(panels, len(_last_attempts(schedules)))
