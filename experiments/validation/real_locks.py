"""Do simulated locks change hands like those of real etcd and ZooKeeper?

One client holds a lock, and a second client waits for it. The holder is then partitioned from all
servers for 30 s. Leases and sessions last 10 s.

Each real value is the middle of the range of 3 to 6 of our runs with real servers and clients: etcd
3.4.23 with concurrency.Mutex, and ZooKeeper 3.8.0 with kazoo's Lock. The simulated mean agrees if it
is within half a second of that range. If the real clients never held the lock at once, the simulated
ones must not either. capray/addons/validation/locks.py has the ranges.

    python experiments/validation/real_locks.py --engine local --json
"""

from argparse import Namespace

from capray import Grid, Study, Sweep, Variant, run_sweep_script
from capray.addons.validation.locks import REAL, MeasuredLock, answers, page
from capray.replica import SECOND

NODES = 5
HOLDER = NODES  # The hosts of clients are numbered after the nodes.
FAULT = {"shape": "unplug", "nodes": [HOLDER], "at": "10s", "for": "30s"}
REQUESTS = [
    {"at": "3s", "node": HOLDER, "f": "acquire", "key": "seat"},
    {"at": "5s", "node": HOLDER + 1, "f": "acquire", "key": "seat"},
]


def repeat(real: MeasuredLock) -> Variant:
    """Return the configuration that repeats the real runs of one lock."""
    return Variant(
        label=real.label,
        policy=real.policy,
        settings=dict(real.settings),
        shape="none",
        base={"clients": [{"name": "ann", "settings": dict(real.holder)}, {"name": "bob"}]},
    )


def sweep_of(given: Namespace) -> Sweep:
    """Build a sweep that repeats the real runs."""
    return Sweep(
        name="real-locks",
        variants=tuple(map(repeat, REAL)),
        grids=(Grid(nodes=(NODES,), durations=("30s",)),),
        base={"faults": [FAULT], "requests": REQUESTS, "workload": {"rate": 0, "keys": 1}},
        at_us=10 * SECOND,
        after_us=20 * SECOND,
    )


STUDY = Study(
    question="Do simulated locks change hands like real ones?",
    sweep=sweep_of,
    answers=answers,
    page=page,
    seeds={"ci": 2, "default": 16, "full": 40},
    fixed=dict.fromkeys(
        ("durations", "nodes"),
        "each trial repeats a measurement of real servers (use `capray experiment locks`)",
    ),
)

if __name__ == "__main__":
    run_sweep_script(STUDY, __doc__)
