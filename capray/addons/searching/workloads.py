"""The special workloads of `capray search`: single writes, locks and transactions.

The default workload overwrites each key frequently, which hides a write that a replica has missed.
The write-once workload instead writes each key only once, mostly near the start or the end of a
fault.
"""

from collections.abc import Sequence

from capray.common.plain_data import Raw
from capray.replica import MS, SECOND
from capray.replica.random_streams import Stream
from capray.scenario.workload import LEADER

WRITES = (3, 5, 8, 14)  # The possible numbers of writes in a schedule.
# This workload is so slow that it issues only the final reads.
SILENT = {"rate": 0.001, "arrivals": "even"}
LOCKERS = ("ann", "bob")
LOCK = "seat"
STYLES = ("read_then_write", "in_place", "for_update")


def pick_random[T](dice: Stream, values: Sequence[T]) -> T:
    return values[dice.below(len(values))]


def generate_write_once_load(
    dice: Stream, raw: Raw, faults: Sequence[Raw], logs: bool, led: bool
) -> Raw:
    """Sample scenario fields that write each key once, or that append to one log if `logs` is true.

    If `led` is true, about half of the writes go to the leader.
    """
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
    if logs:  # The first record creates the log.
        requests.insert(0, {**requests[0], "at_us": SECOND // 2, "value": len(times) + 1})
    patience = {name: us for name, us in raw["workload"].items() if name == "deadline_us"}
    load = {**SILENT, "keys": 1 if logs else len(times), **patience}
    return {"requests": requests, "workload": load}


def _moment(dice: Stream, raw: Raw, faults: Sequence[Raw]) -> int:
    """Sample a write's time: anywhere, during a fault, or shortly before or after its start or
    end.
    """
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
    """Sample scenario fields for bank transfers, with a random locking style and retry policy."""
    transactions = {
        "style": pick_random(dice, STYLES),
        "retry": pick_random(dice, ("never", "refused", "with_key")),
    }
    kept = {
        name: value for name, value in raw["workload"].items() if name in ("rate", "deadline_us")
    }
    load = {**kept, "keys": pick_random(dice, (2, 4))}
    return {"clients": [{"count": 3}], "transactions": transactions, "workload": load}


def generate_lock_load(dice: Stream, raw: Raw) -> Raw:
    """Sample scenario fields in which one client acquires a lock and a second client waits for
    it.
    """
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
