"""Find the conditions of `--require` that hold only because of a lucky placement.

Patroni, for example, chooses its synchronous standby at run time, whereas a trial assumes one. If
the faults would have treated another candidate differently, the trial is repeated with that one.
Likewise, configuration files do not say where keys are stored, so a trial whose keys lack the worst
placement of replicas is repeated with more keys.
"""

import warnings
from collections.abc import Callable, Mapping, Sequence
from math import ceil
from typing import Any

from msgspec.structs import replace

from capray.addons.choose.constraints import Constraint
from capray.addons.configs.table_of_faults.fault_trials import LEAST_RATE_PER_KEY
from capray.addons.configs.table_of_faults.worst_cases import count_needed_keys
from capray.errors import InputWarning
from capray.explaining.trial.placements import placements_of
from capray.record.record import Record
from capray.replica.profile import Placement
from capray.scenario.scenario import Scenario


def find_role_doubts(
    scenario: Scenario,
    record: Record,
    constraints: Sequence[Constraint],
    measure_trial: Callable[[Scenario], Mapping[str, Any]],
) -> dict[str, str]:
    """Return a clause for each condition that fails with a role on another node, by its text.

    `measure_trial` simulates a scenario with the record's seed, and returns the trial's metrics.
    """
    doubts: dict[str, str] = {}
    for placement in placements_of(scenario.for_seed(record.seed)) if constraints else ():
        for node in _distinct_alternatives(placement, record):
            settings = {**scenario.settings, placement.setting: node}
            clause = (
                f"it is not met if the database chooses node {node} as the {placement.role} "
                f"(to see that trial, add --set {placement.setting}={node})"
            )
            failed = _failed_in(replace(scenario, settings=settings), constraints, measure_trial)
            doubts = dict.fromkeys(failed, clause) | doubts
    return doubts


def find_key_doubts(
    scenario: Scenario,
    record: Record,
    constraints: Sequence[Constraint],
    measure_trial: Callable[[Scenario], Mapping[str, Any]],
) -> dict[str, str]:
    """Return a clause for each condition that fails with the worst placement of a key, by its text.

    The arguments are those of `find_role_doubts`.
    """
    load = scenario.workload
    if scenario.scripted or not (constraints and any(scenario.rates)):
        return {}
    keys = count_needed_keys(scenario.for_seed(record.seed), record.faults)
    if keys == 1 or keys <= load.keys <= sum(scenario.rates) / LEAST_RATE_PER_KEY:
        return {}
    speedup = ceil(LEAST_RATE_PER_KEY * keys / sum(scenario.rates))
    load = replace(load, keys=keys, rate=load.rate * speedup)
    clause = (
        "it is not met for the worst placement of a key's replicas "
        f"(to see that trial, use --keys {keys} --rate {load.rate:g})"
    )
    failed = _failed_in(replace(scenario, workload=load), constraints, measure_trial)
    return dict.fromkeys(failed, clause)


def _failed_in(
    changed: Scenario,
    constraints: Sequence[Constraint],
    measure_trial: Callable[[Scenario], Mapping[str, Any]],
) -> list[str]:
    """Simulate a changed scenario, and return the conditions that its trial does not confirm."""
    with warnings.catch_warnings():  # The first trial has already printed these notes.
        warnings.simplefilter("ignore", InputWarning)
        metrics = measure_trial(changed.resolved())
    return [
        it.text
        for it in constraints
        if it.is_violated_by(metrics) or it.why_unknown(metrics, changed.scripted)
    ]


def _distinct_alternatives(placement: Placement, record: Record) -> list[int]:
    """Return one candidate for each way in which the faults treat it unlike the assumed node."""
    sets = [nodes for fault in record.faults for nodes in (fault.nodes, *fault.groups)]
    first_of_kind: dict[tuple[bool, ...], int] = {}
    for node in (*placement.nodes, *placement.alternatives):
        first_of_kind.setdefault(tuple(node in nodes for nodes in sets), node)
    return [node for node in first_of_kind.values() if node not in placement.nodes]
