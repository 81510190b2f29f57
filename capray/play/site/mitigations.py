"""What helps against an incident: what its file says was tried, and what runs of that have shown.

Decides: the form of `[helps]` in an incident's file, the form of the runs that are kept beside it,
and the words for their numbers.
May not know: how they are run (capray.commands.maintenance.run_mitigations), how they are laid out.
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from capray.errors import InputError, duration_us
from capray.policies.common.render_config_files import render_config_files
from capray.scenario.stories.story import apply_variant
from capray.theme import format_duration, percent

AS_IT_WAS = "As it happened"
SEEDS = 3  # of each outage
WRITES_A_SECOND = 30  # as three machines get in `capray run`
WAITED_US = 120_000_000  # for a new leader
METHOD = (
    f"The first column is the story itself. Cuts and deaths are the mean of {SEEDS} runs with "
    f"{WRITES_A_SECOND} writes and as many reads a second. Out of date is a share of the reads "
    "that were answered, no answer one of all requests."
)
FEW = 0.005  # of requests: a smaller share is not told
WRONG = "stale"  # the kind of a cell that says that something was lost or out of date


class MitigationSpec(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """`[helps]` of an incident's file; docs/incidents.md says what each field means."""

    says: str
    about: str
    watch: str
    tried: list[dict[str, Any]]
    outages: tuple[str, ...] = ("60s",)


class Mitigation(NamedTuple):
    """One way to tell an incident. `raw`: the story's plain data; `lines`: what is to be set for
    it, by the file in which that stands."""

    name: str
    raw: dict[str, Any]
    watch: str
    best: bool
    lines: dict[str, list[str]]


class PartitionImpact(msgspec.Struct, frozen=True):
    """What a cut did under load: writes lost, and shares of the reads out of date and of the
    requests not answered while it lasted; `conflicts`: some writes were taken unknown to each
    other."""

    lost: float
    stale: float
    unanswered: float
    conflicts: bool


class MitigationResult(msgspec.Struct, frozen=True, omit_defaults=True):
    """What came of one thing tried. `came`: of what is watched; `wrong`: what spoke against one
    truth, if anything. `leads`: the store has a leader; `again_us`: after its death the first write
    is answered so late, null for never; `answered`: without leaders, the share that the others
    answer once a machine has died."""

    name: str
    came: str
    wrong: str
    outages: list[PartitionImpact]
    leads: bool
    again_us: int | None = None
    answered: float | None = None


class MitigationCell(NamedTuple):
    """A cell of the table: the worst of what happened, the rest in small, and its kind."""

    said: str
    small: str = ""
    kind: str = ""


class MitigationTable(NamedTuple):
    """All that is told of what helps. `alike`: in a sentence each, the columns that were left out,
    since all that was tried fared the same in them; `method`: how the numbers were made."""

    says: str
    tried: list[Mitigation]
    heads: list[str]
    rows: list[list[MitigationCell]]
    alike: list[str]
    method: str

    @property
    def best(self) -> Mitigation | None:
        """What the sentence proposes."""
        return next((one for one in self.tried if one.best), None)


def parse_mitigation_spec(raw: Mapping[str, Any]) -> MitigationSpec | None:
    """What a story's plain data says that helps; null where it does not. Raises InputError."""
    try:
        return msgspec.convert(raw.get("helps"), MitigationSpec | None)
    except msgspec.ValidationError as error:
        raise InputError(f"helps: {error}") from None


def list_mitigations(raw: dict[str, Any], helps: MitigationSpec) -> list[Mitigation]:
    """The incident as it happened, then each thing tried. Raises InputError."""
    others = [_tried(raw, helps, dict(one)) for one in helps.tried]
    moved = {name for one in others for name in changed_settings(raw, one.raw)}
    had = {name: value for name, value in settings_of(raw).items() if name in moved}
    return [
        Mitigation(AS_IT_WAS, raw, helps.watch, False, render_config_files(raw["policy"], had)),
        *others,
    ]


