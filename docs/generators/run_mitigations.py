"""A script that simulates the mitigations of each incident and stores the results.

    PYTHONPATH=docs python -m generators.run_mitigations [NAME ...] [--check]

An incident's `[helps]` table lists the mitigations. Each is first applied to the incident's own
story. If the table lists `outages`, the mitigated cluster is then tested under load, with several
seeds, against an isolated leader and a crashed leader. The results go into `NAME.helps.json`, which
the terminal and the gallery display.
"""

import argparse
import json
import sys
from collections.abc import Mapping, Sequence
from functools import cache
from statistics import fmean
from typing import Any

import msgspec

from capray.addons.play.animation.verdict import BOTH_TOLD
from capray.addons.play.site.incidents import file_of, incidents
from capray.addons.play.site.mitigations import (
    SEEDS,
    WAITED_US,
    WRITES_A_SECOND,
    Mitigation,
    MitigationResult,
    PartitionImpact,
    list_mitigations,
    mitigation_results_path,
    parse_mitigation_spec,
    settings_of,
)
from capray.commands.support.trials.narrate_story import narrate_story, simulate_in_process
from capray.commands.terminal.run_output.watched_outcome import (
    describe_in_standard_terms,
    describe_watched_outcome,
    watched_request,
)
from capray.common.atomic_write import replace_file
from capray.common.plain_data import Row
from capray.errors import InputError, duration_us, invalid_value
from capray.measures.definition import Anomaly
from capray.measures.findings import findings_of
from capray.measures.inputs.phases import is_ok
from capray.measures.measure import measure
from capray.measures.story_expectations import MeasuredRecord
from capray.policies import load
from capray.record.record import Record
from capray.scenario.parse_settings import fields_of
from capray.scenario.scenario import from_dict
from capray.scenario.stories.story import Story, story_from_dict
from capray.scenario.toml_format import read_toml

# An outage begins at this time or at the story's first step, whichever is later.
SETTLED_US = 10_000_000
SOON_US = 15_000_000  # Most databases have recovered from a crash after this time.
# The fields that the trials under load take from the story, besides its nodes and settings.
PLACE = ("policy", "link", "disk")


def run_all_mitigations(name: str) -> list[MitigationResult]:
    """Simulate an incident and each of its mitigations. Raises InputError if it has none."""
    raw = read_toml(file_of(name))
    helps = parse_mitigation_spec(raw)
    if helps is None:
        raise invalid_value("incident", name, "an incident whose file has a [helps] table")
    steps = story_from_dict(raw).steps
    at_us = max(SETTLED_US, steps[0].at_us if steps else 0)
    lengths = [duration_us(length, "outages") for length in helps.outages]
    return [_run(mitigation, at_us, lengths) for mitigation in list_mitigations(raw, helps)]


def _run(tried: Mitigation, at_us: int, lengths: Sequence[int]) -> MitigationResult:
    story = story_from_dict(tried.raw)
    record = simulate_in_process(story.scenario(), story.seed)
    seen = MeasuredRecord(record, measure(record), story.node_names())
    narrated = narrate_story(story, record, seen.measurement)
    setup, leads = json.dumps(_setup(story, tried.raw), sort_keys=True), record.roles is not None
    request = watched_request(tried.watch, narrated)
    return MitigationResult(
        name=tried.name,
        came=describe_watched_outcome(tried.watch, narrated, seen),
        outcome=describe_in_standard_terms(tried.watch, narrated, seen),
        anomaly=request.wrong if request else "",
        wrong=narrated.wrong or ("both were told yes" if BOTH_TOLD in narrated.verdict else ""),
        outages=[_cut(setup, at_us, length) for length in lengths],
        leads=leads,
        again_us=_new_leader(setup, at_us) if lengths and leads else None,
        answered=_others_answer(setup, at_us) if lengths and not leads else None,
    )


def _setup(story: Story, raw: Mapping[str, Any]) -> dict[str, Any]:
    """Return a scenario for a story's initial cluster, with a steady workload and no steps."""
    known = fields_of(load(raw["policy"]).Settings)
    settings = {k: v for k, v in settings_of(raw).items() if k in known or f"{k}_us" in known}
    nodes = raw.get("members") or story.nodes
    patience = {k: v for k, v in raw.get("workload", {}).items() if k == "deadline"}
    return {
        **{name: raw[name] for name in PLACE if name in raw},
        "nodes": nodes,
        "settings": settings,
        "workload": {"rate": 2 * WRITES_A_SECOND / nodes, "keys": 5, **patience},
    }


