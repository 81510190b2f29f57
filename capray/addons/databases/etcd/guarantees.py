"""The guarantees of etcd, which `capray search` checks by default."""

from capray.addons.guarantees.database_guarantees import DatabaseGuarantees
from capray.addons.guarantees.documented import Claim, LadderConfig

SOURCES = {
    "ETCD": (
        "etcd documentation 3.5, KV API guarantees: all operations are linearizable by default"
    ),
    "ETCD_SERIAL": (
        "etcd documentation 3.5, API, RangeRequest.serializable: a serializable read is served "
        "locally and may be stale"
    ),
    "ETCD_LEASE": (
        "etcd-io/raft, ReadOnlyLeaseBased: lease reads are affected by clock drift and are "
        "unsafe if a clock pauses; issue 166: with check-quorum, an isolated leader stays the "
        "leader for up to two election timeouts, but a new leader is elected after one"
    ),
    "ETCD_LEASE_STEADY": (
        "etcd-io/raft, ReadOnlyLeaseBased: the leader's lease makes reads linearizable if "
        "check-quorum is on and the clocks do not drift"
    ),
}
DOCUMENTED = (
    LadderConfig("etcd", "etcd", {}, {"": Claim("linearizable", SOURCES["ETCD"])}),
    LadderConfig(
        "etcd serializable",
        "etcd",
        {"read_consistency": "serializable"},
        {"": Claim("sequential", SOURCES["ETCD_SERIAL"])},
    ),
    LadderConfig(
        "etcd lease reads",
        "etcd",
        {"read_only_option": "lease"},
        {
            "": Claim("linearizable", SOURCES["ETCD_LEASE_STEADY"]),
            **dict.fromkeys(
                ("network", "pause", "skew", "drift"), Claim("sequential", SOURCES["ETCD_LEASE"])
            ),
        },
    ),
)


class Guarantees(DatabaseGuarantees):
    documented = DOCUMENTED
    # A forced cluster discards what its only member lacks (etcd documentation, Disaster recovery).
    excluded_faults = ("force-new-cluster",)
    replica_claims = ("election-safety", "same-write-order")
    survives_minority_loss = True
    has_locks = True
