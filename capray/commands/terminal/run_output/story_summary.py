"""The terminal output of `capray run` for a story or a built-in incident.

An unchanged incident ends with its mitigations, unless a variant was chosen or the trial ran on
real servers. If options have changed the incident, its expectations no longer apply. The trial is
then compared with the original incident, and the exit code is 1 only if an expectation fails and a
consistency violation remains.
"""

from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

import msgspec

from capray.addons.play.site.incidents import file_of, incidents
from capray.addons.play.site.mitigations import (
    SEEDS,
    WRITES_A_SECOND,
    MitigationResult,
    MitigationTable,
    PartitionImpact,
    build_mitigation_table,
    changed_settings,
    mitigation_results_path,
    parse_mitigation_spec,
)
from capray.commands.support.trials.narrate_story import narrate_story, simulate_in_process
from capray.commands.terminal.run_output.story_outcome_text import REJECTED, TIMED_OUT, UNKNOWN
from capray.commands.terminal.run_output.watched_outcome import describe_in_standard_terms
from capray.commands.terminal.wrap_and_progress import columns
from capray.common.display_table import DisplayTable
from capray.common.plain_data import Raw
from capray.common.theme import format_duration, join_names, percent
from capray.errors import TrialsFailed, duration_us
from capray.explaining.trial.story_formatting import NarratedStory, StoryLine, print_story
from capray.measures.consistency.list_anomalous_operations import LOST
from capray.measures.measure import measure
from capray.measures.story_expectations import MeasuredRecord
from capray.scenario.stories.story import apply_variant, story_from_dict, variants_of
from capray.scenario.toml_format import read_toml

# The verb phrase for each kind of failed request.
FAILURE_VERBS = {
    REJECTED: "is rejected",
    TIMED_OUT: "times out",
    UNKNOWN: "gets no successful response",
}
MOST_NAMED = 3  # The most newly failing requests that are named.


class Incident(NamedTuple):
    """A built-in incident as it is run.

    `was` is the story or variant as its file defines it, and `now` is the same with the options
    applied. `changes` lists the differences as NAME=VALUE.
    """

    file: Path
    was: Raw
    now: Raw
    changes: list[str]


def incident_of(raw: Raw, given: Path) -> Incident | None:
    """Match a story's data and file name to a built-in incident, or return None for a user's
    story.
    """
    if given.stem not in incidents():
        return None
    file = file_of(given.stem)
    if given.exists() and given.resolve() != file.resolve():
        return None
    whole = read_toml(file)
    stories = [whole] if "variants" in raw or "variants" not in whole else []
    stories = stories or [apply_variant(whole, name) for name in variants_of(whole)]
    same = [
        story for story in stories if all(story.get(f) == raw.get(f) for f in ("steps", "expect"))
    ]
    matches = [Incident(file, story, raw, _changes(story, raw)) for story in same]
    return min(matches, key=lambda story: len(story.changes), default=None)


def _changes(was: Raw, now: Raw) -> list[str]:
    """List the fields and settings that options have changed, such as `down_after=10s`."""
    fields = {name: now[name] for name in ("policy", "nodes", "link", "disk") if name in now}
    changed: Raw = {name: value for name, value in fields.items() if value != was.get(name)}
    had = {name: str(value).lower() for name, value in was.get("settings", {}).items()}
    for name, value in changed_settings(was, now).items():
        if str(value).lower() != had.get(name):
            changed[name] = value
    return [f"{name}={value}" for name, value in changed.items()]


def print_story_summary(
    title: str,
    narration: NarratedStory,
    heading: str,
    seen: MeasuredRecord,
    incident: Incident | None,
) -> None:
    """Print a story's timeline and verdict, and an incident's mitigations or changed outcome.

    The mitigations are left out for a variant of the incident and for a trial on real servers.
    """
    is_changed = incident is not None and bool(incident.changes)
    print_story(
        title, _without_expectations(narration) if is_changed else narration, heading, columns()
    )
    print(narration.summary)
    if incident is None:
        return
    if is_changed:
        print("", *_compare_with_original(incident, narration, seen), sep="\n")
        return
    if seen.record.real is not None:
        return  # The table of mitigations is simulated, and would be mistaken for real results.
    is_variant = "variants" not in incident.was and read_toml(incident.file).get("variants")
    if not is_variant and (table := build_mitigation_table(incident.file, incident.was)):
        print(*_describe_mitigations(incident, table, columns()), sep="\n")


