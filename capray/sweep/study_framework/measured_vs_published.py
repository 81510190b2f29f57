"""The `Answer` type, which pairs a study's simulated value with an expected value.

Studies build answers from their trials with `answer_from`. This module also formats answers for the
terminal, as CSV, as an HTML table and as error bars.
"""

import json
from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from textwrap import fill, wrap
from typing import Any, NamedTuple

import msgspec

from capray.common.display_table import DisplayTable
from capray.common.text_files import format_csv
from capray.errors import invalid_value
from capray.measures.reading_types import Kind, Reading
from capray.measures.readings import combine
from capray.measures.wording import IN_SENTENCE, Wording, word
from capray.sweep.stats import MetricSummary, Summary, summarize
from capray.sweep.study_framework.text_table import (
    SCREEN_COLUMNS,
    TextTable,
    count_rows_on_screen,
    wrap_table,
)
from capray.sweep.study_framework.trial_readings import as_reading, number_of, scale_reading

FIRST = ("measure", "published", "simulated", "low", "high", "within")
UNKNOWN_CAUSE = "The cause is not known."
OPTIONAL_FIELDS = ("left_out", "expected_from", "undecided_because")  # Exported only if not empty.
# An answer counts the trials without a value in `left_out`, so its reading does not repeat that.
IN_ANSWER = IN_SENTENCE._replace(value_in_some="{text}")
PUBLICATION = "publication"
FORMULA = "formula"
REAL_SERVERS = "real servers"


class OriginWords(NamedTuple):
    """How the output names the origin of an expected value: beside the value, and after a count."""

    label: str
    counted: str


ORIGINS = {
    PUBLICATION: OriginWords("published", "published {values}"),
    FORMULA: OriginWords("formula", "{values} predicted by a formula"),
    REAL_SERVERS: OriginWords("our real servers", "{values} from our own real servers"),
    "": OriginWords("expected", "expected {values}"),
}


class Answer(msgspec.Struct, frozen=True, kw_only=True):
    """The result of a study for one metric and one configuration.

    Attributes:
        measure: The name of the metric.
        simulated: The simulated value, usually a mean over trials.
        low: The lower end of the 95% confidence interval. If the metric is a consistency level,
            this is the weakest level among the trials.
        high: The upper end of the 95% confidence interval. If the metric is a consistency level,
            this is the strongest level among the trials.
        published: The expected value, if there is one. `expected_from` says where it comes from.
        within: Whether the simulated value agrees with the expected value or lies in the accepted
            range. The field is None if there is nothing to compare with, or if the comparison is
            undecided.
        place: The configuration and fault under which the metric was measured.
        about: Further fields, which `capray experiment --json` prints and `answer[name]` returns.
        left_out: A phrase that says how many trials had no value and are therefore not part of
            `simulated`, such as "2 of 8 trials had no value". It is empty if every trial counts.
        title: The metric's name in words, with its unit. The terminal and the report show it in
            place of `measure`.
        expected_from: The origin of the expected value, which is "publication", "formula", or
            "real servers" for the study's own measurements. If the field is empty, the output
            only calls the value "expected".
        undecided_because: A clause that says why the comparison is undecided, such as "no
            simulated trial has a value". An undecided comparison does not count as agreement.
        readings: What each trial shows about the metric, if the study passed readings instead of
            plain numbers. `simulated` is then only a bound if `bound` says so.

    >>> found = Answer(measure="failover_s", simulated=6.9, published=6.7, about={"cut": "10s"})
    >>> found["cut"], list(found.as_json())[:3]
    ('10s', ['measure', 'published', 'simulated'])
    """

    measure: str
    simulated: Any
    low: Any = None
    high: Any = None
    published: Any = None
    within: bool | None = None
    place: str = ""
    about: dict[str, Any] = {}
    left_out: str = ""
    title: str = ""
    expected_from: str = ""
    undecided_because: str = ""
    readings: tuple[Reading, ...] = ()

    def __post_init__(self) -> None:
        """Reject an unknown origin of the expected value."""
        if self.expected_from not in ORIGINS:
            accepted = "one of " + ", ".join(filter(None, ORIGINS))
            raise invalid_value("expected_from", self.expected_from, accepted)

    @property
    def reading(self) -> Reading:
        """What the trials show about the mean: an exact value, a bound or nothing.

        If the answer has no `readings` of single trials, its value `simulated` counts as exact.
        """
        return combine(self.readings) if self.readings else as_reading(self.simulated)

    @property
    def bound(self) -> str:
        """A phrase such as "at least" or "unknown" if the mean is not exact, and otherwise ""."""
        kind = self.reading.kind
        return "" if kind in (Kind.EXACT, Kind.NOT_APPLICABLE) else kind.value

    @property
    def doubt(self) -> str:
        """A clause that says why `simulated` is not exact, or "" if it is."""
        if self.reading.never_ended:
            return "a simulated trial ended before the event that it times"
        return self.reading.reason if self.bound else ""

    def __getitem__(self, name: str) -> Any:
        """Return the field called `name`, or else the entry of `about` with that name."""
        return getattr(self, name) if name in self.__struct_fields__ else self.about[name]

    def as_json(self, columns: Sequence[str] = ()) -> dict[str, Any]:
        """Return this study result as `--json` prints it, with the given columns or all fields."""
        wanted = [name for name in columns if name in FIRST or name in self.about]
        place = ["place"] if self.place else []
        fields = {name: self[name] for name in wanted or (*FIRST, *place, *self.about)}
        fields |= {name: self[name] for name in OPTIONAL_FIELDS if self[name]}
        return fields | {"reading": self.bound} if self.bound else fields

    def with_left_out(self, text: str) -> str:
        """Append a note such as "(2 of 8 trials had no value)" to `text`, if trials were left out."""
        return f"{text} ({self.left_out})" if self.left_out else text


