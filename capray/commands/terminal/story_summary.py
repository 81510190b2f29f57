"""What `capray run` prints of a story; of an incident also what helps, or how the options have
changed it.

Decides: when an incident is held against itself as it happened, and not against what its file
expects; and with which status that ends.
May not know: how a story is run or judged.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from capray.commands.maintenance.run_mitigations import describe_watched_outcome, summarize_response
from capray.commands.support.narrate_story import narrate_story, simulate_in_process
from capray.commands.terminal.wrap_and_progress import columns
from capray.errors import TrialsFailed, duration_us
from capray.measures.measure import measure
from capray.measures.story_expectations import MeasuredRecord
from capray.play.site.incidents import file_of, incidents
from capray.play.site.mitigations import (
    MitigationTable,
    build_mitigation_table,
    changed_settings,
    parse_mitigation_spec,
)
from capray.report.prose.story_formatting import NarratedStory, StoryLine, print_story
from capray.scenario.stories.story import apply_variant, story_from_dict, variants_of
from capray.scenario.toml_format import read_toml
from capray.theme import format_duration, join_names

UNANSWERED = {"refused": "is refused", "no answer": "gets no answer"}
MOST_NAMED = 3  # requests that fared otherwise
Raw = dict[str, Any]


class Incident(NamedTuple):
    """An incident that a command line names: its file, its story or variant as it stands there, the
    same with all options, and what these change, in words."""

    file: Path
    was: Raw
    now: Raw
    changes: list[str]


def incident_of(raw: Raw, given: Path) -> Incident | None:
    """The incident that a story is, from its plain data with all options and the file that was
    named; null where it is somebody's own."""
    if given.stem not in incidents():
        return None
    file = file_of(given.stem)
    if given.exists() and given.resolve() != file.resolve():
        return None
    whole = read_toml(file)
    stories = [whole] if "variants" in raw or "variants" not in whole else []
    stories = stories or [apply_variant(whole, name) for name in variants_of(whole)]
    same = [one for one in stories if all(one.get(f) == raw.get(f) for f in ("steps", "expect"))]
    found = [Incident(file, one, raw, _changes(one, raw)) for one in same]
    return min(found, key=lambda one: len(one.changes), default=None)


def _changes(was: Raw, now: Raw) -> list[str]:
    """`down_after 10s`, `nodes 5`."""
    fields = {name: now[name] for name in ("policy", "nodes", "link", "disk") if name in now}
    changed: Raw = {name: value for name, value in fields.items() if value != was.get(name)}
    had = {name: str(value).lower() for name, value in was.get("settings", {}).items()}
    for name, value in changed_settings(was, now).items():
        if str(value).lower() != had.get(name):
            changed[name] = value
    return [f"{name} {value}" for name, value in changed.items()]


def print_story_summary(
    title: str, told: NarratedStory, heading: str, seen: MeasuredRecord, incident: Incident | None
) -> None:
    """Print a story, its verdict, and what there is to say of an incident."""
    is_changed = incident is not None and bool(incident.changes)
    print_story(title, _unexpecting(told) if is_changed else told, heading, columns())
    print(told.verdict)
    if incident is None:
        return
    if is_changed:
        print("", *_compared(incident, told, seen), sep="\n")
    elif "variants" in incident.was or not read_toml(incident.file).get("variants"):
        table = build_mitigation_table(incident.file, incident.was)
        print(*(_what_helps(table, columns()) if table else ()), sep="\n", end="\n" * bool(table))


def raise_if_unexpected(told: NarratedStory, incident: Incident | None) -> None:
    """Raises TrialsFailed where a story did not come as it expects; where an incident was changed,
    only if something is still wrong."""
    if not told.failed():
        return
    if incident is None or not incident.changes:
        raise TrialsFailed(told.complaint())
    if told.wrong:
        raise TrialsFailed(f"with {join_names(incident.changes)}: {told.wrong}")


def _unexpecting(told: NarratedStory) -> NarratedStory:
    lines = [
        msgspec.structs.replace(one, judged=None) for one in told.lines if one.kind != "instant"
    ]
    return msgspec.structs.replace(told, lines=lines, expect=[])


