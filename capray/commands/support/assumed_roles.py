"""Find the conditions of `--require` that hold only because a role happened to be well placed.

Patroni, for example, chooses its synchronous standby at run time, whereas a trial assumes one. If
the faults would have treated another candidate differently, the trial is repeated with that one.
"""

from __future__ import annotations

import warnings
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from msgspec.structs import replace

from capray.choose.constraints import Constraint
from capray.errors import InputWarning
from capray.record.record import Record
from capray.rendering.placements import placements_of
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
    for placement in placements_of(scenario) if constraints else ():
        for node in _distinct_alternatives(placement, record):
            settings = {**scenario.settings, placement.setting: node}
            with warnings.catch_warnings():  # The first trial has already printed these notes.
                warnings.simplefilter("ignore", InputWarning)
                metrics = measure_trial(replace(scenario, settings=settings).resolved())
            clause = (
                f"it is not met if the database chooses node {node} as the {placement.role} "
                f"(to see that trial, add --set {placement.setting}={node})"
            )
            for it in constraints:
                if it.is_violated_by(metrics) or it.why_unknown(metrics, scenario.scripted):
                    doubts.setdefault(it.text, clause)
    return doubts


def _distinct_alternatives(placement: Placement, record: Record) -> list[int]:
    """Return one candidate for each way in which the faults treat it unlike the assumed node."""
    sets = [nodes for fault in record.faults for nodes in (fault.nodes, *fault.groups)]
    first_of_kind: dict[tuple[bool, ...], int] = {}
    for node in (*placement.nodes, *placement.alternatives):
        first_of_kind.setdefault(tuple(node in nodes for nodes in sets), node)
    return [node for node in first_of_kind.values() if node not in placement.nodes]
