"""Benchmark how the linearizability checkers scale with the length of a history.

`capray bench` times the zone algorithm and the general search on generated histories. Each result
is the lowest CPU time of three runs.
"""

import gc
import time
from collections.abc import Callable
from functools import partial
from typing import Any

from capray.addons.benchmarks.history_generators import register_history
from capray.addons.benchmarks.simpy_ray_baselines import Figure, make_growth_results
from capray.measures.checkers.linearizability.check import check_linearizable, linearizable_register
from capray.measures.checkers.specs.builtin import MODELS
from capray.record.record import Operation


def _rewritten(count: int) -> list[Operation]:
    """Generate a linearizable history with repeated values, which the zone algorithm cannot check."""
    ops = register_history(count)
    for op in ops:
        if op.f == "write":
            op.value %= 50
        elif op.result is not None:
            op.result %= 50
    return ops


_search = partial(check_linearizable, model=MODELS["register"])
GROWTH: tuple[tuple[str, tuple[int, ...], Callable[[int], list[Operation]], Any], ...] = (
    ("zones_one_key", (1_000, 10_000, 100_000), register_history, linearizable_register),
    (
        "zones_100_keys",
        (10_000, 100_000, 1_000_000),
        partial(register_history, keys=100),
        linearizable_register,
    ),
    ("search_one_key", (1_000, 4_000, 16_000), _rewritten, _search),
)  # Each entry has a name, the history lengths, the history generator and the checker.


def bench(most_ops: int = 1_000_000) -> list[Figure]:
    """Return each checker's microseconds per operation for histories of up to `most_ops`
    operations.

    The baseline is the shortest history, so a ratio near 1 means that the time grows linearly.
    """
    rows: list[Figure] = []
    for name, lengths, make, check in GROWTH:
        counts = [length for length in lengths if length <= most_ops]
        points = ((count, _cost_us(check, make(count))) for count in counts)
        rows += make_growth_results(
            f"check_{name}_{{}}", "us/operation", f"check_{name}_{{}}", points
        )
    return rows


def _cost_us(check: Callable[[list[Operation]], Any], ops: list[Operation]) -> float:
    """Return a checker's CPU time per operation in microseconds, as the best of three runs."""
    best = float("inf")
    for _ in range(3):
        gc.collect()
        gc.disable()
        try:
            began = time.process_time()
            check(ops)
            best = min(best, time.process_time() - began)
        finally:
            gc.enable()
    return best * 1e6 / len(ops)
