"""Read the facts about a configuration that its sweep declares, and that result rows lack."""

from capray.common.plain_data import Row
from capray.errors import InputError
from capray.measures.directions import DECLARATION_SUFFIX
from capray.policies import POLICIES
from capray.scenario.scenario import Scenario
from capray.sweep.grid import GROUPED
from capray.sweep.running.trial_replay import scenario_of_row
from capray.sweep.specification.selection import CAP_CLASSES, cap_class_of
from capray.sweep.storage.manifest import Manifest
from capray.sweep.storage.stored_scenarios import sweep_from_manifest


def find_cap_classes(manifest: Manifest | None) -> dict[str, str]:
    """Map configuration labels to the CAP class that the sweep declares: `CA`, `CP` or `AP`.

    The entries are sorted by class. Configurations without a class are left out.
    """
    if not (manifest and manifest.get("kind") == "sweep"):
        return {}
    variants = sweep_from_manifest(manifest).variants
    return {
        it.label: name.upper()
        for name in CAP_CLASSES
        for it in variants
        if cap_class_of(it) == name
    }


def find_cap_examples(manifest: Manifest) -> list[str]:
    """Return the labels of the configurations that the sweep declares as examples of a CAP class.

    A configuration counts if its `about` has the key `cap`, even with an empty value.
    """
    if manifest.get("kind") != "sweep":
        return []
    return [it.label for it in sweep_from_manifest(manifest).variants if "cap" in it.about]


def find_named_columns(manifest: Manifest) -> list[str]:
    """Return the result columns of the built-in and custom metrics that a sweep's user named."""
    custom = (
        it for it in manifest.get("custom_columns", ()) if not it.endswith(DECLARATION_SUFFIX)
    )
    return [*(manifest.get("spec") or {}).get("shown_columns", ()), *custom]


def has_grouped_layout(manifest: Manifest) -> bool:
    """Return whether a sweep asks for its configurations to be grouped by what they gave up."""
    return (manifest.get("spec") or {}).get("layout") == GROUPED


def count_log_leaders(manifest: Manifest | None, row: Row) -> int:
    """Return how many nodes are the leader of at least one log at the start of a trial.

    This applies to built-in policies in which each key is a log, such as Kafka. The first replica
    of each key is its leader. Return 0 for other policies, or if the scenario is unknown.
    """
    if row.get("consumer_lag_us") is None or not (scenario := _built_in_scenario(manifest, row)):
        return 0
    return len({scenario.placement(f"k{key}")[0] for key in range(scenario.workload.keys)})


def _built_in_scenario(manifest: Manifest | None, row: Row) -> Scenario | None:
    """Return the scenario of a sweep's trial, or None if it is unknown or needs a user's code."""
    if not (manifest and manifest.get("kind") == "sweep" and row.get("policy") in POLICIES):
        return None
    try:
        return scenario_of_row(manifest, row)
    except InputError:  # Another version of capray may have stored the sweep.
        return None
