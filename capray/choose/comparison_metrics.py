"""On which counts settings are compared, each a column of a trial's measurement.

Decides: which counts there are, what difference is none, and what a setting is said to gain or to
give up by them.
May not know: how settings are run, which of them are best.

While one cut parts the cluster, both sides are counted apart. Any other fear is judged by the whole
trial, for its harm often comes after it: a leader that stood still loses writes when it goes on.
What a request takes is that of the time before anything broke.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any, NamedTuple

from capray.theme import format_duration, percent

Row = Mapping[str, Any]
SAME = 0.03  # of all requests: a smaller difference is none
NONE, ALL = 0.02, 0.95  # a side of which so few, or so many, were answered
AT_ONCE_US = 100


class Criterion(NamedTuple):
    """`head`: its two lines above a column, none for what has none; `column`: where its value
    stands; `better`: 1 where more is better, -1 where less is. Differences up to `slack`, or up to
    the `part` of the larger value, are none. `gains`: what a good setting does, without a
    superlative, for another may be better by less than the slack; `gives_up`: what
    another one lacks, from its value and its other columns."""

    head: tuple[str, str]
    column: str
    better: int
    slack: float
    part: float
    show: Callable[[float], str]
    gains: Callable[[float], str]
    gives_up: Callable[[float, Row], str]

    def value(self, row: Row) -> float | None:
        """Its value in a row; a verdict is 1 or 0."""
        found = row.get(self.column)
        if isinstance(found, str):
            return {"valid": 1.0, "invalid": 0.0}.get(found)
        return None if found is None else float(found)

    def apart(self, one: float | None, other: float | None) -> int:
        """1 where the first is better, -1 where the other is, 0 where no one can tell."""
        if one is None or other is None:
            return 0
        if abs(one - other) <= max(self.slack, self.part * max(abs(one), abs(other))):
            return 0
        return self.better if one > other else -self.better


def _wait(us: float) -> str:
    return format_duration(us) if us >= AT_ONCE_US else "at once"


def _number(value: float) -> str:
    return f"{value:,.0f}" if value == int(value) or value >= 10 else f"{value:.1f}"


def _writes(count: float) -> str:
    return f"{_number(count)} write{'s' * (count != 1)}"


def _missing(row: Row, side: str) -> list[str]:
    """Which of writes and reads nobody had an answer to on a side."""
    return [
        f"{kind}s"
        for kind in ("write", "read")
        if (row.get(f"availability_during_{side}_{kind}") or 0.0) <= NONE
    ]


def _cut_off(share: float, row: Row) -> str:
    missing, others = _missing(row, "minority"), _missing(row, "majority")
    if missing and missing == others:
        return f"all {' and '.join(missing)}, everywhere"
    what = " and ".join(missing) or f"{percent(1 - share)} of answers"
    return f"{what} where the network is cut off"


def _others(share: float, row: Row) -> str:
    missing = _missing(row, "majority")
    if missing and missing == _missing(row, "minority"):
        return ""
    return f"{' and '.join(missing) or f'{percent(1 - share)} of answers'} among the others"


def _old(share: float, row: Row) -> str:
    daily = row.get("stale_share_ordered_before") or 0.0
    quiet = f" (of {percent(daily)} on a quiet day)" if daily > SAME else ""
    return f"the truth of {percent(share)} of reads{quiet}"


def _answers(share: float) -> str:
    return "answers everybody" if share > 0.99 else f"answers {percent(share)}"


def _answers_there(share: float) -> str:
    whom = "all" if share > 0.99 else percent(share)
    return f"answers {whom} where the network is cut off"


def _truth(share: float) -> str:
    return f"is out of date in only {percent(share)} of reads" if share else "is never out of date"


CUT_OFF = Criterion(
    ("answered", "cut off"),
    "availability_during_minority",
    1,
    SAME,
    0,
    percent,
    _answers_there,
    _cut_off,
)
OTHERS = CUT_OFF._replace(
    head=("answered", "others"),
    column="availability_during_majority",
    gains=lambda share: f"answers {percent(share)} of the others",
    gives_up=_others,
)
ANSWERED = CUT_OFF._replace(
    head=("", "answered"),
    column="availability",
    gains=_answers,
    gives_up=lambda share, _: f"{percent(1 - share)} of answers",
)
# where clusters differ: a machine that is down answers nothing, and is more of a small cluster
AT_WORST = ANSWERED._replace(
    head=("answered", "at worst"),
    column="availability_worst_node",
    gains=lambda share: f"{_answers(share)} at each machine that is up",
    gives_up=lambda share, _: f"{percent(1 - share)} of answers at a machine that is up",
)
OLD = Criterion(("out of", "date"), "stale_share_ordered", -1, SAME, 0, percent, _truth, _old)
OLD_WHILE_CUT = OLD._replace(column="stale_share_ordered_during")
LOST = Criterion(
    ("writes", "lost"),
    "lost_writes",
    -1,
    0,
    0.1,
    _number,
    lambda count: f"loses only {_writes(count)}" if count else "loses no write",
    lambda count, _: f"{_writes(count)} told ok",
)
TRUTH = Criterion(
    ("", ""),
    "linearizable",
    1,
    0.5,  # of the runs
    0,
    str,
    lambda _: "tells one truth",
    lambda _, row: (
        ""
        if row.get("lost_writes") or row.get("stale_reads_ordered")
        else "one truth while a write is under way"
    ),
)
NO_WRITE = Criterion(
    ("no write", "for"),
    "gap_write_us",
    -1,
    500_000,
    0.1,
    format_duration,
    lambda us: f"takes writes again after {format_duration(us)}",
    lambda us, _: f"writes for {format_duration(us)}",
)
LEADERS = Criterion(
    ("new", "leaders"),
    "leader_changes",
    -1,
    1,
    0,
    _number,
    lambda count: (
        "keeps its leader"
        if not count
        else f"has only {_number(count)} new leader{'s' * (count != 1)}"
    ),
    lambda count, _: f"{_number(count)} changes of the leader",
)
WRITE = Criterion(
    ("a write", "takes"),
    "latency_p50_before_write_us",
    -1,
    1_000,
    0.1,
    _wait,
    lambda us: f"writes in {format_duration(us)}",
    lambda us, _: f"{format_duration(us)} a write",
)
READ = WRITE._replace(
    head=("a read", "takes"),
    column="latency_p50_before_read_us",
    gains=lambda us: f"reads in {format_duration(us)}",
    gives_up=lambda us, _: f"{format_duration(us)} a read",
)
COPIES = Criterion(
    ("", ""),
    "copies",
    -1,
    0,
    0,
    _number,
    lambda count: f"keeps only {_number(count)} copies",
    lambda count, _: f"room for {_number(count)} copies",
)
MACHINES = COPIES._replace(  # a column only where clusters differ
    column="machines",
    gains=lambda count: f"needs only {_number(count)}",
    gives_up=lambda count, _: f"the price of {_number(count)} machines",
)
A_YEAR = Criterion(
    ("no answer", "a year"),
    "no_answer_a_year_us",
    -1,
    1_000_000,
    0.1,
    format_duration,
    lambda us: f"turns people away for only {format_duration(us)} a year",
    lambda us, _: f"answers for {format_duration(us)} a year",
)
WEIGHED = "right_a_year"  # a column: the share that was right, by how often each trouble comes
WHILE_CUT = (
    A_YEAR,
    CUT_OFF,
    OTHERS,
    LOST,
    OLD_WHILE_CUT,
    TRUTH,
    NO_WRITE,
    LEADERS,
    WRITE,
    READ,
    COPIES,
)
WHOLE = (A_YEAR, ANSWERED, LOST, OLD, TRUTH, NO_WRITE, LEADERS, WRITE, READ, COPIES)


def select_criteria(rows: Sequence[Row]) -> tuple[Criterion, ...]:
    """The counts that say something of these trials, of several settings."""
    led = all(row.get(LEADERS.column) is not None for row in rows)
    every: Sequence[Criterion] = WHILE_CUT if all(map(is_single_partition, rows)) else WHOLE
    if MACHINES.column in rows[0]:
        every = [{ANSWERED: AT_WORST, COPIES: MACHINES}.get(one, one) for one in every]
    return tuple(
        one
        for one in every
        if (led or one not in (NO_WRITE, LEADERS))
        and any(one.value(row) is not None for row in rows)
    )


def is_single_partition(row: Row) -> bool:
    """Whether the cluster was parted once, and nothing else broke."""
    sides = row.get("availability_during_minority") is not None
    return sides and "availability_during_1" not in row


def wrong_answer_share(row: Row) -> float:
    """Of all requests those that were answered with something old, or told ok and lost: while it
    was cut, or in the whole trial."""
    if "harmful" in row:
        return float(row["harmful"] / max(1, row["operations"]))
    while_ = "_during" if is_single_partition(row) else ""
    found = [row.get(f"{kind}{while_}") or 0 for kind in ("stale_reads_ordered", "lost_writes")]
    return float(sum(found) / max(1, row[f"operations{while_}"]))


def correct_answer_share(row: Row) -> float:
    """Of all requests those that were answered, and right."""
    if WEIGHED in row:
        return float(row[WEIGHED])
    whole = AT_WORST if MACHINES.column in row else ANSWERED
    return float(
        row["availability_during" if is_single_partition(row) else whole.column] or 0
    ) - wrong_answer_share(row)
