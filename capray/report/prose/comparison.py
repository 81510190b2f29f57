"""Describe the differences between two results for `capray compare` and its page.

The description covers one point of the grid. Its summary names only statistically significant
differences, first the improvements and then the regressions. `capray.sweep.compare` finds them.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from capray.errors import duration_us, show_us
from capray.measures.measure import DEFINITIONS
from capray.plain_data import Row
from capray.policies.profiles import registered_profile
from capray.report.plot_series import DEFAULT_DEADLINE_US
from capray.report.summary_by_database import (
    PartitionSummary,
    default_size_and_duration,
    summarize_partition,
)
from capray.sweep.compare import (
    Line,
    Place,
    describe_left_out_trials,
    is_inconclusive_from_left_out_trials,
)
from capray.sweep.grid import variant_display_names
from capray.sweep.stats import describe_censoring
from capray.theme import format_duration, join_names, percent

Both = tuple[Sequence[Row], Sequence[Row]]  # the rows of the first result, and of the second
MINUS, DASH = "\u2212", "\u2013"
# The metrics that are compared by default, with their names in the table of changes.
TOLD: Mapping[str, str] = {
    "stale_share_ordered_during": "stale reads",
    "lost_writes_during": "lost writes",
    "lost_writes": "lost writes over the whole trial",
    "availability_during_minority": "availability, minority",
    "availability_during_majority": "availability, majority",
    "availability_during": "availability during the partition",
    "availability": "availability over the whole trial",
    "recovery_first_write_us": "time to first write after healing",
    "convergence_us": "time to converge",
    "latency_p99_us": "p99 latency",
}
MOST_NAMED = 3
_SIDES = ("availability_during_minority", "availability_during_majority")


class Change(NamedTuple):
    """One row in the table of changed metrics. `between` is the change's 95% confidence interval.

    `between` is empty if there was only one trial.
    """

    name: str
    first: str
    second: str
    change: str
    between: str


class NarratedComparison(NamedTuple):
    """The description of a comparison at one grid point.

    `names` names the two results, and `said` is the summary sentence. `cut` holds both results for
    the dot figure, or is None if there is no figure. `same` counts the unchanged metrics, and `ran`
    says what was compared. `notes` has a sentence for each metric whose means leave out trials, and
    for differences between the specifications.
    """

    names: tuple[str, str]
    said: str
    cut: PartitionSummary | None
    changes: list[Change]
    same: int
    ran: str
    notes: tuple[str, ...] = ()


def narrate_comparison(
    rows: Both,
    manifests: tuple[Mapping[str, Any], Mapping[str, Any]],
    folders: tuple[str, str],
    table: Sequence[Line],
    spec_differences: Sequence[str] = (),
) -> NarratedComparison:
    """Describe how two results differ. `table` is the output of `compare_rows` for them."""
    names = name_compared_results(manifests, folders)
    specs = [describe_changed_specs(spec_differences)] if spec_differences else []
    if not any(map(_is_visible_change, table)):
        same = _describe_no_difference(rows, names, table)
        return same._replace(notes=(*specs, *_left_out_notes(table, names)))
    place = _choose_point(table, default_size_and_duration(manifests[0], rows[0]))
    point_lines = [line for line in table if _place_of(line) == place]
    cut = _summarize_both(rows, place, names)
    significant = [line for line in point_lines if _is_visible_change(line)]
    subject = ""
    if len({line["label"] for line in table}) > 1:
        display_names = variant_display_names({"kind": "", **manifests[0]}, place[1])
        subject = display_names.get(place[0], place[0])
    shown = [line for line in significant if not _is_part(line, significant)]
    summary, changes = _sentence(shown, names, subject), list(map(_change, shown))
    return NarratedComparison(
        names,
        summary,
        cut,
        changes,
        len(point_lines) - len(significant),
        _describe_scope(rows, place, table, point_lines),
        (*specs, *_left_out_notes(point_lines, names)),
    )


def describe_changed_specs(differences: Sequence[str]) -> str:
    """Return a sentence that names the first few differences between two specifications."""
    more = len(differences) - MOST_NAMED
    rest = [_count(more, "more parameter")] if more > 0 else []
    return f"The specifications differ in {join_names([*differences[:MOST_NAMED], *rest])}."


def _left_out_notes(lines: Sequence[Line], names: tuple[str, str]) -> list[str]:
    """Return a sentence for each metric whose means leave out trials, summed over `lines`."""
    counts: dict[str, Counter[str]] = {}
    for line in lines:
        totals = {
            key: line[key] for key in line if key.endswith(("_total", "_censored", "_omitted"))
        }
        counts.setdefault(line["measure"], Counter()).update(totals)
    notes = {
        name: describe_left_out_trials({**n, "measure": name}, names) for name, n in counts.items()
    }
    return [
        f"The means of {_SUBJECTS.get(measure) or _name(measure)} leave out trials ({note})."
        for measure, note in notes.items()
        if note
    ]


def _is_visible_change(line: Line) -> bool:
    """Return whether a difference is significant and still visible after rounding for display.

    A metric that is undecided because trials lack a value is always shown.
    """
    if is_inconclusive_from_left_out_trials(line) or _censoring_decides(line):
        return True
    first, second = (_value(line[which], line["measure"]) for which in ("first", "second"))
    return bool(line["told_apart"]) and first != second


def _censoring_decides(line: Line) -> bool:
    """Return whether the results differ in the fraction of trials whose event never happened."""
    first, second = (
        line.get(f"{side}_censored", 0) / line.get(f"{side}_total", 1)
        for side in ("first", "second")
    )
    return bool(first != second)


def _describe_no_difference(
    rows: Both, names: tuple[str, str], table: Sequence[Line]
) -> NarratedComparison:
    """Describe two results that have no visible significant difference at any grid point."""
    small = sum(line["told_apart"] is True for line in table)
    summary = f"There is no significant difference between {names[0]} and {names[1]}."
    if small:
        summary = f"The differences between {names[0]} and {names[1]} are too small to matter."
    places = {_place_of(line) for line in table}
    ran = _describe_scope(rows, next(iter(places)), table, table)
    if len(places) > 1:
        runs = max(map(_trials_of, table))
        ran = f"This compares {len(places)} points, using up to {_count(runs, 'trial')} per result."
    return NarratedComparison(names, summary, None, [], len(table), ran)


# ---- choosing the grid point and the names -------------------------------------------------------
def _place_of(line: Line) -> Place:
    return line["label"], line["nodes"], line["duration"]


def _choose_point(table: Sequence[Line], opened: tuple[int, str]) -> Place:
    """Choose the grid point to describe among those with changes.

    The report's default size and duration (`opened`) are preferred, and then the most changes.
    """
    apart = Counter(_place_of(line) for line in table if _is_visible_change(line))
    places = dict.fromkeys(map(_place_of, table))
    return max(places, key=lambda place: (bool(apart[place]), place[1:] == opened, apart[place]))


def name_compared_results(
    manifests: tuple[Mapping[str, Any], Mapping[str, Any]], folders: tuple[str, str]
) -> tuple[str, str]:
    """Name two results by their databases, by the setting that differs, or else by their
    folders.
    """
    specs = [manifest.get("spec") or {} for manifest in manifests]
    own: list[Sequence[Any]] = [spec.get("variants") or [spec.get("scenario")] for spec in specs]
    if all(len(variants) == 1 and variants[0] for variants in own):
        first, second = (
            registered_profile(variants[0].get("policy", "")).title for variants in own
        )
        if first and second and first != second and "{" not in first + second:
            return first, second
        ours, theirs = ({**variants[0].get("settings", {})} for variants in own)
        apart = [name for name in {**ours, **theirs} if ours.get(name) != theirs.get(name)]
        values = [
            {str(settings.get(name, "default")) for name in apart} for settings in (ours, theirs)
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


def _summarize_both(rows: Both, place: Place, names: tuple[str, str]) -> PartitionSummary | None:
    """Summarize one grid point of both results as two rows of a dot figure.

    Return None if a result lacks that point or the columns that the figure needs.
    """
    stores = []
    for own, name in zip(rows, names):
        at = [row for row in own if (row["nodes"], row["duration"]) == place[1:]]
        there = [row for row in at if row["label"] == place[0]] or at
        if not there or not {"shape", "duration_us", "availability_during"} <= there[0].keys():
            return None
        cut = summarize_partition(there, place[1], place[2], DEFAULT_DEADLINE_US)
        stores.append(cut.stores[0]._replace(name=name, label=name))
    return cut._replace(stores=tuple(stores))


def _describe_scope(rows: Both, place: Place, table: Sequence[Line], here: Sequence[Line]) -> str:
    """Describe the point that is shown, and say whether other points changed too."""
    label, nodes, duration = place
    policies = {
        next((row.get("policy") for row in own if row["label"] == label), None) for own in rows
    } - {None}
    subject = ""  # Two different databases are already named by the summary.
    if len({line["label"] for line in table}) == 1 and len(policies) < 2:
        subject = f"{registered_profile(str(next(iter(policies), ''))).title or label} on "
    has_length = duration[:1].isdigit() and duration != "0s"
    length = format_duration(duration_us(duration)) if has_length else ""
    partition = f" with a partition of {length}" if length else ""
    trials = _count(max(map(_trials_of, here), default=0), "trial")
    text = f"This compares {subject}{_count(nodes, 'node')}{partition}, using {trials} per result."
    others = {_place_of(line) for line in table} - {place}
    changed = {_place_of(line) for line in table if _is_visible_change(line)} - {place}
    if changed:
        total = _count(len(others), "other point")
        return f"{text} The results also differ at {len(changed)} of {total}."
    if others:
        return f"{text} The results do not differ at the {_count(len(others), 'other point')}."
    return text


def _trials_of(line: Line) -> int:
    """Return the number of trials behind a compared value, including those without a value."""
    totals = line.get("first_total"), line.get("second_total")
    return int(min(filter(None, totals)) if describe_left_out_trials(line) else line["trials"])


def _count(number: int, noun: str) -> str:
    return f"{number} {noun}" if number == 1 else f"{number} {noun}s"


# ---- the sentence --------------------------------------------------------------------------------
def _sentence(apart: Sequence[Line], names: tuple[str, str], subject: str) -> str:
    """Summarize up to four significant changes in a sentence, with the improvements before the
    regressions. `subject` is the configuration's name, or "" to leave the name out.
    """
    changed = {line["measure"]: line for line in apart}
    sides = [changed[name] for name in _SIDES if name in changed]
    if sides:  # Only the side that changed most is named.
        most = max(sides, key=lambda line: abs(line["difference"] or 0))
        named = [name for name in changed if not name.startswith("availability")]
        changed = {name: changed[name] for name in (*named, most["measure"])}
    known = [name for name in changed if name in _SUBJECTS]
    first = [
        name for name in known if not name.endswith("_us") or _censoring_decides(changed[name])
    ]
    named = first or known or list(changed)
    better, worse, others = (
        [_describe_change(changed[name]) for name in named[:4] if changed[name]["worse"] is kind]
        for kind in (False, True, None)
    )
    parts = [" and ".join(some) for some in (better, worse) if some] or [" and ".join(others)]
    opening = f"For {subject}, with" if subject else "With"
    return f"{opening} {names[1]} instead of {names[0]}, {', but '.join(parts)}."


_SUBJECTS = {  # the metrics that the summary prefers, as subjects of a sentence
    "stale_share_ordered_during": "stale reads",
    "lost_writes_during": "lost writes",
    "lost_writes": "lost writes over the whole trial",
    "availability_during_minority": "availability on the minority side",
    "availability_during_majority": "availability on the majority side",
    "availability_during": "availability during the partition",
    "availability": "availability over the whole trial",
    "recovery_first_write_us": "the time to the first write after healing",
    "convergence_us": "the time to converge",
    "latency_p99_us": "p99 latency",
}


def _describe_change(line: Line) -> str:
    """Return for example `stale reads fell from 40% to 0%`."""
    measure = line["measure"]
    subject = _SUBJECTS.get(measure) or _name(measure)
    if _censoring_decides(line) or is_inconclusive_from_left_out_trials(line):
        kind = "censored" if _censoring_decides(line) else "omitted"
        what = describe_censoring(measure) if kind == "censored" else f"had no value for {subject}"
        before, now = (
            f"{line[f'{s}_{kind}']} of {line[f'{s}_total']}" for s in ("first", "second")
        )
        return f"{now} trials {what} instead of {before}"
    verb = "rose" if line["second"] > line["first"] else "fell"
    first, second = (_value(line[which], measure) for which in ("first", "second"))
    return f"{subject} {verb} from {first} to {second}"


# ---- the table -----------------------------------------------------------------------------------
def _is_part(line: Line, apart: Sequence[Line]) -> bool:
    """Return whether `line` is a total that a change of a side or a phase makes redundant."""
    changed = {other["measure"]: other["difference"] for other in apart}
    if line["measure"] == "lost_writes":
        return bool(changed.get("lost_writes_during") == line["difference"])
    sided = not changed.keys().isdisjoint(_SIDES)
    return sided and line["measure"] in ("availability", "availability_during")


def _change(line: Line) -> Change:
    measure = line["measure"]
    change = "" if line["difference"] is None else _value(line["difference"], measure, signed=True)
    low, high = (
        None if line[end] is None else _value(line[end], measure, True) for end in ("low", "high")
    )
    first, second = (
        "never" if line[side] is None else _value(line[side], measure)
        for side in ("first", "second")
    )
    if _censoring_decides(line) or is_inconclusive_from_left_out_trials(
        line
    ):  # The means cover different trials.
        verdict = (
            {True: "worse", False: "better"}[line["worse"]] if line["told_apart"] else "undecided"
        )
        return Change(_name(measure), first, second, verdict, "")
    return Change(_name(measure), first, second, change, f"{low} to {high}" if low else "")


def _name(measure: str) -> str:
    if measure in TOLD:
        return TOLD[measure]
    lines = (
        label
        for definition in DEFINITIONS
        for label, name in definition.lines.items()
        if name == measure
    )
    return next(lines, measure)


def _value(value: float | None, measure: str, signed: bool = False) -> str:
    """Format a metric's value with its unit. A `signed` fraction is in percentage points."""
    if value is None:
        return DASH
    sign = ("+" if value > 0 else MINUS if value < 0 else "") if signed else ""
    size = abs(value) if signed else value
    if measure.endswith("_us"):
        return sign + format_duration(size)
    if "share" in measure or measure.startswith(
        ("availability", "p_fresh", "p_within", "linearizable")
    ):
        return sign + (f"{100 * size:.0f} pp" if signed else percent(size))
    return f"{sign}{size:.3g}"
