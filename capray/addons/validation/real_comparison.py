"""Compare stored measurements of real servers with simulated trials, as the answers of a study.

`is_measured_scenario` decides whether trials may be compared with a measurement or a paper at all.
Every verdict comes from `judge_readings`, which also judges the trials of `--engine real`.
That rule asks whether a real value lies in the range of the trials. More trials can only widen the
range, so an agreement holds with any number of trials, but a difference needs `ENOUGH_TRIALS`.
"""

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Sequence
from typing import Any

from msgspec.structs import replace

from capray.addons.real_servers.agreement import judge_readings
from capray.addons.validation.real_measurements import Measurement, MeasurementFile
from capray.common.plain_data import Row
from capray.measures.inputs.phases import is_ok, kind_of
from capray.measures.reading_types import NEVER, Doubt, Kind, Reading
from capray.plotting.study_reports.trial_ranges import RangePlot
from capray.record.record import Record
from capray.summaries.study_ranges import Values, format_range, summarize_range
from capray.sweep.grid import Sweep
from capray.sweep.study_framework.measured_vs_published import (
    PUBLICATION,
    REAL_SERVERS,
    UNKNOWN_CAUSE,
    Answer,
    describe_agreement,
    group_by,
)
from capray.sweep.study_framework.text_table import TextTable
from capray.sweep.study_framework.trial_readings import as_reading, read_trial

NEVER_TEXT = "never"  # JSON has no infinity, so an answer holds this text in place of NEVER.
# Even with a perfect model, a real run falls outside the range of n trials with probability
# 2 / (n + 1). That is 67% for 2 trials, and 12% for the 16 with which the models were validated.
ENOUGH_TRIALS = 16
TOO_FEW_TRIALS = (
    f"fewer than {ENOUGH_TRIALS} trials cannot tell a difference from chance (raise --seeds)"
)
# The field that marks an answer whose trials were meant to repeat a measurement, but do not.
OTHER_SCENARIO = "differs_from_measured_scenario"
NOT_COMPARED = "Trials whose scenario differs from the measured one are not compared with anything."
# The titles of the columns of `recovery_with_idle_time`.
RECOVERY_TITLES = {
    f"beside_recovery_first_{kind}_us": f"first {kind} after the heal, with the wait for a request"
    for kind in ("read", "write")
}


def recovery_with_idle_time(record: Record) -> Row:
    """Return the times from the heal until every node has served a new read and a new write.

    Unlike `recovery_first`, these times include the wait for each client's next request, as the
    stored measurements do. Their columns are those of that metric with `beside_` in front.
    """
    heal = record.faults[0].until or record.end
    row: Row = {}
    for kind in ("read", "write"):
        firsts: dict[int | None, float] = {}
        for op in record.history:
            if not op.final and op.invoke >= heal and kind_of(op) == kind:
                served = (op.complete or 0) if is_ok(op) else NEVER
                firsts[op.node] = min(served, firsts.get(op.node, NEVER))
        slowest = max(firsts.values(), default=NEVER)
        row[f"beside_recovery_first_{kind}_us"] = None if slowest == NEVER else slowest - heal
    return row


def value_as_measured(row: Row, column: str) -> Any:
    """Return a metric by the definition of the stored measurements, if the row has that variant.

    A stored row without the variant has that definition in the metric's own column.
    """
    return row.get(f"beside_{column}", row[column])


def qualify_measured(row: Row, column: str, value: float | None) -> Reading:
    """Return `value` with the doubts of the standard metric `column`, from which a study derived it.

    The value may have the unit and the definition of a stored measurement.
    """
    standard = read_trial(row, column)
    if standard.kind in (Kind.EXACT, Kind.NOT_APPLICABLE):
        return as_reading(value)
    if standard.never_ended:
        return standard._replace(waited_us=None)
    if standard.position is None or value is None:
        return Reading(column, Kind.UNKNOWN, doubts=standard.doubts)
    low, high = (value, NEVER) if standard.kind is Kind.AT_LEAST else (0, value)
    return standard._replace(position=value, low=low, high=high)


def is_measured_scenario(digests: Collection[str], rows: Sequence[Row]) -> bool:
    """Return whether there are trials, and all of them ran a scenario that has one of the `digests`.

    A row's column `scenario` is `Scenario.digest`. It covers the links, the disks, the workload, the
    faults and the settings, but not the seed. A field with its default value is left out, so a new
    setting in capray changes no digest.

    >>> [is_measured_scenario(["a1"], rows) for rows in ([{"scenario": "a1"}], [{}], [])]
    [True, False, False]
    """
    return bool(rows) and all(row.get("scenario") in digests for row in rows)


def is_in_simulated_range(
    stored: MeasurementFile, measurement: Measurement, metric: str, simulated: Values
) -> bool | None:
    """Return whether a real median lies in the trials' range, or None if undecided or not judged."""
    definition = stored.metrics[metric]
    if not definition.is_judged:
        return None
    median = measurement.values[metric].median
    never = Reading(metric, Kind.NEVER_ENDED, low=NEVER)
    trials = [
        never if definition.is_event and reading.kind is Kind.NOT_APPLICABLE else reading
        for reading in map(as_reading, simulated)
    ]
    return judge_readings(
        never if median == NEVER else as_reading(median),
        trials,
        stored.precision_of(measurement, metric),
        is_loss=definition.is_loss,
    )


def judge_measurement(
    stored: MeasurementFile, measurement: Measurement, metric: str, simulated: Values
) -> bool | None:
    """Return whether a real median agrees with the trials, or None if undecided or not judged."""
    return compare_measurement(stored, measurement, metric, simulated).within


