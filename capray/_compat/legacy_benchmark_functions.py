"""A function of the benchmarks that only programs written for released versions call."""

from __future__ import annotations

import time

from capray.addons.benchmarks.sweep_cpu_time import _read_cpu_seconds


def processor_seconds() -> float:
    """Return the CPU seconds used so far by this process and its descendants, including Ray's."""
    return sum(map(sum, _read_cpu_seconds().values())) or time.process_time()