def _trials(setup: str, fault: dict[str, Any], more: dict[str, Any]) -> list[Record]:
    plain = json.loads(setup)
    plain["workload"] |= more.pop("workload", {})
    scenario = from_dict({**plain, "faults": [fault], **more})
    return [simulate_in_process(scenario, seed) for seed in range(SEEDS)]


@cache  # Many incidents share a configuration.
def _cut(setup: str, at_us: int, for_us: int) -> PartitionImpact:
    fault = {"kind": "partition", "shape": "isolate-leader", "at_us": at_us, "for_us": for_us}
    return summarize_impact([measure(record) for record in _trials(setup, fault, {})])


def summarize_impact(rows: Sequence[Row]) -> PartitionImpact:
    """Summarize the trials of one partition. A mean leaves out the trials without a value."""

    def mean(column: str) -> float:
        return round(fmean([row[column] for row in rows if row.get(column) is not None] or [0]), 4)

    unanswered = round(1 - mean("availability_during"), 4)
    stale = mean("stale_read_fraction_during")
    impact = PartitionImpact(mean("lost_writes"), stale, unanswered, mean("conflicts") > 0)
    if impact.lost:
        return impact
    findings = list(map(findings_of, rows))
    worst = next((kind for kind in Anomaly if any(kind in it.anomalies for it in findings)), None)
    return msgspec.structs.replace(
        impact,
        is_loss_unknown=any(Anomaly.LOST_WRITES in it.unchecked for it in findings),
        anomaly="" if worst is None or (worst.is_of_reads and stale) else worst.name,
    )


def _death(setup: str, at_us: int, for_us: int, workload: dict[str, Any]) -> list[Record]:
    fault = {"kind": "crash-host", "at_us": at_us, "for_us": 0}
    return _trials(setup, fault, {"duration_us": at_us + for_us, "workload": workload})


@cache
def _new_leader(setup: str, at_us: int) -> int | None:
    """Return the mean failover time in microseconds after the leader crashes.

    The result is None if any trial has no failover. The workload has one key, so that a database
    with a leader for each key has a single leader.
    """
    for for_us in (SOON_US, WAITED_US):
        records = _death(setup, at_us, for_us, {"keys": 1, "rate": 7})
        waits = [measure(record).get("failover_write_us") for record in records]
        if None not in waits:
            return round(fmean(wait or 0 for wait in waits))
    return None


@cache
def _others_answer(setup: str, at_us: int) -> float:
    requests = [
        op
        for record in _death(setup, at_us, SOON_US, {"rate": 7})
        for op in record.history
        if op.invoke >= at_us and not op.final and op.node not in record.faults[0].nodes
    ]
    return round(fmean(map(is_ok, requests)), 4)


def serialize_runs(runs: Sequence[MitigationResult]) -> str:
    """Format the results as a JSON array with one line for each mitigation."""
    return "[\n" + ",\n".join(msgspec.json.encode(run).decode() for run in runs) + "\n]\n"


def main(words: Sequence[str] | None = None) -> int:
    """Update or check the stored results of the named incidents, and return the exit code."""
    parser = argparse.ArgumentParser(
        description="Simulate each incident's mitigations, and store the results."
    )
    parser.add_argument(
        "names", nargs="*", metavar="NAME", help="The incidents to run. The default is all."
    )
    parser.add_argument(
        "--check",
        action="store_true",
        help="Write nothing, and exit with code 1 if a stored result differs.",
    )
    arguments, differ = parser.parse_args(words), False
    try:
        for name in arguments.names or incidents():
            if name not in incidents():
                raise invalid_value("incident", name, "the name of a built-in incident")
            text, path = (
                serialize_runs(run_all_mitigations(name)),
                mitigation_results_path(file_of(name)),
            )
            if not path.exists() or path.read_text(encoding="utf-8") != text:
                differ = True
                print(f"{path.name}: {'differs' if arguments.check else 'written'}", flush=True)
                if not arguments.check:
                    replace_file(path, text)
    except InputError as error:
        print(f"{name}: {error}", file=sys.stderr)
        return 2
    return int(differ and arguments.check)


if __name__ == "__main__":
    sys.exit(main())
