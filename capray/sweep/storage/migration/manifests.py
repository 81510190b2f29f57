"""Upgrade the fields of a manifest that an earlier release wrote."""

from __future__ import annotations

import re
from collections.abc import Iterable
from operator import itemgetter
from typing import TYPE_CHECKING, Any

import msgspec
from msgspec.structs import replace

from capray.measures.measure import renamed_metric
from capray.scenario.faults import FLAPPING_US, Fault
from capray.sweep.storage.migration.defaults import with_old_settings
from capray.sweep.storage.migration.rows import current_column, with_current_names

if TYPE_CHECKING:
    from capray.sweep.grid import Sweep

RENAMED = {"partial": "partial_partitions"}
# Released sweeps of these scripts named no study, but the manifest's command starts with the
# script's name.
SCRIPTS = ("redis_failover", "zookeeper_minority", "repair_ablation", "real_servers")
# Releases first ran this many elections for each timeout range, and stopped if none of them
# finished.
PILOT = 30
# script -> the pattern of its labels, with one named group for each entry of `Variant.about`
LABELS = {
    "ladder": r"(?P<store>.+) \| (?P<fault>.+)",
    "locks": r"(?P<store>.+): (?P<event>.+)",
    "members": r"(?P<store>.+) \| (?P<case>.+) \| (?P<order>.+)",
    "pacelc": r"(?P<store>.+) \| (?P<part>.+)",
    "partial_partitions": r"(?P<store>.+) \| (?P<shape>.+)",
    "postgres_failover": r"measured: (?P<real>.+)",
    "production_latency": r"(?P<database>.+), (?P<link>.+)",
    "raft_elections": r"split (?P<split>.+)",
    "real_servers": r"(?P<system>\S+) (?P<variant>.+)",
    "repair_ablation": r"hint window (?P<window>.+)",
}


def as_of_today(manifest: dict[str, Any], labels: Iterable[str] = ()) -> dict[str, Any]:
    """Return a manifest in the form that this version writes, but with its stored format and digest.

    `labels` come from its first trials.
    """
    return with_old_settings(_upgrade(manifest, labels) if manifest["format"] == 1 else manifest)


def _upgrade(manifest: dict[str, Any], labels: Iterable[str]) -> dict[str, Any]:
    manifest = _with_current_metric_names(manifest)
    if sources := manifest.get("sources"):
        # Version 0.6.0 also stored capray's files, if the user's module was in a clone of capray.
        own = {name: it for name, it in sources.items() if not name.startswith("capray/")}
        manifest = {**manifest, "sources": own}
    spec = manifest["spec"]
    if any(len(grid.get("over") or ()) > 1 for grid in spec.get("grids") or ()):
        spec = {**spec, "grids": _named_as(spec["grids"], list(dict.fromkeys(labels)))}
        manifest = {**manifest, "spec": spec}
    scenario = spec.get("scenario")
    if isinstance(scenario, dict) and scenario.get("faults"):
        faults = [_fault_of_today(fault) for fault in scenario["faults"]]
        return {**manifest, "spec": {**spec, "scenario": {**scenario, "faults": faults}}}
    if manifest["kind"] == "elections":
        until = {"measure": "heard_us", "width": 0.0, "max_seeds": spec["seeds"]}
        more = {"seeds": min(PILOT, spec["seeds"]), "until": until, "study": "raft_elections"}
        return {**manifest, "kind": "sweep", "spec": {**spec, **more}}
    study = RENAMED.get(spec.get("study", ""), "")
    script = str(manifest.get("command", "")).partition(" ")[0].removesuffix(".py")
    if manifest["kind"] == "sweep" and "study" not in spec and script in SCRIPTS:
        study = script
    return {**manifest, "spec": {**spec, "study": study}} if study else manifest


def _with_current_metric_names(manifest: dict[str, Any]) -> dict[str, Any]:
    """Return a manifest whose stopping rule and titles have the current names of their metrics."""
    if until := manifest["spec"].get("until"):
        until = {**until, "measure": renamed_metric(until["measure"]) or until["measure"]}
        manifest = {**manifest, "spec": {**manifest["spec"], "until": until}}
    if titles := manifest.get("metric_titles"):
        manifest = {**manifest, "metric_titles": with_current_names(titles)}
    return manifest


def verdict_line_of_today(line: dict[str, Any]) -> dict[str, Any]:
    """Return a line of `capray differential`'s verdicts.jsonl with the current names of its metrics."""
    line = {**line, "values": with_current_names(line.get("values", {}))}
    if compared := line.get("comparison"):
        line["comparison"] = [{**it, "column": current_column(it["column"])} for it in compared]
    return line


def _named_as(grids: Iterable[dict[str, Any]], labels: list[str]) -> list[dict[str, Any]]:
    """Return the grids with the names in `over` reordered to match the trials' labels.

    Earlier releases sorted those names when they wrote the manifest.
    """
    out = []
    for grid in grids:
        over = grid.get("over") or {}
        positions = {label: [label.find(f", {name} ") for name in over] for label in labels}
        fullest = max(
            positions.values(), key=lambda places: sum(at >= 0 for at in places), default=[]
        )
        order = [name for _, name in sorted(zip(fullest, over), key=itemgetter(0))] or list(over)
        out.append({**grid, "over": {name: over[name] for name in order}})
    return out


def _fault_of_today(fault: dict[str, Any]) -> dict[str, Any]:
    """Return a stored fault with all of today's fields.

    Earlier releases gave every fault a `period_us`, although only a flapping partition used it.
    """
    today = msgspec.to_builtins(Fault())
    idle = fault.get("shape") != "flapping" or fault.get("period_us") == FLAPPING_US
    if "bandwidth" not in fault and idle:
        fault = {name: value for name, value in fault.items() if name != "period_us"}
    return {**today, **fault}


def _about_from_label(script: str, label: str) -> dict[str, Any]:
    """Return the facts that an earlier release of `script` stored only in a label."""
    match = re.fullmatch(LABELS[script], label)
    about: dict[str, Any] = match.groupdict() if match else {}
    if script == "repair_ablation":
        parts = ["hints"] if match else label.split(" + ")
        about["mechanisms"] = [part for part in parts if part != "nothing"]
    return about


def with_coordinates(sweep: Sweep) -> Sweep:
    """Return a study's sweep, with the entries that its variants' `about` lack."""
    if sweep.study not in LABELS:
        return sweep
    variants = (
        replace(variant, about=_about_from_label(sweep.study, variant.label) | variant.about)
        for variant in sweep.variants
    )
    return replace(sweep, variants=tuple(variants))
