"""The `Answer` type, which pairs a study's simulated value with a published value.

Studies build answers from their trials with `answer_from`. This module also formats answers for the
terminal, as CSV, as an HTML table and as error bars.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Hashable, Iterable, Sequence
from typing import Any, TypeVar

import msgspec

from capray.display_table import DisplayTable
from capray.sweep.stats import MetricSummary, Summary, summarize
from capray.text_files import format_csv

T = TypeVar("T")
Key = TypeVar("Key", bound=Hashable)
FIRST = ("measure", "published", "simulated", "low", "high", "within")
UNKNOWN_CAUSE = "The cause is not known."
MANY = 100  # With more answers than this, the terminal lists only the disagreements.


class Answer(msgspec.Struct, frozen=True, kw_only=True):
    """The result of a study for one metric and one configuration.

    Attributes:
        measure: The name of the metric.
        simulated: The simulated value, usually a mean over trials.
        low: The lower end of the 95% confidence interval. In the ladder study, it is the weakest
            level of a single trial.
        high: The upper end of the 95% confidence interval. In the ladder study, it is the strongest
            level of a single trial.
        published: The published or measured value to compare with, if there is one.
        within: Whether the simulated value agrees with the published value or lies in the accepted
            range. The field is None if there is nothing to compare with, or if the comparison is
            undecided.
        place: The configuration and fault under which the metric was measured.
        about: Further fields, which `capray experiment --json` prints and `answer[name]` returns.
        left_out: A phrase that says how many trials had no value and are therefore not part of
            `simulated`, such as "2 of 8 trials had no value". It is empty if every trial counts.
        title: The metric's name in words. The terminal and the report show it in place of `measure`.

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

    def __getitem__(self, name: str) -> Any:
        """Return the field called `name`, or else the entry of `about` with that name."""
        return getattr(self, name) if name in self.__struct_fields__ else self.about[name]

    def as_json(self, columns: Sequence[str] = ()) -> dict[str, Any]:
        """Return this study result as `--json` prints it, with the given columns or all fields."""
        wanted = [name for name in columns if name in FIRST or name in self.about]
        place = ["place"] if self.place else []
        fields = {name: self[name] for name in wanted or (*FIRST, *place, *self.about)}
        return {**fields, "left_out": self.left_out} if self.left_out else fields

    def with_left_out(self, text: str) -> str:
        """Return a formatted value of this answer, followed by the trials that it leaves out."""
        return f"{text} ({self.left_out})" if self.left_out else text


def describe_missing_values(measured: int, missing: int) -> str:
    """Return the text for `Answer.left_out`, given the numbers of trials with and without a value."""
    return MetricSummary(None, None, None, measured, 0, missing).note("")


def answer_from_summary(
    measure: str,
    found: Summary,
    place: str = "",
    published: Any = None,
    within: bool | None = None,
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
    )


def answer_from(
    measure: str,
    values: Sequence[Any],
    place: str = "",
    published: Any = None,
    accepted: tuple[float, float] | None = None,
    scale: float = 1,
    **about: Any,
) -> Answer:
    """Build a study's result for one metric (an `Answer`) from one value per trial.

    A value of None means that the trial measured nothing. Such trials are not part of the mean, and
    the answer's field `left_out` counts them.

    The returned `Answer` holds the mean of the values and its 95% confidence interval, which is
    clipped at 0. The simulation counts as agreeing with the published value if the mean lies in the
    range given by the argument `accepted`. The mean and its interval are first multiplied by the
    argument `scale`, which converts them to another unit.

    >>> answer_from("lost", [3, 4, 5], published=4, accepted=(3.5, 4.5), cut="10s").within
    True
    """
    summary = summarize(values)
    mean, low, high = (None if x is None else x * scale for x in summary[:3])
    summary = clamp_summary_interval(summary._replace(mean=mean, low=low, high=high))
    within = None
    if accepted is not None:
        within = mean is not None and intervals_overlap(mean, mean, *accepted)
    return answer_from_summary(measure, summary, place, published, within, **about)


