"""A study's answers: one for each thing that it measured, beside what was published.

Decides: when an answer agrees, how it is printed, stands in a table, and gets its error bars.
May not know: any study.
"""

from __future__ import annotations

import html
import json
from collections.abc import Callable, Hashable, Iterable, Sequence
from typing import Any, TypeVar

import msgspec

from capray.sweep.stats import Summary, summarize
from capray.text_files import format_csv

T = TypeVar("T")
Key = TypeVar("Key", bound=Hashable)
FIRST = ("measure", "published", "simulated", "low", "high", "within")
MANY = 100  # of more answers only those not as published are printed


class Answer(msgspec.Struct, frozen=True, kw_only=True):
    """What came out of one measure at one place.

    `low` to `high` is its 95 % interval. `within`: whether it agrees with what was published, or lies
    where it is accepted; null where neither is known. `place` says where it was measured, `about`
    what else is known of it.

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

    def __getitem__(self, name: str) -> Any:
        """A field, or what else is known, by its name."""
        return getattr(self, name) if name in self.__struct_fields__ else self.about[name]

    def as_json(self, columns: Sequence[str] = ()) -> dict[str, Any]:
        """The answer as `--json` prints it: these of its columns, or all."""
        wanted = [name for name in columns if name in FIRST or name in self.about]
        place = ["place"] if self.place else []
        return {name: self[name] for name in wanted or (*FIRST, *place, *self.about)}


def answer_from_summary(
    measure: str,
    found: Summary,
    place: str = "",
    published: Any = None,
    within: bool | None = None,
    **about: Any,
) -> Answer:
    """What came out over several trials, as an answer."""
    return Answer(
        measure=measure,
        simulated=found.mean,
        low=found.low,
        high=found.high,
        published=published,
        within=within,
        place=place,
        about={**about, "trials": about.get("trials", found.trials)},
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
    """The mean of one value a trial (null: not measured), with its 95 % interval cut off at 0.

    It agrees with what was published where it lies in the range that is `accepted`. `scale`: what a
    value is multiplied by, for another unit.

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
    """Rows that belong together, in the order in which the first of each comes."""
    groups: dict[Key, list[T]] = {}
    for row in rows:
        groups.setdefault(key(row), []).append(row)
    return groups


def intervals_overlap(low: float, high: float, least: float, most: float) -> bool:
    """Whether an interval has a value in common with the range that is accepted."""
    return low <= most and high >= least


def clamp_summary_interval(found: Summary, most: float = float("inf")) -> Summary:
    """A summary whose interval stays where the measure can be: from 0, to `most`."""
    low, high = (None if x is None else max(0.0, min(x, most)) for x in (found.low, found.high))
    return found._replace(low=low, high=high)


def describe_agreement(within: Iterable[bool | None]) -> str:
    """How many of the published values are met; those that nobody published are None."""
    known = [one for one in within if one is not None]
    if not known:
        return "There are no published values for this configuration."
    return (
        f"The simulation matches {sum(known)} of {len(known)} published values within their "
        "tolerance."
    )


# ---- for people ----------------------------------------------------------------------------------
def format_answer_value(value: Any) -> str:
    """A value as a person reads it: four digits, or its words."""
    if isinstance(value, float):
        return f"{value:.4g}"
    return "not observed" if value is None else str(value)


def format_answer_interval(answer: Answer) -> str:
    """`low to high`; empty where there is no interval."""
    if answer.low is None and answer.high is None:
        return ""
    return f"{format_answer_value(answer.low)} to {format_answer_value(answer.high)}"


def print_answers(answers: Sequence[Answer], columns: Sequence[str], as_json: bool) -> None:
    """Print the answers: an object a line, or a line of words. Of many, people are told those that
    are not as published."""
    if as_json:
        for answer in answers:
            print(json.dumps(answer.as_json(columns)))
        return
    told = [answer for answer in answers if len(answers) <= MANY or answer.within is False]
    wide = max((len(answer.place) for answer in told), default=0)
    for answer in told:
        simulated = f"{format_answer_value(answer.simulated)} [{format_answer_interval(answer)}]".removesuffix(
            " []"
        )
        line = f"{answer.place:{wide}}  {answer.measure:20} {simulated}"
        if answer.published is not None:
            verdict = {
                True: "matches published",
                False: "DIFFERS from published",
                None: "published",
            }
            line += f"  {verdict[answer.within]}: {format_answer_value(answer.published)}"
        print(line)
    if len(told) < len(answers):
        agreement = describe_agreement(answer.within for answer in answers)
        print(f"The study has {len(answers)} results. {agreement}")


def as_csv(answers: Sequence[Answer]) -> str:
    """The answers as CSV, a line each."""
    rows = [(answer.place, *(answer[name] for name in FIRST)) for answer in answers]
    return format_csv([("where", *FIRST), *rows])


def answers_table(answers: Sequence[Answer]) -> str:
    """All answers as a table of a page."""
    heads = (
        *("configuration", "metric", "simulated", "95% confidence interval"),
        *("published", "agrees", "trials"),
    )
    several = any(answer.about.get("source") for answer in answers)
    rows = [
        (
            answer.place,
            answer.measure.replace("_", " "),
            format_answer_value(answer.simulated),
            format_answer_interval(answer),
            "" if answer.published is None else format_answer_value(answer.published),
            {True: "yes", False: "NO", None: ""}[answer.within],
            str(answer.about.get("trials", answer.about.get("samples", ""))),
            *([answer.about.get("source") or ""] if several else []),
        )
        for answer in answers
    ]
    return render_html_table([*heads, "source"][: len(heads) + several], rows)


def render_html_table(heads: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """Plain texts as a table of a page."""
    head = "".join(f"<th>{html.escape(text)}</th>" for text in heads)
    body = "".join(
        "<tr>" + "".join(f"<td>{html.escape(text)}</td>" for text in row) + "</tr>" for row in rows
    )
    return f"<div class=scroll><table><thead><tr>{head}</tr></thead><tbody>{body}</tbody></table></div>"


Mark = tuple[float | None, float | None, float | None]  # the middle, low, high


def error_bars(marks: Iterable[Mark], scale: float = 1, **look: Any) -> dict[str, Any]:
    """Plotly's error bars; a mark without an interval has none."""
    up, down = [], []
    for middle, low, high in marks:
        up.append(0.0 if middle is None or high is None else (high - middle) / scale)
        down.append(0.0 if middle is None or low is None else (middle - low) / scale)
    plain = {"type": "data", "symmetric": False, "thickness": 1.2, "width": 3}
    return {**plain, "array": up, "arrayminus": down, **look}
