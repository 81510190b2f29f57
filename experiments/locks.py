"""Can two clients hold the same distributed lock at once?

One client holds a lock, and a second client waits for it. The study then pauses the holder,
isolates the holder, or isolates the leading server.

The database decides who owns the lock, but the holder acts on what its client library last
reported. If the two disagree, both clients work at the same time. Only a fencing token that the
protected resource checks can keep the first client out (Kleppmann, "How to do distributed locking",
2016).

Each expected value is the middle of the range of 3 to 6 of our runs with real servers and clients:
etcd 3.4.23 with concurrency.Mutex, and ZooKeeper 3.8.0 with kazoo's Lock. Those runs used leases
and sessions of 10 s and a network partition of 30 s, and an edited scenario is not compared with them.

To adapt a copy, edit the constants at its top.

    python experiments/locks.py --durations 30s --json
"""

from argparse import Namespace
from collections.abc import Mapping, Sequence
from types import MappingProxyType
from typing import Any, NamedTuple

from capray import Grid, Study, Sweep, Variant, duration_us, run_sweep_script
from capray.addons.builtin_studies.distributed_locks import (
    AS_MEASURED,
    answers,
    invalid_value,
    only_value,
    page,
    row_of,
)
from capray.replica import SECOND

NOTHING: Mapping[str, Any] = MappingProxyType({})


class LockConfig(NamedTuple):
    """A lock implementation: the database, its settings and the settings of the client library."""

    name: str
    policy: str
    settings: Mapping[str, Any] = NOTHING
    client: Mapping[str, Any] = NOTHING  # Library settings for the holder only.
    both: Mapping[str, Any] = NOTHING  # Library settings for both clients.


NODES = 5
HOLDER = NODES  # The hosts of clients are numbered after the nodes.


QUORUM = {"replication_factor": NODES, "read_consistency": "QUORUM", "write_consistency": "QUORUM"}
STORES = (
    LockConfig("ZooKeeper; the holder stops when its connection is lost", "zookeeper"),
    LockConfig(
        "ZooKeeper; the holder stops when its session is lost",
        "zookeeper",
        client={"trust_suspended": False},
    ),
    LockConfig("etcd", "etcd", AS_MEASURED["etcd"]),
    LockConfig("Cassandra, by lightweight transactions", "cassandra", QUORUM),
    LockConfig("Redis with Sentinel", "redis", {"down_after_us": 5 * SECOND}),
    LockConfig("Redlock, on five independent Redis", "capray.policies.redlock:Servers"),
    LockConfig("PostgreSQL, an advisory lock", "postgres", {"standbys": []}),
    LockConfig(
        "PostgreSQL, SELECT ... FOR UPDATE", "postgres", {"standbys": []}, both={"locks": "row"}
    ),
)
EVENTS: dict[str, dict[str, Any]] = {
    "the holder stands still": {"kind": "pause", "nodes": [HOLDER]},
    "the holder is cut off": {"shape": "unplug", "nodes": [HOLDER]},
    "the leader is cut off": {"shape": "isolate-leader"},
}
BEGINS_S = 10
DURATION = "30s"
AFTER_S = 20
# The metrics follow the lock "seat". The first client gets it, and the second client waits.
REQUESTS = [
    {"at_us": 3 * SECOND, "node": HOLDER, "f": "acquire", "key": "seat"},
    {"at_us": 5 * SECOND, "node": HOLDER + 1, "f": "acquire", "key": "seat"},
]


def sweep_of(given: Namespace, *, durations: Sequence[str] = (DURATION,)) -> Sweep:
    """Build a sweep with one variant per lock implementation and fault."""
    duration = only_value("durations", durations, "the figure is the timeline of one fault")
    lasts = duration_us(duration, "durations")
    if not lasts:  # A fault without a length would never end.
        accepts = "a duration above 0, because this study shows what a fault does to a lock"
        raise invalid_value("durations", duration, accepts)
    return Sweep(
        name="locks",
        variants=tuple(
            Variant(
                label=f"{store.name}: {event}",
                about={"store": store.name, "event": event},
                policy=store.policy,
                settings=dict(store.settings),
                shape="none",
                base={
                    "clients": clients_of(store),
                    "requests": REQUESTS,
                    "workload": {"rate": 0, "keys": 1},
                    "faults": [{"at_us": BEGINS_S * SECOND, "for_us": lasts, **fault}],
                },
            )
            for store in STORES
            for event, fault in EVENTS.items()
        ),
        at_us=BEGINS_S * SECOND,
        after_us=AFTER_S * SECOND,
        grids=(Grid(nodes=(NODES,), durations=(duration,)),),
    )


def clients_of(store: LockConfig) -> list[dict[str, Any]]:
    """Return the two clients, Ann and Bob.

    Both clients get the settings `store.both`, and only Ann also gets `store.client`.
    """
    library = {"library": "redlock"} if "redlock" in store.policy else {}
    both = {"settings": dict(store.both)} if store.both else {}
    ann = {"name": "ann", "settings": {**store.client, **store.both}, **library}
    return [ann, {"name": "bob", **both, **library}]


STUDY = Study(
    question="Can two clients hold the same distributed lock at once?",
    sweep=sweep_of,
    answers=answers,
    page=page,
    fixed={"nodes": "all locks are compared on the five servers for which Redlock is specified"},
    row_of=row_of,
    beside=("held", "both"),
    seeds={"ci": 2, "default": 8, "full": 40},
    engine="local",
)

if __name__ == "__main__":
    run_sweep_script(STUDY, __doc__)