def raise_if_unexpected(
    narration: NarratedStory, incident: Incident | None, title: str = ""
) -> None:
    """Raise TrialsFailed if an expectation of a story failed, without repeating a printed `title`.

    An incident that options have changed fails only if it also has a consistency violation.
    """
    if not narration.failed():
        return
    if incident is None or not incident.changes:
        raise TrialsFailed(narration.complaint(title))
    if narration.wrong:
        raise TrialsFailed(f"with {join_names(incident.changes)}: {narration.violation}")


def _without_expectations(narrated: NarratedStory) -> NarratedStory:
    lines = [
        msgspec.structs.replace(line, judged=None)
        for line in narrated.lines
        if line.kind != "instant"
    ]
    return msgspec.structs.replace(narrated, lines=lines, expect=[])


# ---- comparison with the original ----------------------------------------------------------------
def _compare_with_original(
    incident: Incident, narrated: NarratedStory, seen: MeasuredRecord
) -> Iterator[str]:
    story = story_from_dict(incident.was)
    record = simulate_in_process(story.scenario(), incident.now.get("seed", story.seed))
    then = MeasuredRecord(record, measure(record), story.node_names())
    was, helps = narrate_story(story, record, then.measurement), parse_mitigation_spec(incident.was)
    changes = f"With {join_names(incident.changes)}"
    pairs = list(zip(_requests(was), _requests(narrated)))
    gained = [now for old, now in pairs if old.failure and not now.failure]
    price = [now for old, now in pairs if now.failure and not old.failure]
    if was.wrong or narrated.wrong:
        lost_writes = then.measurement.get("lost_writes") or any(
            line.wrong == LOST for line in was.lines
        )
        cured = "no write was lost" if lost_writes else "there was no violation"
        now, old = narrated.violation or cured, was.violation or "there was no violation"
        yield f"{changes}, {now}. In the original incident, {old}."
    elif helps is not None and _is_watched(helps.watch, was):
        now, old = (
            describe_in_standard_terms(helps.watch, narrated, seen),
            describe_in_standard_terms(helps.watch, was, then),
        )
        yield f"{changes}, {helps.about}: {now}. In the original incident: {old}."
    else:
        counts = f"{len(gained)} failed requests now succeed, and {len(price)} others now fail"
        yield f"{changes}, {counts}."
    if price:
        failures = [
            f"{_name_request(line)} {FAILURE_VERBS[line.failure]}" for line in price[:MOST_NAMED]
        ]
        if len(price) > MOST_NAMED:
            failures.append(f"{len(price) - MOST_NAMED} more requests fail")
        opening = "In return," if was.wrong and not narrated.wrong else "Now"
        yield f"{opening} {join_names(failures)}."


def _requests(narrated: NarratedStory) -> list[StoryLine]:
    return [line for line in narrated.lines if line.kind == "request"]


def _is_watched(watch: str, narrated: NarratedStory) -> bool:
    """Return whether the story has a request at the time that `watch` names, such as "5s".

    If `watch` is not a time, return True.
    """
    return not watch[0].isdecimal() or any(
        line.at_us == duration_us(watch, "watch") for line in _requests(narrated)
    )


def _name_request(line: StoryLine) -> str:
    """Name a request by its kind and time, as in "the write at 12 s"."""
    kind = next((word for word in ("write", "read") if word in line.said.split(" =")[0]), "request")
    return f"the {kind} at {format_duration(line.at_us)}"