# ---- beside the incident as it was ---------------------------------------------------------------
def _compared(incident: Incident, told: NarratedStory, seen: MeasuredRecord) -> Iterator[str]:
    story = story_from_dict(incident.was)
    record = simulate_in_process(story.scenario(), incident.now.get("seed", story.seed))
    then = MeasuredRecord(record, measure(record), story.node_names())
    was, helps = narrate_story(story, record, then.measurement), parse_mitigation_spec(incident.was)
    changes = f"With {join_names(incident.changes)}"
    pairs = list(zip(_requests(was), _requests(told)))
    gained = [now for old, now in pairs if _unanswered(old) and not _unanswered(now)]
    price = [now for old, now in pairs if _unanswered(now) and not _unanswered(old)]
    if was.wrong or told.wrong:
        cured = "no write is lost" if was.wrong.endswith(" lost") else "nothing is wrong"
        now, old = told.wrong or cured, was.wrong or "nothing was wrong"
        yield f"{changes}: {now}. (As it happened: {old}.)"
    elif helps is not None and _is_watched(helps.watch, was):
        now, old = (
            describe_watched_outcome(helps.watch, told, seen),
            describe_watched_outcome(helps.watch, was, then),
        )
        yield f"{changes}, {helps.about}: {now}. (As it happened: {old}.)"
    else:
        yield f"{changes}: {len(gained)} more requests are answered, and {len(price)} fewer."
    if price:
        named = [
            f"{_called(one)} {UNANSWERED[summarize_response(one)]}" for one in price[:MOST_NAMED]
        ]
        more = [f"{len(price) - MOST_NAMED} more fail"] * (len(price) > MOST_NAMED)
        yield f"{'In return' if was.wrong and not told.wrong else 'Now'} {join_names(named + more)}."


def _requests(told: NarratedStory) -> list[StoryLine]:
    return [line for line in told.lines if line.kind == "request"]


def _unanswered(line: StoryLine) -> bool:
    return summarize_response(line) in UNANSWERED


def _is_watched(watch: str, told: NarratedStory) -> bool:
    """Whether a story has what is watched: a variant may have other steps."""
    return not watch[0].isdecimal() or any(
        line.at_us == duration_us(watch, "watch") for line in _requests(told)
    )


def _called(line: StoryLine) -> str:
    """`the write at 12 s`."""
    kind = next((word for word in ("write", "read") if word in line.said.split(" =")[0]), "request")
    return f"the {kind} at {format_duration(line.at_us)}"


# ---- what helps ----------------------------------------------------------------------------------
def _what_helps(table: MitigationTable, width: int) -> Iterator[str]:
    """The sentence, the lines to copy, and a few lines for each thing tried."""
    best = table.best
    yield f"\nWhat helps: {table.says}"
    yield from _indented(best.lines if best else {})
    yield ""
    yield from _tried(table, width)
    yield from table.alike


def _tried(table: MitigationTable, width: int) -> Iterator[str]:
    """A row for each. Where that is too wide its name has a line of its own, or even each cell."""
    rows = [[cell.said for cell in row] for row in table.rows]
    heads = [_two_lines(head) for head in table.heads]
    widths = [max(map(len, (*head, *column))) for head, column in zip(heads, zip(*rows))]
    names, room = [one.name for one in table.tried], width - 2 - sum(widths) - 2 * len(widths)
    if room < 0:
        yield from _indented(
            {name: [*map(": ".join, zip(table.heads, row))] for name, row in zip(names, rows)}
        )
        return
    first = max(map(len, names)) if max(map(len, names)) <= room else 0
    for cells in zip(*heads):
        yield _row("", first, cells, widths)
    for name, row in zip(names, rows):
        yield from [f"  {name}"] * (not first)
        yield _row(name if first else "", first, row, widths)


def _indented(lines: Mapping[str, Sequence[str]]) -> Iterator[str]:
    for heading, own in lines.items():
        yield f"  {heading}:"
        yield from (f"    {line}" for line in own)


def _two_lines(head: str) -> tuple[str, str]:
    """A column's name, broken at the blank that is nearest to its middle."""
    blanks = [i for i, letter in enumerate(head) if letter == " "]
    middle = min(blanks, key=lambda i: abs(i - len(head) // 2), default=0)
    return head[:middle], head[middle:].strip()


def _row(name: str, first: int, cells: Sequence[str], widths: Sequence[int]) -> str:
    return "  ".join(["", name.ljust(first), *map(str.ljust, cells, widths)]).rstrip()
