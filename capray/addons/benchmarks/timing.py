"""Measure the speed of a trial, and compare contenders fairly on a busy machine."""

import time
from collections.abc import Callable

from capray.scenario.scenario import Scenario
from capray.simulation.trial import simulate


def local_rate(scenario: Scenario, seed: int = 0) -> float:
    """Run one trial on the engine `local`, and return its messages per second of CPU time."""
    began = time.process_time()
    record = simulate(scenario, seed)
    spent = time.process_time() - began
    return record.counters["messages"] / spent


def measure_interleaved(
    contenders: dict[str, Callable[[int], float]], turns: int
) -> dict[str, float]:
    """Run the contenders alternately `turns` times, and return each one's upper quartile rate.

    The upper quartile is used because a busy machine can only slow a run down.
    """
    rates: dict[str, list[float]] = {name: [] for name in contenders}
    for turn in range(turns):
        for name, contender in contenders.items():
            rates[name].append(contender(turn))
    return {name: sorted(turn_rates)[3 * turns // 4] for name, turn_rates in rates.items()}
