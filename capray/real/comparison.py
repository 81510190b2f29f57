"""Compare the metrics of one real trial with the range of several simulated trials."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from capray.measures.measure import measure
from capray.scenario.scenario import Scenario
from capray.simulation.trial import simulate

# If the model is right, a 17th sample still lies outside the range of 16 in 2 of 17 cases.
SIMULATED_SEEDS = 16
TITLES = {
    "availability": "Availability, whole trial",
    "availability_during": "Availability during the fault",
    "availability_during_minority": "  on the minority side",
    "availability_during_majority": "  on the majority side",
    "availability_after": "Availability after the fault",
    "failover_write_us": "Failover time for writes",
    "recovery_last_us": "Recovery time after the fault",
    "leader_changes": "Leader changes",
    "stale_share_ordered_during": "Stale reads during the fault",
    "lost_writes": "Acknowledged writes lost",
    "convergence_us": "Time to converge",
    "latency_p50_us": "Median latency",
    "linearizable": "Linearizability",
}


class ComparedMetric(NamedTuple):
    """One metric of a real trial, and the lowest and highest simulated values. None is unknown."""

    column: str
    real: Any
    lowest: Any
    highest: Any
    is_outside: bool | None


def simulate_rows(scenario: Scenario, first_seed: int) -> list[dict[str, Any]]:
    """Measure the scenario in the simulation under consecutive seeds."""
    seeds = range(first_seed, first_seed + SIMULATED_SEEDS)
    return [measure(simulate(scenario, seed)) for seed in seeds]


def compare_with_simulation(
    real: Mapping[str, Any], simulated: Sequence[Mapping[str, Any]]
) -> list[ComparedMetric]:
    """Compare the main metrics, leaving out those that no trial has a value for."""
    table = []
    for column in TITLES:
        value = real.get(column)
        values = [row[column] for row in simulated if row.get(column) is not None]
        if value is None and not values:
            continue
        lowest, highest = min(values, default=None), max(values, default=None)
        if value is None or not values:
            is_outside = None
        elif isinstance(value, str):
            is_outside = value not in values
        else:
            is_outside = not lowest <= value <= highest
        table.append(ComparedMetric(column, value, lowest, highest, is_outside))
    return table
