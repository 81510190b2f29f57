"""Tables of claims that only programs written for released versions read."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from capray._compat.database_tables.documented_claims import RUNGS, SOURCES
from capray.addons.databases.mysql.guarantees import SHORT_TIMEOUTS
from capray.addons.guarantees.database_guarantees import (
    CONVERGENCE_CLAIMS,
    STRICTEST,
    PromiseEntry,
    guarantees_of,
    may_lose_writes,
)
from capray.policies.profiles import all_profiles

LESS = {
    "patroni": {
        "": may_lose_writes("Patroni documentation, Replication modes"),
        "healthy": STRICTEST,
    },
    "kafka": {"": STRICTEST, "power": may_lose_writes("Kafka documentation, Replication")},
}


C_EVENTUAL = next(rung.claims for rung in RUNGS if rung.name == "cassandra ONE")
# Releases offered each source as a constant of its own name, for example ONE_COPY.
globals().update(SOURCES)
STANDBY_STAYS = ("followers cut", "one-way", "flapping")

_ALL = {name: guarantees_of(profile) for name, profile in all_profiles().items()}
LINES = {rung.name: PromiseEntry(rung.name, rung.claims) for rung in RUNGS}
ORDERED = tuple(name for name, it in _ALL.items() if "one-order" in it.replica_claims)
WITH_A_MAJORITY = tuple(name for name, it in _ALL.items() if it.survives_minority_loss)
WITH_LOCKS = tuple(name for name, it in _ALL.items() if it.has_locks)
BY_SETTINGS = {
    name: it.for_settings for name, it in _ALL.items() if "for_settings" in vars(type(it))
}
SHORT = {name: dict(it.short_timeouts) for name, it in _ALL.items() if it.short_timeouts}
SHORT_FOR_MYSQL = SHORT_TIMEOUTS
LEFT_OUT = {name: it.excluded_faults for name, it in _ALL.items() if it.excluded_faults}
LEFT_OUT["cassandra ONE"] = ("crash", "power", "disk-full")
UNCLAIMED = {
    "cassandra SERIAL": ("answers", "clocks-end-nothing"),
    "cassandra QUORUM": ("converges",),
    "cassandra QUORUM, no read repair": ("converges",),
    "abd, no write-back": ("converges", "no-lost-writes"),
    "mongodb": ("no-lost-writes",),
    "dynamo, last write wins": ("tells-the-record",),
    "kafka": ("answers",),
}
UNCLAIMED_RESTARTED = {
    "omnipaxos": ("answers", "answers-with-a-majority", "converges"),
    "cassandra ONE": CONVERGENCE_CLAIMS,
}


def _excuse(policy: str, claim: str) -> Callable[[Any], bool]:
    return lambda ended: _ALL[policy].is_known_violation(claim, ended.trial)


EXCUSED = {
    key: _excuse(*key)
    for key in (
        ("patroni", "converges"),
        ("mysql", "no-lost-writes"),
        ("mysql", "keeps-acknowledged"),
    )
}