def group_by(rows: Iterable[T], key: Callable[[T], Key]) -> dict[Key, list[T]]:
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


def describe_agreement(within: Iterable[bool | None]) -> str:
    """Return a sentence that says how many published values the simulation reproduces.

    An entry of None has no published value and is not counted.
    """
    compared = [agrees for agrees in within if agrees is not None]
    if not compared:
        return "There are no published values for this configuration."
    return (
        f"The simulation matches {sum(compared)} of {len(compared)} published values within their "
        "tolerance."
    )


# ---- Formatting ----------------------------------------------------------------------------------
def format_answer_value(value: Any) -> str:
    """Format a value for display. A float gets four significant digits."""
    if isinstance(value, float):
        return f"{value:.4g}"
    return "not observed" if value is None else str(value)


def format_answer_interval(answer: Answer) -> str:
    """Format an answer's interval as `LOW to HIGH`, or return an empty string if it has none."""
    if answer.low is None and answer.high is None:
        return ""
    return f"{format_answer_value(answer.low)} to {format_answer_value(answer.high)}"


def print_answers(answers: Sequence[Answer], columns: Sequence[str], as_json: bool) -> None:
    """Print one line per answer, as JSON or as text.

    If there are more than MANY answers, the text lists only the answers that disagree with a
    published value, followed by a summary.
    """
    if as_json:
        for answer in answers:
            print(json.dumps(answer.as_json(columns)))
        return
    printed = [answer for answer in answers if len(answers) <= MANY or answer.within is False]
    place_width = max((len(answer.place) for answer in printed), default=0)
    metric_width = max((20, *(len(answer.title) for answer in printed)))
    for answer in printed:
        simulated = f"{format_answer_value(answer.simulated)} [{format_answer_interval(answer)}]".removesuffix(
            " []"
        )
        metric = f"{answer.title or answer.measure:{metric_width}}"
        line = f"{answer.place:{place_width}}  {metric} {answer.with_left_out(simulated)}"
        if answer.published is not None:
            verdict = {
                True: "matches published",
                False: "DIFFERS from published",
                None: "published",
            }
            line += f"  {verdict[answer.within]}: {format_answer_value(answer.published)}"
        print(line)
    if len(printed) < len(answers):
        agreement = describe_agreement(answer.within for answer in answers)
        print(f"The study has {len(answers)} results. {agreement}")


def as_csv(answers: Sequence[Answer]) -> str:
    """Return a study's results as CSV, with one row for each result."""
    columns = (*FIRST, "left_out") if any(answer.left_out for answer in answers) else FIRST
    rows = [(answer.place, *(answer[name] for name in columns)) for answer in answers]
    return format_csv([("where", *columns), *rows])


def answers_table(answers: Sequence[Answer]) -> str:
    """Render a study's results as an HTML table, each beside its published value."""
    heads = (
        *("configuration", "metric", "simulated", "95% confidence interval"),
        *("published", "agrees", "trials"),
    )
    has_sources = any(answer.about.get("source") for answer in answers)
    rows = [
        (
            answer.place,
            answer.title or answer.measure.replace("_", " "),
            answer.with_left_out(format_answer_value(answer.simulated)),
            format_answer_interval(answer),
            "" if answer.published is None else format_answer_value(answer.published),
            {True: "yes", False: "NO", None: ""}[answer.within],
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
    """Return plotly's error bar options for the marks. A mark without an interval gets no bar."""
    up, down = [], []
    for middle, low, high in marks:
        up.append(0.0 if middle is None or high is None else (high - middle) / scale)
        down.append(0.0 if middle is None or low is None else (middle - low) / scale)
    plain = {"type": "data", "symmetric": False, "thickness": 1.2, "width": 3}
    return {**plain, "array": up, "arrayminus": down, **look}
