"""Measure the speed of a trial, and compare contenders fairly on a busy machine."""

from __future__ import annotations

import time
from collections.abc import Callable

from capray.scenario.scenario import Scenario
from capray.simulation.trial import simulate


def local_rate(scenario: Scenario, seed: int = 0) -> float:
    """Messages a second of processor time of one trial on engine `local`."""
    began = time.process_time()
    record = simulate(scenario, seed)
    spent = time.process_time() - began
    return record.counters["messages"] / spent


def measure_interleaved(
    contenders: dict[str, Callable[[int], float]], turns: int
) -> dict[str, float]:
    """Each contender's rate: the upper quartile of its turns, which all take one after another (a
    busy machine only slows, and slows all alike)."""
    rates: dict[str, list[float]] = {name: [] for name in contenders}
    for turn in range(turns):
        for name, contender in contenders.items():
            rates[name].append(contender(turn))
    return {name: sorted(turn_rates)[3 * turns // 4] for name, turn_rates in rates.items()}
