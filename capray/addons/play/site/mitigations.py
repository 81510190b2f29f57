"""Build the "What helps" table of an incident, which compares mitigations.

The `[helps]` table of an incident's file lists the configurations to try.
`docs/generators/run_mitigations.py` simulates them and stores the results in a
`.helps.json` file beside the incident. This module defines both formats and turns the stored
numbers into the texts of the table.
"""

from collections.abc import Mapping
from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from capray.common.theme import format_duration, percent
from capray.errors import InputError, duration_us
from capray.measures.consistency.list_anomalous_operations import LOST, OLD
from capray.measures.definition import Anomaly
from capray.policies.common.render_config_files import render_config_files
from capray.scenario.stories.story import apply_variant

AS_IT_WAS = "As it happened"
SEEDS = 3  # The number of trials for each outage.
WRITES_A_SECOND = 30  # The rate that `capray run` uses for three nodes.
WAITED_US = 120_000_000  # How long a trial waits for a new leader.
METHOD = (
    "The first column is the story itself. Cuts (network partitions) and deaths (crashes) are "
    f"the mean of {SEEDS} runs with {WRITES_A_SECOND} writes and as many reads a second. Out of "
    "date (stale) is a share of the reads that were answered, no answer one of all requests."
)
ACKNOWLEDGED_AND_LOST = f"ok, and {LOST}"  # The stored outcome of a watched write that was lost.
FEW = 0.005  # A smaller fraction of unanswered requests is not mentioned.
WRONG = "stale"  # The CSS class of a cell that reports an anomaly.


