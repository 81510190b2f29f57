"""The guarantees of ZooKeeper, which `capray search` checks by default."""

from __future__ import annotations

from typing import ClassVar

from capray.addons.guarantees.database_guarantees import DatabaseGuarantees
from capray.addons.guarantees.documented import Claim, LadderConfig

SOURCES = {
    "ZK_LOCAL": (
        "ZooKeeper Programmer's Guide 3.8, Consistency Guarantees: sequential consistency and a "
        "single system image; ZooKeeper Internals, Consistency Guarantees: reads can return "
        "stale data, so they are not linearizable"
    ),
    "ZK_SYNC": (
        "ZooKeeper Internals 3.8, Consistency Guarantees: sync is not a quorum operation, so a "
        "deposed leader may still answer it, and the guarantee is ordered sequential "
        "consistency; see also github.com/jepsen-io/jepsen issue 399"
    ),
    "ZK_STEADY": (
        "ZooKeeper Internals 3.8, Consistency Guarantees: a read after a sync sees the latest "
        "value while there is only one leader"
    ),
}
SHORT = {"tick_time": "500ms"}
DOCUMENTED = (
    LadderConfig(
        "zookeeper",
        "zookeeper",
        {"sessions": "shared", **SHORT},
        {"": Claim("sequential", SOURCES["ZK_LOCAL"])},
    ),
    LadderConfig(
        "zookeeper sync",
        "zookeeper",
        {"read_mode": "sync", **SHORT},
        {
            "": Claim("sequential", SOURCES["ZK_SYNC"]),
            "healthy": Claim("linearizable", SOURCES["ZK_STEADY"]),
        },
    ),
)


class Guarantees(DatabaseGuarantees):
    documented = DOCUMENTED
    short_timeouts: ClassVar = SHORT
    # A server that tried to lead while another's disk was full has accepted an epoch that no other
    # server has. It follows no leader of an older epoch (Learner.registerWithLeader: "Leaders epoch
    # ... is less than accepted epoch"), so it stays out until the next election.
    excluded_faults = ("disk-full",)
    replica_claims = ("one-order",)
    survives_minority_loss = True
    has_locks = True
