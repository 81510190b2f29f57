"""Compute how far the simulation is from the real trials, and put that into words and tables.

Every function takes the lines of `verdicts.jsonl` (predictions.py). A prediction is the median of
the simulated trials. The last attempt of each schedule counts, even if the machine was busy.

A value may be only a bound, such as an outage that had not ended. Its error then has a lower and an
upper limit (limits.py), and a figure that depends on such an error is marked as a bound.
"""

import math
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import zip_longest
from statistics import median
from typing import NamedTuple

from capray.addons.validation.differential.limits import (
    as_bound,
    distance,
    format_limits,
    read_limits,
    summarize,
)
from capray.addons.validation.differential.predictions import has_intact_seal
from capray.addons.validation.differential.timeouts import WRONG_TIMEOUTS
from capray.common.plain_data import Row
from capray.common.theme import format_count, join_names
from capray.measures.reading_types import Limits
from capray.measures.wording import GROWTH_MARK, IN_SENTENCE, UPPER_BOUND_MARK
from capray.plotting.study_reports.predicted_vs_real import (
    ScatterPanel,
    ScatterPoint,
    ScatterValue,
    draw_predicted_vs_real,
)
from capray.sweep.study_framework.measured_vs_published import group_by

LEAST_OUTAGE_S = 2  # A shorter outage is about as long as a request's timeout.
ALL = "All"
MODEL_HEADINGS = ("Database", "Unchanged model", *(f"Timeout {name}" for name in WRONG_TIMEOUTS))
Table = list[tuple[str, ...]]


class Prediction(NamedTuple):
    """One metric of one real trial and its predictions, in the unit of the tables."""

    schedule: Row
    real: Limits
    simulated: list[Limits]
    rule_of_thumb: float

    @property
    def predicted(self) -> Limits:
        return summarize(median, self.simulated)

    @property
    def error(self) -> Limits:
        return distance(self.predicted, self.real)

    @property
    def is_in_range(self) -> bool | None:
        """Whether the real value is in the simulated range, or None if bounds leave that open."""
        lowest, highest = summarize(min, self.simulated), summarize(max, self.simulated)
        if lowest.most <= self.real.least and self.real.most <= highest.least:
            return True
        return None if lowest.least <= self.real.most and self.real.least <= highest.most else False


class Metric(NamedTuple):
    """A metric whose errors are reported.

    `counts` selects the predictions for the errors, because the many trials in which nothing
    happened would make any predictor look good. It returns None if a bound leaves that open.
    `condition` is a clause that says which predictions count.
    """

    column: str
    name: str
    scale: float
    digits: int
    axis: str
    title: str
    counts: Callable[[Prediction], bool | None]
    condition: str = ""


def _is_long(outage_s: Limits) -> bool | None:
    if outage_s.least < LEAST_OUTAGE_S <= outage_s.most:
        return None
    return outage_s.least >= LEAST_OUTAGE_S


def _has_loss(*losses: Limits) -> bool | None:
    if any(it.least for it in losses):
        return True
    return None if any(it.most for it in losses) else False


OUTAGE = Metric(
    *("write_outage_us", "write outage", 1e-6, 2, "Write outage (s)"),
    f"Error of the write outage (s), if the real outage lasted at least {LEAST_OUTAGE_S} s",
    lambda it: _is_long(it.real),
    f"the outage lasted at least {LEAST_OUTAGE_S} s",
)
LOSS = Metric(
    *("lost_writes", "lost writes", 1, 0, "Acknowledged writes lost"),
    "Error of the number of lost writes, if the real or the predicted number is not 0",
    lambda it: _has_loss(it.real, it.predicted),
    "a write was lost",
)
AVAILABILITY = Metric(
    *("availability", "availability", 100, 1, "Availability (%)"),
    "Error of the availability (percentage points)",
    lambda _: True,
)
REPORTED = (OUTAGE, LOSS, AVAILABILITY)


class Errors(NamedTuple):
    """The absolute errors of some predictions. The 90th percentile is one of the errors."""

    median: Limits
    percentile_90: Limits
    worst: Limits

    @classmethod
    def of(cls, errors: Sequence[Limits]) -> Errors:
        return cls(*(summarize(statistic, errors) for statistic in (median, _percentile_90, max)))


def _percentile_90(values: list[float]) -> float:
    return sorted(values)[math.ceil(len(values) * 9 / 10) - 1]