def describe_missing_values(measured: int, missing: int) -> str:
    """Return a note such as "2 of 8 trials had no value", or "" if no trial is `missing`."""
    return MetricSummary(None, None, None, measured, 0, missing).note("")


def answer_from_summary(
    measure: str,
    found: Summary,
    place: str = "",
    published: Any = None,
    within: bool | None = None,
    *,
    expected_from: str = "",
    metric_title: str = "",
    **about: Any,
) -> Answer:
    """Build an answer from the mean and confidence interval of several trials."""
    return Answer(
        measure=measure,
        simulated=found.mean,
        low=found.low,
        high=found.high,
        published=published,
        within=within,
        place=place,
        about={**about, "trials": about.get("trials", found.trials)},
        left_out=describe_missing_values(found.trials, found.nulls),
        title=metric_title,
        expected_from="" if published is None else expected_from,
    )


def with_readings(answer: Answer, values: Sequence[Any], scale: float = 1) -> Answer:
    """Return a copy of `answer` that stores each trial's reading, so that bounds show as bounds.

    `values` has one entry for each trial, which is multiplied by `scale` to convert its unit. If no
    entry is a `Reading`, the answer is returned unchanged. If the mean is only a bound, its
    confidence interval is removed.
    """
    if not any(isinstance(value, Reading) for value in values):
        return answer
    readings = tuple(scale_reading(as_reading(value), scale) for value in values)
    answer = msgspec.structs.replace(answer, readings=readings)
    if any(reading.never_ended for reading in readings):  # The reading's words count those trials.
        missing = sum(reading.rank is None for reading in readings)
        left_out = describe_missing_values(len(readings) - missing, missing)
        answer = msgspec.structs.replace(answer, left_out=left_out)
    return msgspec.structs.replace(answer, low=None, high=None) if answer.bound else answer


def with_verdict(answer: Answer, accepted: tuple[float, float]) -> Answer:
    """Return the answer with `within` set, which says whether its mean is in the accepted range.

    If the mean is only a bound, it can prove a difference but never an agreement. `within` is then
    False if the bound excludes the whole range, and otherwise None.
    """
    if not answer.bound:
        mean = answer.simulated
        within = mean is not None and intervals_overlap(mean, mean, *accepted)
        return msgspec.structs.replace(answer, within=within)
    reading = answer.reading
    least = (answer.simulated or 0) if reading.never_ended else reading.low
    if intervals_overlap(least, reading.high, *accepted):
        return msgspec.structs.replace(answer, within=None, undecided_because=answer.doubt)
    return msgspec.structs.replace(answer, within=False)


