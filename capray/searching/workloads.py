"""Loads beside the usual one: writes that are drawn one by one, locks, and transactions.

Decides: who asks what, and when.
May not know: what must hold.

Under a usual load a key is written again within a second, which hides what a replica lacks. Here
each key is written once, and many writes come just before or after a fault begins or ends.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, TypeVar

from capray.replica.random_streams import Stream
from capray.scenario.workload import LEADER

T = TypeVar("T")
Raw = dict[str, Any]
MS, SECOND = 1_000, 1_000_000
WRITES = (3, 5, 8, 14)  # of a schedule
# a load that asks nothing before a trial ends, but for the last reads
SILENT = {"rate": 0.001, "arrivals": "even"}
LOCKERS = ("ann", "bob")
LOCK = "seat"
STYLES = ("read_then_write", "in_place", "for_update")


def pick_random(dice: Stream, values: Sequence[T]) -> T:
    return values[dice.below(len(values))]


def generate_write_once_load(
    dice: Stream, raw: Raw, faults: Sequence[Raw], logs: bool, led: bool
) -> Raw:
    """A scenario's requests and load: writes of a key each; where keys are `logs`, of one log."""
    times = sorted(_moment(dice, raw, faults) for _ in range(pick_random(dice, WRITES)))
    requests = [
        {
            "at_us": at_us,
            "node": LEADER if led and dice.below(2) else dice.below(raw["nodes"]),
            "f": "append" if logs else "write",
            "key": f"k{0 if logs else number}",
            "value": number + 1,
        }
        for number, at_us in enumerate(times)
    ]
    if logs:  # a log is made for its first record
        requests.insert(0, {**requests[0], "at_us": SECOND // 2, "value": len(times) + 1})
    patience = {name: us for name, us in raw["workload"].items() if name == "deadline_us"}
    load = {**SILENT, "keys": 1 if logs else len(times), **patience}
    return {"requests": requests, "workload": load}


def _moment(dice: Stream, raw: Raw, faults: Sequence[Raw]) -> int:
    """Anywhen, while a fault lasts, or some milliseconds from where it begins or ends."""
    end: int = raw["duration_us"]
    way = dice.below(6)
    if not faults or way == 0:
        return dice.below(end // MS) * MS
    fault = pick_random(dice, faults)
    near = fault["at_us"] + pick_random(
        dice,
        (
            -(1 << dice.below(5)) * MS,
            -dice.between(1, 20) * MS,
            (1 << dice.below(9)) * MS,
            dice.below(fault["for_us"] // MS + 1) * MS,
            fault["for_us"] - (1 << dice.below(11)) * MS,
            fault["for_us"] + (1 << dice.below(11)) * MS,
        ),
    )
    return int(min(max(0, near), end))


def generate_transfer_load(dice: Stream, raw: Raw) -> Raw:
    """A scenario's clients and load: transfers among a few accounts, written in one of the usual
    ways."""
    how = {
        "style": pick_random(dice, STYLES),
        "retry": pick_random(dice, ("never", "refused", "with_key")),
    }
    plain = {name: it for name, it in raw["workload"].items() if name in ("rate", "deadline_us")}
    load = {**plain, "keys": pick_random(dice, (2, 4))}
    return {"clients": [{"count": 3}], "transactions": how, "workload": load}


def generate_lock_load(dice: Stream, raw: Raw) -> Raw:
    """A scenario's clients, requests and load: one has a lock, and another waits for it."""
    nodes, end = raw["nodes"], raw["duration_us"]
    requests = []
    for number in range(len(LOCKERS)):
        ask = {"node": nodes + number, "key": LOCK, "value": None}
        requests.append({**ask, "f": "acquire", "at_us": (2 + number) * SECOND // 2})
    if dice.below(2):
        ask = {"node": nodes, "key": LOCK, "value": None}
        requests.append({**ask, "f": "release", "at_us": dice.between(2_000, end // MS) * MS})
    clients = [{"name": name, "rate": 0} for name in LOCKERS]
    return {"clients": clients, "requests": requests, "workload": {**SILENT, "keys": 1}}