def require_enough_trials(answer: Answer, trials: int) -> Answer:
    """Return the answer, but leave a difference undecided if it rests on too few trials."""
    if answer.within is False and trials < ENOUGH_TRIALS:
        return replace(answer, within=None, undecided_because=TOO_FEW_TRIALS)
    return answer


def summarize_trials(
    stored: MeasurementFile, metric: str, simulated: Values, place: str, **about: Any
) -> Answer:
    """Return the mean and the range of a metric over trials that have no real counterpart."""
    title = stored.metrics[metric].title
    return summarize_range(metric, simulated, place, metric_title=title, **about, why=None)


def _within_measured_time(reading: Reading) -> Reading:
    """Return a reading without the doubt that its value could have grown in a longer trial.

    A trial of a measured scenario ends when the real run did, so both values cover the same period.
    """
    if reading.kind is not Kind.AT_LEAST or set(reading.doubts) != {Doubt.UNSETTLED}:
        return reading
    return as_reading(reading.position)


def compare_measurement(
    stored: MeasurementFile,
    measurement: Measurement,
    metric: str,
    simulated: Values,
    place: str = "",
    **about: Any,
) -> Answer:
    """Return the summary of the trials together with the real median and the verdict.

    The answer's `why` is the cause of a difference. It is None if the values agree or no cause is
    known. `place` defaults to the measurement's name, and `about` adds fields to the answer. The
    caller must have asked `is_measured_scenario`, as `compare_if_measured` does.
    """
    simulated = [_within_measured_time(as_reading(it)) for it in simulated]
    answer = summarize_trials(stored, metric, simulated, place or measurement.name, **about)
    real, source = measurement.values[metric], stored.sources[measurement.source]
    within = is_in_simulated_range(stored, measurement, metric, simulated)
    details = {
        "why": stored.causes.get(real.cause) if within is False else None,
        "measurement": measurement.title or measurement.name,
        "database": source.database,
        "server": source.server,
        "precision": stored.precision_of(measurement, metric),
        "is_judged": stored.metrics[metric].is_judged,
    }
    published = NEVER_TEXT if real.median == NEVER else real.median
    answer = replace(
        answer,
        published=published,
        within=within,
        expected_from=PUBLICATION if source.is_published else REAL_SERVERS,
        about=answer.about | details,
    )
    if within is None and details["is_judged"]:
        return replace(answer, undecided_because=answer.doubt or "no simulated trial has a value")
    return require_enough_trials(answer, len(simulated))


def compare_if_measured(
    stored: MeasurementFile,
    measurement: Measurement,
    metric: str,
    rows: Sequence[Row],
    simulated: Values,
    place: str = "",
    **about: Any,
) -> Answer:
    """Compare the `simulated` values of the trials `rows`, or only summarize them after an edit."""
    if is_measured_scenario(measurement.digests, rows):
        return compare_measurement(stored, measurement, metric, simulated, place, **about)
    about[OTHER_SCENARIO] = True
    return summarize_trials(stored, metric, simulated, place or measurement.name, **about)


def compare_by_label(
    stored: MeasurementFile,
    read_metric: Callable[[Row, str], Reading],
    sweep: Sweep,
    rows: Sequence[Row],
) -> list[Answer]:
    """Compare each real median with the trials whose label is the name of its measurement."""
    trials = group_by(rows, lambda row: str(row["label"]))
    return [
        compare_if_measured(stored, real, metric, own, [read_metric(row, metric) for row in own])
        for real in stored.measurements
        if (own := trials.get(real.name))
        for metric in real.values
    ]


def select_judged(answers: Iterable[Answer]) -> list[Answer]:
    """Return the answers that compare a real value with the simulation under the rule."""
    return [answer for answer in answers if answer.about.get("is_judged")]


def describe_real_agreement(answers: Sequence[Answer]) -> str:
    """Return the sentences that count the verdicts on real values, or "" if there are none."""
    judged = select_judged(answers)
    sentences = [describe_agreement(judged)] if judged else []
    if any(OTHER_SCENARIO in answer.about for answer in answers):
        sentences.append(NOT_COMPARED)
    return " ".join(sentences)


def tabulate_verdicts(answers: Sequence[Answer]) -> TextTable:
    """Build a table that counts the real values of each metric by their verdict.

    If nothing was compared, the table lists the simulated ranges instead.
    """
    if not select_judged(answers):
        ranges = [[answer.place, answer.title, format_range(answer)] for answer in answers]
        return [["configuration", "metric", "simulated range"], *ranges]
    rows = [
        [
            name,
            *(
                str(sum(answer.within is verdict for answer in group))
                for verdict in (True, False, None)
            ),
        ]
        for name, group in group_by(select_judged(answers), lambda answer: answer.title).items()
    ]
    return [["real values by metric", "match", "differ", "undecided"], *rows]


def explain_difference(answer: Answer) -> str:
    """Return the cause of a difference or the reason for an undecided verdict, or "" otherwise."""
    if answer.undecided_because:
        return f"Undecided, because {answer.undecided_because}."
    return (answer["why"] or UNKNOWN_CAUSE) if answer.within is False else ""


def plot_real_comparison(answers: Sequence[Answer], database: str) -> RangePlot:
    """Return a plot of the real and simulated values of the three metrics with the most answers."""
    counts = Counter((answer.measure, answer.title) for answer in answers)
    headings = dict(metric for metric, _ in counts.most_common(3))
    caption = ""
    if len(headings) < len(counts):
        caption = f"The figure shows {len(headings)} of the {len(counts)} metrics in the report."
    servers = "Simulated and real" if select_judged(answers) else "Simulated"
    return RangePlot(answers, headings, f"{servers} {database} servers", caption)