def answer_from(
    measure: str,
    values: Sequence[Any],
    place: str = "",
    published: Any = None,
    accepted: tuple[float, float] | None = None,
    scale: float = 1,
    *,
    expected_from: str = "",
    metric_title: str = "",
    **about: Any,
) -> Answer:
    """Build a study's result for one metric (an `Answer`) from one value per trial.

    A value of None means that the trial measured nothing. Such trials are not part of the mean, and
    the answer's field `left_out` counts them. The built-in studies pass readings instead of numbers,
    with which every output shows a bound as a bound.

    Args:
        measure: The name of the metric.
        values: The metric's value in each trial.
        place: The configuration and fault under which the metric was measured.
        published: The expected value, if there is one.
        accepted: The range in which the scaled mean counts as agreeing with the expected value.
        scale: A factor that converts the values to another unit.
        expected_from: The origin of the expected value, such as "publication" or "formula".
        metric_title: The metric's name in words, with its unit.
        **about: Further fields, which `capray experiment --json` prints.

    Returns:
        An `Answer` with the scaled mean and its 95% confidence interval, which is clipped at 0.

    >>> answer_from("lost", [3, 4, 5], published=4, accepted=(3.5, 4.5), cut="10s").within
    True
    """
    summary = summarize([number_of(value) for value in values])
    mean, low, high = (None if x is None else x * scale for x in summary[:3])
    summary = clamp_summary_interval(summary._replace(mean=mean, low=low, high=high))
    answer = answer_from_summary(
        measure,
        summary,
        place,
        published,
        expected_from=expected_from,
        metric_title=metric_title,
        **about,
    )
    answer = with_readings(answer, values, scale)
    return answer if accepted is None else with_verdict(answer, accepted)


def group_by[T, Key: Hashable](rows: Iterable[T], key: Callable[[T], Key]) -> dict[Key, list[T]]:
    """Group rows by `key`, and keep the groups in the order of their first rows."""
    groups: dict[Key, list[T]] = {}
    for row in rows:
        groups.setdefault(key(row), []).append(row)
    return groups


def intervals_overlap(low: float, high: float, least: float, most: float) -> bool:
    """Return whether the interval `low` to `high` overlaps the range `least` to `most`."""
    return low <= most and high >= least


def clamp_summary_interval(found: Summary, most: float = float("inf")) -> Summary:
    """Clip a summary's confidence interval to the metric's possible range, from 0 to `most`."""
    low, high = (None if x is None else max(0.0, min(x, most)) for x in (found.low, found.high))
    return found._replace(low=low, high=high)


def describe_agreement(within: Iterable[Answer | bool | None]) -> str:
    """Return sentences that say how many expected values the simulation matches.

    The values are counted separately by origin, such as a publication or a formula. Each entry of
    `within` is an answer, or only its verdict. Entries that were not compared are not counted.
    """
    answers = [
        entry if isinstance(entry, Answer) else Answer(measure="", simulated=None, within=entry)
        for entry in within
    ]
    compared = [
        answer for answer in answers if answer.within is not None or answer.undecided_because
    ]
    sentences = []
    for origin, group in group_by(compared, lambda answer: answer.expected_from).items():
        verdicts = [answer.within for answer in group]
        values = ORIGINS[origin].counted.format(values="value" if len(group) == 1 else "values")
        differs = f", and differs from {verdicts.count(False)}" if False in verdicts else ""
        sentences.append(
            f"The simulation matches {verdicts.count(True)} of {len(group)} {values}{differs}."
        )
        sentences += [
            f"The comparison is undecided for {len(undecided)}, because {reason}."
            for reason, undecided in group_by(
                group, lambda answer: answer.undecided_because
            ).items()
            if reason
        ]
    return " ".join(sentences) or "There are no expected values for this configuration."


