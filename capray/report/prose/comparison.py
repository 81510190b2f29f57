"""What changed between two results, in words: a sentence, what became of ten writes and ten reads
of each, and the changes with their ranges.

Decides: which point is told of, what the two are called, which changes the sentence names.
May not know: how differences are found (capray.sweep.compare), how this is printed or drawn.

The sentence names only what its interval tells apart: first what got better, then what got worse.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from typing import Any, NamedTuple

from capray.errors import duration_us, show_us
from capray.measures.measure import DEFINITIONS
from capray.report.plot_series import DEFAULT_DEADLINE_US, Row
from capray.report.summary_by_database import (
    PartitionSummary,
    default_size_and_duration,
    summarize_partition,
)
from capray.sweep.compare import Line, Place
from capray.theme import LOOK, format_duration, percent

Both = tuple[Sequence[Row], Sequence[Row]]  # the rows of the first result, and of the second
NOBODY = 0.02  # a side of which so few were answered counts as not answered
MINUS, DASH = "\u2212", "\u2013"
# What is compared for people, in their words; what the sentence may name comes first. Sides are
# filled in: `{few}` and `{many}` machines.
TOLD: Mapping[str, str] = {
    "stale_share_ordered_during": "reads out of date",
    "lost_writes_during": "writes lost",
    "availability_during_minority": "answered, {few}",
    "availability_during_majority": "answered, {many}",
    "availability_during": "answered during the cut",
    "availability": "answered",
    "recovery_first_write_us": "first write after the cut",
    "convergence_us": "copies alike after the cut",
    "latency_p99_us": "slowest 1% of answers",
}
_SIDES = ("availability_during_minority", "availability_during_majority")


class Change(NamedTuple):
    """A line of the table. `between`: the range that holds the change with 95 % certainty; "" for a
    single trial."""

    name: str
    first: str
    second: str
    change: str
    between: str


class NarratedComparison(NamedTuple):
    """`names`: of the first result and the second; `cut`: both as stores of one figure, None where
    their rows do not tell of requests; `same`: how many measures did not change there; `ran`: what
    was run."""

    names: tuple[str, str]
    said: str
    cut: PartitionSummary | None
    changes: list[Change]
    same: int
    ran: str


def narrate_comparison(
    rows: Both,
    manifests: tuple[Mapping[str, Any], Mapping[str, Any]],
    folders: tuple[str, str],
    table: Sequence[Line],
) -> NarratedComparison:
    """Two results in words. `table`: what `compare_rows` found of them."""
    names = name_compared_results(manifests, folders)
    if not any(map(_is_seen, table)):
        return _nothing(rows, names, table)
    place = _place(table, default_size_and_duration(manifests[0], rows[0]))
    here = [line for line in table if _place_of(line) == place]
    cut = _both(rows, place, names)
    sides = cut.stores[0].sides if cut is not None else ()
    few, many = (sides[0].machines, sides[-1].machines) if len(sides) > 1 else (0, 0)
    apart = [line for line in here if _is_seen(line)]
    said = _sentence(apart, names, few)
    labels = {line["label"] for line in table}
    said = f"{place[0]}: {said}" if len(labels) > 1 else said
    changes = [_change(line, few, many) for line in apart if not _is_part(line, apart)]
    return NarratedComparison(
        names, said, cut, changes, len(here) - len(apart), _ran(rows, place, table, here)
    )


def _is_seen(line: Line) -> bool:
    """Whether a line differs, in what people read of it too: 0.4 s is not less than 0.4 s."""
    first, second = (_value(line[which], line["measure"]) for which in ("first", "second"))
    return bool(line["told_apart"]) and first != second


def _nothing(rows: Both, names: tuple[str, str], table: Sequence[Line]) -> NarratedComparison:
    """Two results that are alike wherever both were measured."""
    small = sum(line["told_apart"] is True for line in table)
    said = f"{names[0]} and {names[1]}: no difference that these runs can show."
    if small:
        said = f"{names[0]} and {names[1]}: what differs is too small to matter."
    places = {_place_of(line) for line in table}
    ran = _ran(rows, next(iter(places)), table, table)
    if len(places) > 1:
        runs = max(line["trials"] for line in table)
        ran = f"{len(places)} points, {runs} run{'s' * (runs > 1)} of each."
    return NarratedComparison(names, said, None, [], len(table), ran)


# ---- which point, and what it is called ----------------------------------------------------------
def _place_of(line: Line) -> Place:
    return line["label"], line["nodes"], line["duration"]


def _place(table: Sequence[Line], opened: tuple[int, str]) -> Place:
    """The point that the main page opens with, if anything changed there; else where most did."""
    apart = Counter(_place_of(line) for line in table if _is_seen(line))
    places = dict.fromkeys(map(_place_of, table))
    return max(places, key=lambda place: (bool(apart[place]), place[1:] == opened, apart[place]))


def name_compared_results(
    manifests: tuple[Mapping[str, Any], Mapping[str, Any]], folders: tuple[str, str]
) -> tuple[str, str]:
    """What the two are called: by their databases, by the setting in which they differ, else by
    their folders."""
    specs = [manifest.get("spec") or {} for manifest in manifests]
    own: list[Sequence[Any]] = [spec.get("variants") or [spec.get("scenario")] for spec in specs]
    if all(len(variants) == 1 and variants[0] for variants in own):
        first, second = (LOOK.names.get(it[0].get("policy", ""), "") for it in own)
        if first and second and first != second and "{" not in first + second:
            return first, second
        one, other = ({**variants[0].get("settings", {})} for variants in own)
        apart = [name for name in {**one, **other} if one.get(name) != other.get(name)]
        values = [
            {str(settings.get(name, "default")) for name in apart} for settings in (one, other)
        ]
        if all(len(some) == 1 for some in values):
            first, second = (some.pop() for some in values)
            plain = first.isalpha() and second.isalpha() or len(apart) > 1
            setting = "" if plain else f"{apart[0].removesuffix('_us').replace('_', ' ')} "
            return setting + _time(apart[0], first), setting + _time(apart[0], second)
    first, second = folders
    return first, second if second != first else f"{second} (second)"


def _time(name: str, value: str) -> str:
    return show_us(int(value)) if name.endswith("_us") and value.isdecimal() else value


def _both(rows: Both, place: Place, names: tuple[str, str]) -> PartitionSummary | None:
    """That point of both results as two stores of one cut, the first one first."""
    stores = []
    for own, name in zip(rows, names):
        at = [row for row in own if (row["nodes"], row["duration"]) == place[1:]]
        there = [row for row in at if row["label"] == place[0]] or at
        if not there or not {"shape", "duration_us", "availability_during"} <= there[0].keys():
            return None
        cut = summarize_partition(there, place[1], place[2], DEFAULT_DEADLINE_US)
        stores.append(cut.stores[0]._replace(name=name, label=name))
    return cut._replace(stores=tuple(stores))


def _ran(rows: Both, place: Place, table: Sequence[Line], here: Sequence[Line]) -> str:
    """What was run: `cassandra, 5 machines, cut for 20s, 8 runs of each`; and where else things
    changed."""
    label, nodes, duration = place
    policies = {
        next((row.get("policy") for row in own if row["label"] == label), None) for own in rows
    } - {None}
    if len({line["label"] for line in table}) == 1:  # of two databases neither is named
        label = LOOK.names.get(str(next(iter(policies), "")), label) * (len(policies) < 2)
    length = format_duration(duration_us(duration)) if duration[:1].isdigit() else ""
    cut = f", cut for {length}" if duration[:1].isdigit() and duration != "0s" else ""
    runs = max((line["trials"] for line in here), default=0)
    others = {_place_of(line) for line in table} - {place}
    also = {_place_of(line) for line in table if _is_seen(line)} - {place}
    more = f" Something changed at {len(also)} of {len(others)} other points, too." if also else ""
    if others and not also:
        more = f" Nothing changed at the {len(others)} other points."
    ran = f"{label}, " * bool(label)
    ran += f"{nodes} machine{'s' * (nodes > 1)}{cut}, {runs} run{'s' * (runs > 1)} of each."
    return ran + more


# ---- the sentence --------------------------------------------------------------------------------
def _sentence(apart: Sequence[Line], names: tuple[str, str], few: int) -> str:
    """What got better, but what got worse."""
    one, other = names
    changed = {line["measure"]: line for line in apart}
    sides = [changed[name] for name in _SIDES if name in changed]
    if sides:  # of the sides the one that changed most
        most = max(sides, key=lambda line: abs(line["difference"]))
        named = [name for name in changed if not name.startswith("availability")]
        changed = {name: changed[name] for name in (*named, most["measure"])}
    shares = [name for name in changed if name in _SAID and not name.endswith("_us")]
    named = shares or [name for name in changed if name in _SAID]
    told = [(changed[name]["worse"], _said(changed[name], few)) for name in named]
    told = told or [(line["worse"], _plainly(line)) for line in changed.values()]
    better, worse, others = (
        [said for is_worse, said in told[:4] if is_worse is kind] for kind in (False, True, None)
    )
    parts = [" and ".join(some) for some in (better, worse) if some] or [" and ".join(others)]
    return f"{other} instead of {one}: {', but '.join(parts)}."


def _said(line: Line, few: int) -> str:
    return _SAID[line["measure"]](line["first"], line["second"], few)


def _stale(was: float, now: float, few: int) -> str:
    if not now:
        return "no read was out of date any more"
    return f"{percent(now)} instead of {percent(was)} of reads were out of date"


def _lost(was: float, now: float, few: int) -> str:
    return (
        "no write was lost any more"
        if not now
        else f"{now:.0f} instead of {was:.0f} writes were lost"
    )


def _answered(where: str) -> Callable[[float, float, int], str]:
    def say(was: float, now: float, few: int) -> str:
        place = where.format(few=_machines(few))
        if now <= NOBODY:
            return f"nobody{place} got an answer"
        if now == 1:
            return f"everybody{place} got an answer"
        return f"{percent(now)} instead of {percent(was)} of requests{place} got an answer"

    return say


def _later(what: str) -> Callable[[float, float, int], str]:
    return lambda was, now, few: (
        f"{what} after {format_duration(now)} instead of {format_duration(was)}"
    )


_SAID: Mapping[str, Callable[[float, float, int], str]] = {
    "stale_share_ordered_during": _stale,
    "lost_writes_during": _lost,
    "availability_during_minority": _answered(" on the side with {few}"),
    "availability_during_majority": _answered(" on the larger side"),
    "availability_during": _answered(""),
    "availability": _answered(""),
    "recovery_first_write_us": _later("the first write came"),
    "convergence_us": _later("all copies were alike"),
    "latency_p99_us": _later("the slowest 1% of answers came"),
}


def _plainly(line: Line) -> str:
    name = _name(line["measure"], 0, 0)
    return (
        f"{name} {_value(line['second'], line['measure'])} instead of "
        f"{_value(line['first'], line['measure'])}"
    )


# ---- the table -----------------------------------------------------------------------------------
def _is_part(line: Line, apart: Sequence[Line]) -> bool:
    """Whether the sides of the cut say it better."""
    sided = any(one["measure"] in _SIDES for one in apart)
    return sided and line["measure"] in ("availability", "availability_during")


def _change(line: Line, few: int, many: int) -> Change:
    measure = line["measure"]
    change = "" if line["difference"] is None else _value(line["difference"], measure, signed=True)
    low, high = (
        None if line[end] is None else _value(line[end], measure, True) for end in ("low", "high")
    )
    first, second = (_value(line[which], measure) for which in ("first", "second"))
    return Change(
        _name(measure, few, many), first, second, change, f"{low} to {high}" if low else ""
    )


def _machines(count: int) -> str:
    return f"{count} machine{'s' * (count != 1)}"


def _name(measure: str, few: int, many: int) -> str:
    if measure in TOLD:
        return TOLD[measure].format(few=_machines(few), many=_machines(many))
    lines = (said for one in DEFINITIONS for said, name in one.lines.items() if name == measure)
    return next(lines, measure)


def _value(value: float | None, measure: str, signed: bool = False) -> str:
    """A number as people write it: shares in percent (`signed`: in points), times with a unit."""
    if value is None:
        return DASH
    sign = ("+" if value > 0 else MINUS if value < 0 else "") if signed else ""
    size = abs(value) if signed else value
    if measure.endswith("_us"):
        return sign + format_duration(size)
    if "share" in measure or measure.startswith(
        ("availability", "p_fresh", "p_within", "linearizable")
    ):
        return sign + (f"{100 * size:.0f}" if signed else percent(size))
    return f"{sign}{size:.3g}"