class MitigationSpec(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The `[helps]` table of an incident's file.

    Attributes:
        says: The recommendation, without measured numbers, because capray computes those.
        about: The heading of the first result column.
        watch: The content of that column: the time of a request, a metric, or a value such as
            `"C holds x"`.
        tried: The mitigations, each of which changes fields as a variant does. A mitigation can
            start from a `variant`, have its own `watch`, and give the `lines` for the real
            configuration file. `best = true` marks the recommended one.
        outages: The durations for which the leader is partitioned under load.
    """

    says: str
    about: str
    watch: str
    tried: list[dict[str, Any]]
    outages: tuple[str, ...] = ("60s",)


class Mitigation(NamedTuple):
    """One configuration under which an incident is replayed.

    `raw` is the story with that configuration, as parsed TOML. `lines` maps the name of each
    configuration file of the real database to the lines that an operator would set.
    """

    name: str
    raw: dict[str, Any]
    watch: str
    best: bool
    lines: dict[str, list[str]]


class PartitionImpact(msgspec.Struct, frozen=True, omit_defaults=True):
    """The effect of a network partition on a cluster under load.

    `lost` is the mean number of lost writes. `stale` is the fraction of reads that were stale, and
    `unanswered` is the fraction of requests that did not succeed during the partition. `conflicts`
    says whether conflicting writes were accepted. If no lost write was counted, `is_loss_unknown`
    says whether some trial could not rule one out, and `anomaly` names the worst kind of `Anomaly`
    unless `stale` already shows it.
    """

    lost: float
    stale: float
    unanswered: float
    conflicts: bool
    is_loss_unknown: bool = False
    anomaly: str = ""


class MitigationResult(msgspec.Struct, frozen=True, omit_defaults=True):
    """The stored results of simulating one mitigation.

    Attributes:
        name: The name of the mitigation.
        came: The outcome of the request or the metric that the incident watches.
        wrong: The consistency anomaly in the story, or "".
        outages: The effect of each network partition that `[helps]` lists.
        leads: Whether the database has a leader.
        again_us: The time from the leader's crash to the next acknowledged write, or None if no
            write was acknowledged.
        answered: For a leaderless database, the availability of the other nodes after a crash.
        outcome: The same as `came`, in the standard terms of the terminal.
        anomaly: The anomaly of the watched request, such as LOST or OLD, or "".
    """

    name: str
    came: str
    wrong: str
    outages: list[PartitionImpact]
    leads: bool
    again_us: int | None = None
    answered: float | None = None
    outcome: str = ""
    anomaly: str = ""


class MitigationCell(NamedTuple):
    """A cell of the mitigation table: the main result, details in small type, and a CSS class."""

    result: str
    small: str = ""
    kind: str = ""


class MitigationTable(NamedTuple):
    """The contents of an incident's "What helps" section.

    `summary` is the recommendation. A column other than the first in which all mitigations have the
    same result is replaced by a sentence in `alike`. `method` explains how the numbers were
    measured.
    """

    summary: str
    tried: list[Mitigation]
    heads: list[str]
    rows: list[list[MitigationCell]]
    alike: list[str]
    method: str

    @property
    def best(self) -> Mitigation | None:
        """The recommended mitigation, or None if none is marked as the best."""
        return next((mitigation for mitigation in self.tried if mitigation.best), None)


def parse_mitigation_spec(raw: Mapping[str, Any]) -> MitigationSpec | None:
    """Return the `[helps]` table of a parsed story, or None if the story has none. Raise InputError
    if the table is invalid.
    """
    try:
        return msgspec.convert(raw.get("helps"), MitigationSpec | None)
    except msgspec.ValidationError as error:
        raise InputError(f"helps: {error}") from None


def list_mitigations(raw: dict[str, Any], helps: MitigationSpec) -> list[Mitigation]:
    """Return the incident's original configuration, followed by each mitigation. Raise InputError
    if a mitigation is invalid.
    """
    others = [_build_mitigation(raw, helps, dict(tried)) for tried in helps.tried]
    moved = {name for tried in others for name in changed_settings(raw, tried.raw)}
    had = {name: value for name, value in settings_of(raw).items() if name in moved}
    return [
        Mitigation(AS_IT_WAS, raw, helps.watch, False, render_config_files(raw["policy"], had)),
        *others,
    ]


def _build_mitigation(
    raw: dict[str, Any], helps: MitigationSpec, changes: dict[str, Any]
) -> Mitigation:
    name, variant = changes.pop("name", ""), changes.pop("variant", "")
    if not name:
        raise InputError("helps.tried: each needs a `name`")
    watch, best = changes.pop("watch", helps.watch), changes.pop("best", False)
    lines = changes.pop("lines", {})
    begun = apply_variant(raw, variant) if variant else raw
    changed = apply_variant({**begun, "variants": {name: changes}}, name)
    lines = lines or render_config_files(changed["policy"], changed_settings(raw, changed))
    return Mitigation(name, changed, watch, best, lines)


def settings_of(raw: Mapping[str, Any]) -> dict[str, Any]:
    """Return the policy settings of a parsed story, merged with the settings of its clients."""
    client_settings = [group.get("settings", {}) for group in raw.get("clients", ())]
    return {
        name: value
        for table in (raw.get("settings", {}), *client_settings)
        for name, value in table.items()
    }


def changed_settings(raw: Mapping[str, Any], other: Mapping[str, Any]) -> dict[str, Any]:
    """Return the settings of the story `other` whose values differ from those in the story
    `raw`.
    """
    had = settings_of(raw)
    return {name: value for name, value in settings_of(other).items() if had.get(name) != value}


def mitigation_results_path(incident: Path) -> Path:
    """Return the path of the JSON file that stores the mitigation results of an incident file."""
    return incident.with_suffix(".helps.json")


def build_mitigation_table(incident: Path, raw: dict[str, Any]) -> MitigationTable | None:
    """Build an incident's table of mitigations from its stored results. Return None if the incident
    has no `[helps]` table, or if the results are missing or list other mitigations.
    """
    helps, kept = parse_mitigation_spec(raw), mitigation_results_path(incident)
    if helps is None or not kept.exists():
        return None
    tried, runs = (
        list_mitigations(raw, helps),
        msgspec.json.decode(kept.read_bytes(), type=list[MitigationResult]),
    )
    if [mitigation.name for mitigation in tried] != [run.name for run in runs]:
        return None
    who = "the leader" if runs[0].leads else "one machine"
    columns = {helps.about: [_story_cell(run, runs[0]) for run in runs]}
    for i, length in enumerate(helps.outages):
        head = f"{who} is cut off for {format_duration(duration_us(length, 'outages'))}"
        columns[head] = [_partition_cell(run.outages[i]) for run in runs]
    if helps.outages:
        columns[f"{who} dies"] = [_crash_cell(run) for run in runs]
    same = [head for head, cells in list(columns.items())[1:] if len(set(cells)) == 1]
    alike = [_sentence(head, columns.pop(head)[0]) for head in same]
    rows = [list(row) for row in zip(*columns.values())]
    return MitigationTable(
        helps.says, tried, list(columns), rows, alike, METHOD if helps.outages else ""
    )


def _story_cell(run: MitigationResult, was: MitigationResult) -> MitigationCell:
    names_anomaly = run.anomaly in (LOST, OLD) or run.came in run.wrong
    result = "ok, and kept" if run.came == "ok" and was.anomaly == LOST else run.came
    return MitigationCell(result, "" if names_anomaly else run.wrong, WRONG if run.wrong else "")


def _partition_cell(outage: PartitionImpact) -> MitigationCell:
    """Describe the effect of a network partition in a table cell: first harmed data, then wrong
    reads, then unanswered requests.
    """
    lost = max(1, round(outage.lost)) if outage.lost else 0
    parts = [f"{lost:,} write{'s' if lost > 1 else ''} lost"] if lost else []
    anomaly = Anomaly[outage.anomaly] if outage.anomaly else None
    if anomaly and not anomaly.is_of_reads:
        parts.append(anomaly.value)
    if outage.stale > 0:
        parts.append(f"{percent(outage.stale)} out of date")
    kind = WRONG if parts or anomaly else ""
    if outage.conflicts and not parts:
        parts.append("conflicting writes")
    if outage.is_loss_unknown:
        parts.append("loss unknown")
    parts = parts or ["nothing lost"]
    if anomaly and anomaly.is_of_reads:
        parts.append(anomaly.value)
    if outage.unanswered > FEW:
        parts.append(f"{percent(outage.unanswered)} no answer")
    return MitigationCell(parts[0], ", ".join(parts[1:]), kind)


def _crash_cell(run: MitigationResult) -> MitigationCell:
    if not run.leads:
        return MitigationCell(f"the others answer {percent(run.answered)}")
    if run.again_us is None:
        return MitigationCell("no writes", f"even after {format_duration(WAITED_US)}")
    return MitigationCell(f"{format_duration(run.again_us)} pause", "in writes")


def _sentence(head: str, cell: MitigationCell) -> str:
    is_list = bool(cell.kind) or "%" in cell.small or "unknown" in cell.small
    small = f"{',' if is_list else ''} {cell.small}" if cell.small else ""
    return f"With each of them, if {head}: {cell.result}{small}."