# ---- Formatting ----------------------------------------------------------------------------------
def format_answer_value(value: Any) -> str:
    """Format a value for display. A float gets four significant digits, or all its whole digits."""
    if isinstance(value, float):
        return f"{value:.0f}" if abs(value) >= 1000 else f"{value:.4g}"
    return "not observed" if value is None else str(value)


def format_answer_interval(answer: Answer) -> str:
    """Format an answer's interval as `LOW to HIGH`, or return an empty string if it has none."""
    if answer.low is None and answer.high is None:
        return ""
    return f"{format_answer_value(answer.low)} to {format_answer_value(answer.high)}"


def word_answer(
    answer: Answer, show: Callable[[Any], str] = format_answer_value, wording: Wording = IN_ANSWER
) -> str:
    """Format an answer's simulated value as text, such as "6.9" or, for a bound, "at least 6.9".

    The function `show` formats the number, and `wording` supplies the phrases for bounds.
    """
    if not answer.bound:
        return show(answer.simulated)
    if isinstance(answer.simulated, str):  # The readings are those from which the word follows.
        return f"{answer.simulated} ({answer.doubt})"
    return word(answer.reading, show, wording)


def format_simulated(answer: Answer) -> str:
    """Format an answer's simulated value, as in "6.9" or "6.9 (2 of 8 trials had no value)"."""
    return answer.with_left_out(word_answer(answer))


def format_comparison(answer: Answer) -> str:
    """Say how an answer compares with its expected value, as in "matches published: 6.7".

    An answer with only an accepted range gives a text such as "within the accepted range". The text
    is empty if there is nothing to compare with.
    """
    if answer.published is None:
        return {
            True: "within the accepted range",
            False: "DIFFERS from the accepted range",
            None: "",
        }[answer.within]
    undecided = "undecided against " if answer.undecided_because else ""
    verdict = {True: "matches ", False: "DIFFERS from ", None: undecided}[answer.within]
    return (
        f"{verdict}{ORIGINS[answer.expected_from].label}: {format_answer_value(answer.published)}"
    )


def tabulate_answers(
    answers: Iterable[Answer],
    headings: Mapping[str, str],
    name_row: Callable[[Answer], str] = lambda answer: answer.place,
    corner: str = "configuration",
    format_cell: Callable[[Answer], str] = format_simulated,
) -> TextTable:
    """Arrange a study's answers as a table of text, with one column for each metric.

    The function `name_row` gives the name of an answer's row, which by default is its
    configuration. `headings` maps the metrics to show to their column headings, and `corner` is the
    heading of the first column. The table is empty if no answer has one of these metrics.

    >>> tabulate_answers([answer_from("lost", [3, 5], "Redis")], {"lost": "lost writes"})
    [['configuration', 'lost writes'], ['Redis', '4']]
    """
    shown = [answer for answer in answers if answer.measure in headings]
    metrics = [metric for metric in headings if any(answer.measure == metric for answer in shown)]
    rows = []
    for name, group in group_by(shown, name_row).items():
        cells = {answer.measure: format_cell(answer) for answer in group}
        rows.append([name, *(cells.get(metric, "n/a") for metric in metrics)])
    return [[corner, *(headings[metric] for metric in metrics)], *rows] if rows else []


def _list_answers(answers: Sequence[Answer]) -> list[list[str]]:
    """Lay out the answers as a text table, and return the lines of each row, headings first."""
    is_compared = any(map(format_comparison, answers))
    table = [("configuration", "metric", "simulated [interval]", "comparison" * is_compared)]
    for answer in answers:
        value = f"{word_answer(answer)} [{format_answer_interval(answer)}]"
        simulated = answer.with_left_out(value.removesuffix(" []"))
        table.append(
            (answer.place, answer.title or answer.measure, simulated, format_comparison(answer))
        )
    rows = wrap_table(table)
    if all(len(lines) == 1 for lines in rows):
        return rows
    rows = wrap_table([("", *cells) for _, *cells in table])
    place = ""
    for answer, lines in zip(answers, rows[1:]):
        if answer.place != place:
            place = answer.place
            lines[:0] = wrap(place, SCREEN_COLUMNS)
    return rows