def last_attempts(schedules: Sequence[Row]) -> list[Row]:
    """Return the schedules without the attempts that were repeated because the machine was busy."""
    return [schedule for schedule in schedules if not schedule["is_repeated"]]


def predictions(schedules: Sequence[Row], metric: Metric) -> list[Prediction]:
    """Return a prediction for each schedule that has the real and all simulated values."""
    found = []
    for schedule in last_attempts(schedules):
        values = schedule["values"].get(metric.column)
        if values and None not in (values["real"], *values["simulated"]):
            real = read_limits(values["real"], values.get("real_reading"), metric.scale)
            simulated = _read_trials(values["simulated"], values.get("simulated_readings"), metric)
            rule = values["rule_of_thumb"] * metric.scale
            found.append(Prediction(schedule, real, simulated, rule))
    return found


def _read_trials(values: list[float], readings: list[Row] | None, metric: Metric) -> list[Limits]:
    return [read_limits(*both, metric.scale) for both in zip_longest(values, readings or ())]


def counted_predictions(schedules: Sequence[Row], metric: Metric) -> list[Prediction]:
    """Return the predictions from which the errors of a metric are computed."""
    return list(filter(metric.counts, predictions(schedules, metric)))


def errors_of_model_and_rule(own: Sequence[Prediction]) -> tuple[Errors, Errors]:
    """Return the errors of the simulation and of the rule of thumb."""
    by_rule = [distance(Limits(it.rule_of_thumb, it.rule_of_thumb), it.real) for it in own]
    return Errors.of([it.error for it in own]), Errors.of(by_rule)


def count_in_range(own: Sequence[Prediction], scale: float = 1) -> Limits:
    """Return how many real values are in their simulated range, times `scale`."""
    return _count([it.is_in_range for it in own], scale)


def _count(verdicts: list[bool | None], scale: float = 1) -> Limits:
    """Count the true verdicts. One that bounds leave open makes the count a lower bound."""
    proven = verdicts.count(True) * scale
    return Limits(proven, math.inf if None in verdicts else proven)


def _in_seconds(limits: Limits, digits: int) -> str:
    return format_limits(limits, f"{{:.{digits}f}} s", IN_SENTENCE)


def _database_of(schedule: Row) -> str:
    return str(schedule["server"]).rpartition(" ")[0]


def group_by_database(schedules: Sequence[Row]) -> list[tuple[str, Sequence[Row]]]:
    """Return each database's name and schedules, and then all schedules if there are several."""
    groups = sorted(group_by(schedules, _database_of).items(), key=lambda it: it[0].lower())
    return [*groups, (ALL, schedules)] if len(groups) > 1 else [*groups]


def changed_databases(schedules: Sequence[Row]) -> list[str]:
    """Return the databases with a real trial that is older than the last change to their model."""
    return sorted({_database_of(it) for it in schedules if not has_intact_seal(it)})


def select_independent(schedules: Sequence[Row]) -> list[Row]:
    """Return the schedules of the databases whose model has not changed since their real trials."""
    changed = changed_databases(schedules)
    return [it for it in schedules if _database_of(it) not in changed]


def headline(schedules: Sequence[Row]) -> str:
    """Describe the errors of the write outage, without the databases whose model has changed."""
    fresh = select_independent(schedules)
    sentences = [*_describe_outage_errors(fresh), *_describe_bounds(fresh, OUTAGE)]
    if changed := changed_databases(schedules):
        sentences.append(
            f"The real trials of {join_names(changed)} are left out, because they may be older "
            "than the last change to the model."
        )
    return " ".join(sentences)


def _describe_outage_errors(schedules: Sequence[Row]) -> Iterator[str]:
    outages = counted_predictions(schedules, OUTAGE)
    if not outages:
        yield f"No independent real trial showed a write outage of at least {LEAST_OUTAGE_S} s."
        return
    yield (
        f"The models were compared with {format_count(len(outages), 'real write outage')} of at "
        f"least {LEAST_OUTAGE_S} s under random faults."
    )
    simulation, rule = errors_of_model_and_rule(outages)
    middle, high, worst = (_in_seconds(it, 1) for it in simulation)
    if all(it.least == it.most for it in simulation):
        yield (
            f"Half of the predictions were within {middle}, nine in ten were within {high}, and the "
            f"worst was off by {worst}."
        )
    else:
        yield f"The median error was {middle}, the p90 error {high} and the worst {worst}."
    yield (
        "Taking the configured timeout for the outage gives a median error of "
        f"{_in_seconds(rule.median, 1)}."
    )


