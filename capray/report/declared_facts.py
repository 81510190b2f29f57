"""Read the facts about a configuration that its sweep declares, and that result rows lack."""

from __future__ import annotations

from capray.errors import InputError
from capray.plain_data import Row
from capray.policies import POLICIES
from capray.sweep.storage.manifest import Manifest
from capray.sweep.trial_replay import scenario_of_row


def find_cap_class(manifest: Manifest | None, label: str) -> str:
    """Return `CA`, `CP` or `AP` if the sweep declares a configuration as that example, or ""."""
    if manifest and manifest.get("kind") == "sweep":
        for variant in manifest["spec"]["variants"]:
            if variant["label"] == label:
                return str(variant.get("about", {}).get("cap", ""))
    return ""


def count_log_leaders(manifest: Manifest | None, row: Row) -> int:
    """Return how many nodes lead a log at the start of a trial, or 0 if none is known to.

    In a built-in policy whose keys are logs, the first replica of each key is its leader.
    """
    is_log = row.get("reader_lag_us") is not None and row.get("policy") in POLICIES
    if not (is_log and manifest and manifest.get("kind") == "sweep"):
        return 0
    try:
        scenario = scenario_of_row(manifest, row)
    except InputError:  # Another version of capray may have stored the sweep.
        return 0
    return len({scenario.placement(f"k{key}")[0] for key in range(scenario.workload.keys)})