def _print_rows(rows: Sequence[Sequence[str]]) -> None:
    print(*(line for lines in rows for line in lines), sep="\n", end="\n\n")


def print_answers(
    answers: Sequence[Answer],
    columns: Sequence[str],
    as_json: bool,
    show_all: bool = False,
    table: TextTable = (),
) -> None:
    """Print a study's answers as one line of JSON each, or as at most one screen of text.

    The screen shows `table` if the study has one. Otherwise it lists the answers, and if they do
    not all fit, it begins with those that differ from their expected values. `show_all` prints the
    whole table and every answer.
    """
    if as_json:
        for answer in answers:
            print(json.dumps(answer.as_json(columns)))
        return
    rows = _list_answers(answers)
    if show_all or (not table and count_rows_on_screen(rows) == len(rows)):
        if table:
            _print_rows(wrap_table(table))
        if answers:
            _print_rows(rows)
        return
    ordered = sorted(
        answers, key=lambda answer: (answer.within is not False, not answer.undecided_because)
    )
    rows = wrap_table(table) if table else _list_answers(ordered)
    shown = max(count_rows_on_screen(rows), 1)
    _print_rows(rows[:shown])
    notes = [f"The table shows {shown - 1} of {len(rows) - 1} rows."] if shown < len(rows) else []
    if answers:
        differing = sum(answer.within is False for answer in answers)
        note = f", including {differing} outside the expected range" if differing else ""
        notes.append(f"--all lists all {len(answers)} results{note}.")
    elif notes:
        notes.append("--all shows the others.")
    if notes:
        print(fill(" ".join(notes), SCREEN_COLUMNS, break_on_hyphens=False))


def as_csv(answers: Sequence[Answer]) -> str:
    """Return a study's results as CSV, with one row for each result."""
    columns = (
        *FIRST,
        *(name for name in OPTIONAL_FIELDS if any(answer[name] for answer in answers)),
    )
    rows = [(answer.place, *(answer[name] for name in columns)) for answer in answers]
    if any(answer.bound for answer in answers):
        columns = (*columns, "reading")
        rows = [(*row, answer.reading.kind.value) for row, answer in zip(rows, answers)]
    return format_csv([("where", *columns), *rows])


def answers_table(answers: Sequence[Answer]) -> str:
    """Render a study's results as an HTML table, each beside its expected value."""
    heads = (
        *("configuration", "metric", "simulated", "95% confidence interval"),
        *("comparison", "trials"),
    )
    has_sources = any(answer.about.get("source") for answer in answers)
    rows = [
        (
            answer.place,
            answer.title or answer.measure.replace("_", " "),
            format_simulated(answer),
            format_answer_interval(answer),
            format_comparison(answer),
            str(answer.about.get("trials", answer.about.get("samples", ""))),
            *([answer.about.get("source") or ""] if has_sources else []),
        )
        for answer in answers
    ]
    return render_html_table([*heads, "source"][: len(heads) + has_sources], rows)


def render_html_table(heads: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """Render headings and rows of plain text as an HTML table, and escape the text."""
    return DisplayTable(list(rows), [heads]).html()


# A value with the lower and upper ends of its interval.
Mark = tuple[float | None, float | None, float | None]


def error_bars(marks: Iterable[Mark], scale: float = 1, **look: Any) -> dict[str, Any]:
    """Return plotly's options for error bars, given a (value, low, high) tuple for each data point.

    The bars' lengths are divided by `scale`, and `look` holds further plotly options. A point
    without a confidence interval gets no bar.
    """
    up, down = [], []
    for middle, low, high in marks:
        up.append(0.0 if middle is None or high is None else (high - middle) / scale)
        down.append(0.0 if middle is None or low is None else (middle - low) / scale)
    plain = {"type": "data", "symmetric": False, "thickness": 1.2, "width": 3}
    return {**plain, "array": up, "arrayminus": down, **look}