def _describe_bounds(schedules: Sequence[Row], metric: Metric) -> Iterator[str]:
    """Say for how many schedules the error is only a bound, or may not count at all."""
    every = predictions(schedules, metric)
    own = list(filter(metric.counts, every))
    if bounded := sum(it.error.least != it.error.most for it in own):
        yield (
            f"For the {metric.name}, {bounded} of {format_count(len(own), 'error')} "
            f"{'is only a bound' if bounded == 1 else 'are only bounds'}."
        )
    if undecided := sum(metric.counts(it) is None for it in every):
        yield (
            f"The errors of the {metric.name} leave out {format_count(undecided, 'schedule')}, "
            f"because it is unknown whether {metric.condition}."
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
    for database, own_schedules in group_by_database(schedules):
        cells = ["-"] * 7
        if own := counted_predictions(own_schedules, metric):
            template = f"{{:.{metric.digits}f}}"
            cells = [
                format_limits(it, template)
                for errors in errors_of_model_and_rule(own)
                for it in errors
            ]
            cells.insert(len(names), format_limits(count_in_range(own), "{:.0f}"))
        trials = _count([metric.counts(it) for it in predictions(own_schedules, metric)])
        table.append((database, format_limits(trials, "{:.0f}"), *cells))
    return table


def _tabulate_rejections(schedules: Sequence[Row]) -> Table:
    table: Table = [MODEL_HEADINGS]
    for database, own in group_by_database(last_attempts(schedules)):
        tried = (
            [it["rejects"][model] for it in own if model in it["rejects"]]
            for model in ("right", *WRONG_TIMEOUTS)
        )
        table.append((database, *(f"{sum(each)} of {len(each)}" for each in tried)))
    return table


def _tabulate_wrong_errors(schedules: Sequence[Row]) -> Table:
    """Compare the models on the outages that the first table counts."""
    table: Table = [MODEL_HEADINGS]
    for database, own_schedules in group_by_database(schedules):
        own = counted_predictions(own_schedules, OUTAGE)
        errors = [[it.error for it in own]]
        errors += [list(_list_wrong_errors(own, name)) for name in WRONG_TIMEOUTS]
        cells = (format_limits(Errors.of(it).median, "{:.2f}") if it else "-" for it in errors)
        table.append((database, *cells))
    return table


def _list_wrong_errors(outages: Iterable[Prediction], model: str) -> Iterator[Limits]:
    for outage in outages:
        values = outage.schedule["wrong_outages_us"].get(model, [None])
        if None not in values:
            readings = outage.schedule.get("wrong_outage_readings", {}).get(model)
            yield outage._replace(simulated=_read_trials(values, readings, OUTAGE)).error


def remarks(schedules: Sequence[Row]) -> Iterator[str]:
    """Yield the sentences on what the tables leave out, and on how to read them."""
    yield from _describe_ranges(schedules)
    yield from describe_losses(schedules)
    outages = predictions(schedules, OUTAGE)
    if false_alarms := [
        it for it in outages if _is_long(it.real) is False and _is_long(it.predicted)
    ]:
        yield (
            f"In {_names(false_alarms)}, the predicted outage lasted at least {LEAST_OUTAGE_S} s "
            "and the real one did not, so the first table leaves that error out."
        )
    last = last_attempts(schedules)
    for metric in REPORTED:
        known = {it.schedule["schedule"] for it in predictions(last, metric)}
        if missing := [it for it in last if it["schedule"] not in known]:
            databases = join_names(sorted({_database_of(it) for it in missing}))
            count = format_count(len(missing), "schedule")
            yield f"In {count} of {databases}, `{metric.column}` could not be measured."
        yield from _describe_bounds(last, metric)
    yield from _explain_bounds(last)
    if busy := sum(it["machine_busy"] for it in last):
        yield f"The machine was too busy in {busy} of the {format_count(len(last), 'real trial')}, which count too."
    if earlier := [it for it in schedules if it["is_repeated"]]:
        yield (
            f"The figures leave out {format_count(len(earlier), 'earlier attempt')} on a busy "
            f"machine, of which {sum(it['rejects']['right'] for it in earlier)} differed."
        )


def describe_losses(schedules: Sequence[Row]) -> Iterator[str]:
    """Say whether the simulation foresaw each real loss of writes."""
    losses = [it for it in predictions(schedules, LOSS) if it.real.least]
    if unforeseen := [it for it in losses if _has_loss(*it.simulated) is False]:
        yield f"Real servers lost writes in {_names(unforeseen)}, where no simulated trial did."
    if unproven := [it for it in losses if _has_loss(*it.simulated) is None]:
        yield f"Real servers lost writes in {_names(unproven)}, where no simulated trial proves a loss."
    if losses and not (unforeseen or unproven):
        yield (
            f"Real servers lost writes in {format_count(len(losses), 'schedule')}. In each, some "
            "simulated trial lost writes too."
        )


def _explain_bounds(schedules: Sequence[Row]) -> Iterator[str]:
    """Explain the marks in the tables, and count the schedules whose verdict is open."""
    cells = [cell for table in tables(schedules).values() for row in table for cell in row]
    for mark, side in ((GROWTH_MARK, "a lower"), (UPPER_BOUND_MARK, "an upper")):
        if any(mark in cell for cell in cells):
            yield f"A number with {mark} is {side} bound."
    undecided = [
        it for it in schedules if it.get("verdict") == "undecided" and not it["machine_busy"]
    ]
    if undecided:
        yield (
            f"A bound or a missing value leaves {format_count(len(undecided), 'schedule')} "
            "undecided, which is neither agreement nor a difference."
        )
    if old := sum("wrong_outage_readings" not in it for it in schedules):
        yield (
            f"An earlier version judged {format_count(old, 'schedule')} and did not record which "
            "values are only bounds. To judge them again, run the experiment with --stored."
        )


def _names(own: Sequence[Prediction]) -> str:
    return join_names([f"`{it.schedule['schedule']}`" for it in own])


def errors_by_chance(own: Sequence[Prediction]) -> Errors:
    """Return the errors of a perfect model, by predicting each simulated trial from the others."""
    return Errors.of(
        [
            distance(value, summarize(median, it.simulated[:index] + it.simulated[index + 1 :]))
            for it in own
            for index, value in enumerate(it.simulated)
        ]
    )


def _describe_ranges(schedules: Sequence[Row]) -> Iterator[str]:
    """Say how often the simulated range held the real value, and what chance alone would cause."""
    outages, availabilities = (
        counted_predictions(schedules, OUTAGE),
        counted_predictions(schedules, AVAILABILITY),
    )
    if not (outages and availabilities):
        return
    shares = [
        format_limits(count_in_range(own, 1 / len(own)), "{:.0%}", IN_SENTENCE)
        for own in (outages, availabilities)
    ]
    seeds = len(outages[0].simulated)
    yield (
        f"The real value was within the simulated range for {shares[0]} of the outages and "
        f"{shares[1]} of the availability values. With {seeds} simulated trials, a perfect "
        f"model would reach {(seeds - 1) / (seeds + 1):.0%}."
    )
    chance = errors_by_chance(outages)
    yield (
        "Outages also vary by chance. Predicting one simulated trial from the others gives a "
        f"median error of {_in_seconds(chance.median, 2)} and a p90 error of "
        f"{_in_seconds(chance.percentile_90, 1)}."
    )


def draw_plot(schedules: Sequence[Row]) -> str:
    """Return the plot of predicted against real values as SVG. It shows every known value."""
    panels = [
        ScatterPanel(metric.axis, [_as_point(it, metric) for it in predictions(schedules, metric)])
        for metric in REPORTED
    ]
    return draw_predicted_vs_real(panels, len(last_attempts(schedules)))


def _as_point(prediction: Prediction, metric: Metric) -> ScatterPoint:
    schedule, template = prediction.schedule, f"{{:.{metric.digits}f}}"
    ends = (summarize(statistic, prediction.simulated) for statistic in (min, max))
    values = (prediction.real, prediction.predicted, *ends)
    real, predicted, lowest, highest = (ScatterValue(*as_bound(it)) for it in values)
    texts = [format_limits(it, template, IN_SENTENCE) for it in values[:2]]
    tooltip = f"{schedule['schedule']}: real {texts[0]}, predicted {texts[1]}"
    return ScatterPoint(
        *(_database_of(schedule), schedule["policy"], real, predicted, lowest, highest),
        *(schedule["machine_busy"], tooltip),
    )
