"""A result must not depend on when its fault begins, because a real fault comes at any time.

If a timer has the same phase in every seed, a fault with a fixed start always meets it at the same
point of its cycle. The mean over the seeds then differs from the mean over random starts.
"""

from collections.abc import Iterable
from math import sqrt
from statistics import fmean, variance
from typing import Any

import pytest

import capray
from capray.policies import POLICIES
from capray.replica import SECOND, Stream

SEEDS = 12
# The longest periodic timers run every 30 s. A whole period passes before the earliest start, because
# a crash cannot lose more than the trial has written.
FIXED_START_US, PERIOD_US = 32 * SECOND, 30 * SECOND
FAULTS: dict[str, dict[str, Any]] = {
    "isolation": {"shape": "isolate-leader", "for": "15s"},
    "crash": {"kind": "crash-host", "nodes": ["leader"], "for": "15s"},
    "power failure": {"kind": "crash-host", "nodes": [0, 1, 2], "for": "1s"},
}
# Each metric has the smallest difference that counts, which is what one or two requests can change.
RESOLUTIONS = {
    "availability_during": 0.02,
    "stale_read_fraction_during": 0.02,
    "write_outage_us": SECOND / 2,
    "lost_write_time_us": SECOND / 2,
    "convergence_us": SECOND / 2,
}
# With 11 or more degrees of freedom, chance exceeds this in at most one of 1,000 comparisons.
MOST_STANDARD_ERRORS = 4.5
CONFIGURATIONS = [*((policy, {}) for policy in POLICIES), ("postgres", {"fsync": False})]


def measure_trials(
    policy: str, settings: dict[str, Any], fault: str, starts_us: Iterable[int]
) -> list[dict[str, Any]]:
    """Return the metrics of one seed for each start. All trials end 30 s after their fault begins."""
    rows = []
    for seed, at_us in enumerate(starts_us):
        scenario = {
            "policy": policy,
            "settings": settings,
            "nodes": 3,
            "workload": {"rate": 2, "keys": 3},
            "faults": [{**FAULTS[fault], "at_us": at_us}],
            "duration_us": at_us + 30 * SECOND,
        }
        rows.append(capray.measure(capray.simulate(scenario, seed)))
    return rows


def find_differences(policy: str, settings: dict[str, Any], fault: str) -> dict[str, Any]:
    """Return the means with a fixed start and with random starts, for each metric that differs."""
    stream = Stream(0, "start of the fault")
    step_us = PERIOD_US // SEEDS  # One start in each step covers the period evenly.
    random_starts_us = [
        FIXED_START_US + it * step_us + stream.below(step_us) for it in range(SEEDS)
    ]
    samples = [
        measure_trials(policy, settings, fault, starts_us)
        for starts_us in ([FIXED_START_US] * SEEDS, random_starts_us)
    ]
    differences, compared = {}, []
    # Redis has saved no snapshot yet, so it loses the whole trial. capray reports that as a bound.
    loses_all = any(row.get("loss_reaches_start") for rows in samples for row in rows)
    for metric, resolution in RESOLUTIONS.items():
        values = [[row[metric] for row in rows if row.get(metric) is not None] for rows in samples]
        if min(map(len, values)) < SEEDS / 2 or (loses_all and metric == "lost_write_time_us"):
            continue
        compared.append(metric)
        fixed, random = map(fmean, values)
        error = sqrt(sum(variance(each) / len(each) for each in values))
        if abs(fixed - random) > max(resolution, MOST_STANDARD_ERRORS * error):
            differences[metric] = fixed, random
    assert "availability_during" in compared
    return differences


def test_a_power_failure_meets_the_writeback_at_any_phase() -> None:
    assert find_differences("postgres", {"fsync": False}, "power failure") == {}


@pytest.mark.extended
@pytest.mark.parametrize(("policy", "settings"), [("kafka", {}), ("postgres", {"fsync": False})])
def test_the_comparison_finds_a_timer_with_a_fixed_phase(policy, settings) -> None:
    fixed = {**settings, "writeback_seed": -1}
    assert "lost_write_time_us" in find_differences(policy, fixed, "power failure")


@pytest.mark.extended
@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.parametrize(("policy", "settings"), CONFIGURATIONS)
def test_a_fixed_start_gives_the_means_of_random_starts(policy, settings, fault) -> None:
    assert find_differences(policy, settings, fault) == {}