# ---- mitigations ---------------------------------------------------------------------------------
def _describe_mitigations(incident: Incident, table: MitigationTable, width: int) -> Iterator[str]:
    """Yield the recommended mitigation, its configuration lines and a table of all mitigations."""
    yield f"\nMitigation: {table.summary}"
    yield from _indented(table.best.lines if table.best else {})
    yield ""
    stored = mitigation_results_path(incident.file).read_bytes()
    results = msgspec.json.decode(stored, type=list[MitigationResult])
    outcomes = [result.outcome for result in results]
    if results[0].anomaly == LOST:
        outcomes = ["ok, kept" if outcome == "ok" else outcome for outcome in outcomes]
    spec = parse_mitigation_spec(incident.was)
    under_load = _columns_under_load(spec.outages if spec else (), results)
    differing = {head: cells for head, cells in under_load.items() if len(set(cells)) > 1}
    names = ["As in the incident", *(tried.name for tried in table.tried[1:])]
    yield from _format_table(names, {table.heads[0]: outcomes, **differing}, width)
    for head, cells in under_load.items():
        if head not in differing:
            yield f"If {head}, the result is the same for all of them: {cells[0]}."
    if under_load:
        load = f"{WRITES_A_SECOND} writes/s and {WRITES_A_SECOND} reads/s"
        yield f"The results for isolations and crashes are means of {SEEDS} trials with {load}."


def _columns_under_load(
    outages: Sequence[str], results: Sequence[MitigationResult]
) -> dict[str, list[str]]:
    """Return the table columns for isolating and for crashing the leader, by heading."""
    target = "the leader" if results[0].leads else "one node"
    cells = {}
    for index, length in enumerate(outages):
        head = f"{target} is isolated for {format_duration(duration_us(length, 'outages'))}"
        cells[head] = [_partition_cell(result.outages[index]) for result in results]
    if outages:
        cells[f"{target} crashes"] = [_crash_cell(result) for result in results]
    return cells


def _partition_cell(impact: PartitionImpact) -> str:
    if impact.lost:
        lost = max(1, round(impact.lost))
        return "1 write lost" if lost == 1 else f"{lost:,} writes lost"
    if impact.stale:
        return f"{percent(impact.stale)} stale reads"
    return "conflicting writes" if impact.conflicts else "no writes lost"


def _crash_cell(result: MitigationResult) -> str:
    if not result.leads:
        return f"others {percent(result.answered)} available"
    if result.again_us is None:
        return "no failover"
    return f"{format_duration(result.again_us)} outage"


def _format_table(
    names: Sequence[str], cells_by_head: Mapping[str, Sequence[str]], width: int
) -> Iterator[str]:
    """Yield a row for each name. In a narrow terminal, names or cells get lines of their own."""
    rows = list(zip(*cells_by_head.values()))
    heads = list(zip(*map(_two_lines, cells_by_head)))
    widths = DisplayTable(rows, heads).column_widths()
    room = width - 2 - sum(widths) - 2 * len(widths)
    if room < 0:
        yield from _indented(
            {name: [*map(": ".join, zip(cells_by_head, row))] for name, row in zip(names, rows)}
        )
        return
    names_fit = max(map(len, names)) <= room
    body = [(name if names_fit else "", *row) for name, row in zip(names, rows)]
    lines = DisplayTable(body, [("", *head) for head in heads], gaps=(2,)).text_lines()
    yield from lines[: len(heads)]
    for name, line in zip(names, lines[len(heads) :]):
        if not names_fit:
            yield f"  {name}"
        yield line


def _indented(lines: Mapping[str, Sequence[str]]) -> Iterator[str]:
    for heading, own in lines.items():
        yield f"  {heading}:"
        yield from (f"    {line}" for line in own)


def _two_lines(head: str) -> tuple[str, str]:
    """Split a column heading into two lines at the space nearest to its middle."""
    blanks = [i for i, letter in enumerate(head) if letter == " "]
    middle = min(blanks, key=lambda i: abs(i - len(head) // 2), default=0)
    return head[:middle], head[middle:].strip()