def _tried(raw: dict[str, Any], helps: MitigationSpec, changes: dict[str, Any]) -> Mitigation:
    name, variant = changes.pop("name", ""), changes.pop("variant", "")
    if not name:
        raise InputError("helps.tried: each needs a `name`")
    watch, best = changes.pop("watch", helps.watch), changes.pop("best", False)
    lines = changes.pop("lines", {})
    begun = apply_variant(raw, variant) if variant else raw
    told = apply_variant({**begun, "variants": {name: changes}}, name)
    lines = lines or render_config_files(told["policy"], changed_settings(raw, told))
    return Mitigation(name, told, watch, best, lines)


def settings_of(raw: Mapping[str, Any]) -> dict[str, Any]:
    """A story's settings, with those of its clients."""
    own = [group.get("settings", {}) for group in raw.get("clients", ())]
    return {name: value for one in (raw.get("settings", {}), *own) for name, value in one.items()}


def changed_settings(raw: Mapping[str, Any], other: Mapping[str, Any]) -> dict[str, Any]:
    """The settings that the second story has otherwise than the first."""
    had = settings_of(raw)
    return {name: value for name, value in settings_of(other).items() if had.get(name) != value}


def mitigation_results_path(incident: Path) -> Path:
    """Where the runs of an incident's file are kept."""
    return incident.with_suffix(".helps.json")


def build_mitigation_table(incident: Path, raw: dict[str, Any]) -> MitigationTable | None:
    """What helps against the incident of this file; null where it has no runs of what it names."""
    helps, kept = parse_mitigation_spec(raw), mitigation_results_path(incident)
    if helps is None or not kept.exists():
        return None
    tried, runs = (
        list_mitigations(raw, helps),
        msgspec.json.decode(kept.read_bytes(), type=list[MitigationResult]),
    )
    if [one.name for one in tried] != [run.name for run in runs]:
        return None
    who = "the leader" if runs[0].leads else "one machine"
    columns = {helps.about: [_came(run, runs[0]) for run in runs]}
    for i, length in enumerate(helps.outages):
        head = f"{who} is cut off for {format_duration(duration_us(length, 'outages'))}"
        columns[head] = [_outage(run.outages[i]) for run in runs]
    if helps.outages:
        columns[f"{who} dies"] = [_death(run) for run in runs]
    same = [head for head, cells in list(columns.items())[1:] if len(set(cells)) == 1]
    alike = [_sentence(head, columns.pop(head)[0]) for head in same]
    rows = [list(row) for row in zip(*columns.values())]
    return MitigationTable(
        helps.says, tried, list(columns), rows, alike, METHOD * bool(helps.outages)
    )


def _came(run: MitigationResult, was: MitigationResult) -> MitigationCell:
    is_said = run.came.endswith(("lost", "out of date")) or run.came in run.wrong
    said = "ok, and kept" if (run.came, was.came) == ("ok", "ok, and lost") else run.came
    return MitigationCell(said, "" if is_said else run.wrong, WRONG * bool(run.wrong))


def _outage(outage: PartitionImpact) -> MitigationCell:
    """The loss comes first, then what was out of date, then who got no answer."""
    lost = max(1, round(outage.lost)) if outage.lost else 0
    said = [f"{lost:,} write{'s' * (lost > 1)} lost"] * bool(lost)
    said += [f"{percent(outage.stale)} out of date"] * (outage.stale > 0)
    kind = WRONG * bool(said)
    said = said or ["conflicting writes" if outage.conflicts else "nothing lost"]
    said += [f"{percent(outage.unanswered)} no answer"] * (outage.unanswered > FEW)
    return MitigationCell(said[0], ", ".join(said[1:]), kind)


def _death(run: MitigationResult) -> MitigationCell:
    if not run.leads:
        return MitigationCell(f"the others answer {percent(run.answered)}")
    if run.again_us is None:
        return MitigationCell("no writes", f"even after {format_duration(WAITED_US)}")
    return MitigationCell(f"{format_duration(run.again_us)} pause", "in writes")


def _sentence(head: str, cell: MitigationCell) -> str:
    small = f"{',' * ('%' in cell.small)} {cell.small}" if cell.small else ""
    return f"With each of them, if {head}: {cell.said}{small}."
