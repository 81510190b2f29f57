"""Run trials with evenly spaced writes, as the measurements of clean stops on real servers did."""

from itertools import pairwise
from typing import Any

from capray.record.record import Record
from capray.simulation.trial import simulate
from support.contention import contended

S = 1_000_000


def run(policy: str, duration: str, *faults: dict[str, Any], seed: int = 0, **more: Any) -> Record:
    """Return a trial in which the client on each of three nodes writes ten times a second."""
    workload = {"rate": 10, "read_share": 0, "arrivals": "even", **more.pop("workload", {})}
    fields = {"policy": policy, "nodes": 3, "duration": duration, "workload": workload, **more}
    return simulate(contended({**fields, "faults": list(faults)}), seed)


def longest_gap_s(record: Record, since_s: float) -> float:
    """Return the longest time without an acknowledged write from `since_s` to the last request."""
    writes = [op for op in record.history if op.f == "write"]
    start, end = int(since_s * S), max(op.invoke for op in writes)
    times = sorted(op.complete or 0 for op in writes if op.type == "ok")
    return max(b - a for a, b in pairwise([start, *(t for t in times if start < t < end), end])) / S


def exit_time_s(record: Record, fault: int) -> float:
    """Return how long the process took to exit after the SIGTERM of the stop numbered `fault`."""
    [stop] = record.faults[fault].stops or ()
    assert stop.exited is not None and stop.signalled is not None
    return (stop.exited - stop.signalled) / S
