"""Run the witness scenarios of `tests/scenario/setting_witnesses.toml`.

A witness is a short scenario in which another value of a setting changes the history. Many settings
share one witness, so the unchanged trial runs only once. A changed trial stops as soon as its
history differs, which for most settings happens within the first simulated second.
"""

import warnings

from capray.common.plain_data import Raw
from capray.errors import InputWarning
from capray.record.record import Operation
from capray.scenario.scenario import Scenario, from_dict
from capray.scenario.workload import override_workload
from capray.simulation.trial import Trial, build_node_record

SEED = 1
STEP_US = 250_000  # how often the two histories are compared
DEFAULTS: Raw = {"nodes": 3, "duration": "10s", "quiet": "0s"}
DEFAULT_WORKLOAD: Raw = {"rate": 3, "keys": 2}


def with_changes(raw: Raw, table: str, changes: Raw) -> Raw:
    """Return a scenario with `changes` in its `settings`, its `workload` or each of its `clients`."""
    if table == "clients":
        groups = [with_changes(group, "settings", changes) for group in raw["clients"]]
        return {**raw, "clients": groups}
    return {**raw, table: {**raw.get(table, {}), **changes}}


def resolve_with_notes(raw: Raw) -> tuple[Scenario, list[str]]:
    """Return a witness as a scenario, together with the notes that capray prints about it."""
    workload = override_workload(DEFAULT_WORKLOAD, raw.get("workload", {}))
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always", InputWarning)
        scenario = from_dict({**DEFAULTS, **raw, "workload": workload})
    return scenario, [str(warning.message) for warning in caught]


def _histories(trial: Trial) -> list[list[Operation]]:
    return [build_node_record(node, trial.now).history for node in trial.nodes]


class Baseline:
    """The unchanged trial of a witness, which is simulated only as far as a comparison needs."""

    def __init__(self, scenario: Scenario) -> None:
        self.trial = Trial(scenario, SEED)
        self.histories: dict[int, list[list[Operation]]] = {}

    def first_difference_us(self, changed: Scenario) -> int | None:
        """Return when the history of `changed` first differs, or None if it never differs."""
        trial = Trial(changed, SEED)
        for now in range(STEP_US, self.trial.scenario.end_us + 1, STEP_US):
            if now not in self.histories:
                self.trial.advance(now)
                self.histories[now] = _histories(self.trial)
            trial.advance(now)
            if _histories(trial) != self.histories[now]:
                return now
        return None
