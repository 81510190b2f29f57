"""The consistency that each database's documentation promises under each kind of fault.

`RUNGS` lists the configurations, each with its claims, and `SOURCES` cites the text behind each
claim. `capray search` looks for violations of these claims, and the ladder study tabulates them.

- A claim is the strongest level that the documentation, the paper or a maintainer promises under a
  fault. The level is `none` if nothing is promised. A claim has a second level if the first level
  does not imply the second.
- A claim also says whether acknowledged writes may be lost.
- A claim is a lower bound, so a trial that reaches a stronger level does not contradict the claim.
- The level `eventual` has no deadline. It is claimed if the system's own intervals (hints, gossip,
  resynchronisation) end within the trial's quiet period, which a fault may prolong.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Any, NamedTuple

from capray.plain_tables import table_lines
from capray.scenario.policy_presets import QUORUM, SENTINEL, STORES

# The fraction of updates that remove an element that was read, or that add a negative amount.
TAKES_AWAY = {"delete_share": 0.4}


class Claim(NamedTuple):
    """A documented consistency guarantee and its source.

    `loses` says whether acknowledged writes may be lost. `beside` is a second promised level that
    `level` does not imply.
    """

    level: str
    source: str
    loses: bool = False
    beside: str | None = None

    @property
    def words(self) -> str:
        """The promised level or levels, as text."""
        return self.level if self.beside is None else f"{self.level}, {self.beside}"


class LadderConfig(NamedTuple):
    """A database configuration with its documented guarantees.

    `claims` is keyed by a fault's name, by a fault's group, or by `""` for all other faults.
    `workload` holds the fields that differ from the ladder study's default workload.
    """

    name: str
    policy: str
    settings: dict[str, Any]
    claims: dict[str, Claim]
    workload: dict[str, Any] | None = None

    def claim(self, fault: FaultColumn) -> Claim:
        """Return the guarantee that applies under this fault."""
        return self.claims.get(fault.name) or self.claims.get(fault.group) or self.claims[""]

    def under(self, fault: FaultColumn) -> str:
        """Return the label of this configuration's trials under a fault."""
        return f"{self.name} | {fault.name}"


class FaultColumn(NamedTuple):
    """A fault of the ladder study, with its description `words` and its scenario fields `base`.

    `group` is healthy, network, crash, rolling, power, pause, clock or drift.
    """

    name: str
    group: str
    words: str
    base: dict[str, Any]


SOURCES = {
    "ONE_COPY": (
        "PostgreSQL 15 manual, 13 Concurrency Control and 30.1 Reliability: a single server "
        "flushes each commit before it acknowledges the commit"
    ),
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
    "ETCD": "etcd documentation 3.5, KV API guarantees: all operations are linearizable by default",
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
    "C_ONE": (
        "Cassandra 5.0 documentation, Dynamo, Tunable Consistency: R + W <= RF gives eventual "
        "consistency, the last write wins, and hints deliver missed writes"
    ),
    "C_QUORUM": (
        "Cassandra 5.0 documentation, Dynamo: with R + W > RF, a read sees the latest "
        "acknowledged write; Read Repair: blocking read repair gives monotonic quorum reads; "
        "both hold only while timestamps follow real time"
    ),
    "C_NONE": (
        "Cassandra 5.0 documentation, Dynamo: with R + W > RF, a read sees the latest "
        "acknowledged write; Read Repair: the setting none gives up monotonic quorum reads"
    ),
    "C_SKEW": (
        "Cassandra 5.0 documentation, Dynamo, Data Versioning: the write with the highest "
        "timestamp wins, which is correct only while clocks are synchronized"
    ),
    "C_LOG": (
        "cassandra.yaml 5.0: with commitlog_sync periodic, a write is acknowledged before the "
        "sync that runs every 10 s, so an unsynced write is lost if all its replicas crash"
    ),
    "C_SERIAL": (
        "Cassandra 5.0 documentation, Dynamo and CQL, lightweight transactions: SERIAL uses "
        "Paxos and is linearizable"
    ),
    "DYNAMO": (
        "DeCandia et al., SOSP 2007, sections 2.3 and 4.4: Dynamo is eventually consistent and "
        "always writeable, and it either returns conflicting versions or lets the last write win"
    ),
    "DYNAMO_MERGE": (
        "DeCandia et al., SOSP 2007, sections 2.3 and 4.4: all updates eventually reach all "
        "replicas, vector clocks capture causality between versions, and an observed update is "
        "never silently lost"
    ),
    "REDIS": (
        "Redis documentation, replication: one primary executes one command at a time, which "
        "applies to clients that use only the primary"
    ),
    "REDIS_ASYNC": (
        "Redis documentation, High availability with Sentinel: the system is eventually "
        "consistent, the last failover wins, and asynchronous replication may lose acknowledged "
        "writes in a failover or a partition; sentinel.c 7.0, sentinelVoteLeader: a voter does "
        "not check whether the primary is down, so the Sentinels of a healed minority may win a "
        "vote against a healthy primary"
    ),
    "REDIS_MEMORY": (
        "Redis documentation, persistence: without an append-only file, a restart loses the "
        "writes since the last snapshot"
    ),
    "REDIS_AOF": (
        "Redis documentation, persistence: appendfsync always is durable, but replication is "
        "still asynchronous, so a failover loses writes"
    ),
    "PG_ASYNC": (
        "PostgreSQL 15 manual, 27.2.5 and 27.3: a failover loses the transactions that an "
        "asynchronous standby has not received, and without fencing there are two primaries"
    ),
    "PG_SYNC": (
        "PostgreSQL 15 manual, 27.2.8 and 27.3: every acknowledged commit is on the standby, but "
        "an old primary keeps serving reads unless it is fenced (STONITH)"
    ),
    "PG_NO_FAILOVER": (
        "PostgreSQL 15 manual, 27.3: there is only one primary, because the standby is not "
        "promoted while it can reach the primary"
    ),
    "PG_STANDBY": (
        "PostgreSQL 15 manual, 27.4.1: a standby replays the primary's log in order but with a "
        "delay, so its reads may be stale and may miss a client's own writes"
    ),
    "CRDT": (
        "Shapiro et al., SSS 2011: strong eventual consistency promises convergence but no "
        "session guarantee, and the later of two concurrent writes wins"
    ),
    "CRDT_CAUSAL": (
        "Shapiro et al., SSS 2011: strong eventual consistency; Almeida et al., JPDC 2018, "
        "section 6: delta-intervals that are delivered in order preserve causal consistency, as "
        "full states do; a client stays at its replica, whose state only grows"
    ),
    "CRDT_SUM": (
        "Shapiro et al., SSS 2011: strong eventual consistency; Almeida et al., JPDC 2018, "
        "section 6: delta-intervals that are delivered in order preserve causal consistency, as "
        "full states do; a client stays at its replica, whose state only grows; concurrent "
        "updates commute, so no acknowledged update is lost (INRIA RR-7506, specifications 6 and "
        "15)"
    ),
    "ABD": (
        "Attiya, Bar-Noy and Dolev, JACM 1995, and Lynch and Shvartsman, FTCS 1997: the register "
        "is atomic"
    ),
    "ABD_REGULAR": (
        "Lamport, On interprocess communication, 1986: a regular register's reads may go "
        "backwards during a write; Attiya, Bar-Noy and Dolev, JACM 1995: the reader's second "
        "round makes the register atomic"
    ),
    "MONGO": (
        'MongoDB manual 8.0, Read Concern "linearizable": with write concern "majority", threads '
        "read and write a single document as if one thread did so in real time"
    ),
    "MONGO_LOCAL": (
        'MongoDB manual 8.0, Read Concern "local": a read may return data that no majority has '
        'and that may be rolled back; Write Concern: a write acknowledged with "majority" is not '
        "rolled back"
    ),
    "MONGO_ALONE": (
        "MongoDB manual 8.0, Write Concern: with w: 1, a write can be rolled back if the primary "
        "steps down before replicating it"
    ),
    "MONGO_STEADY": (
        "MongoDB manual 8.0, Read Preference: while there is only one primary, it serves all "
        "reads and writes"
    ),
    "MYSQL_SEMISYNC": (
        "MySQL 8.4 manual, 19.4.10 Semisynchronous Replication: after the timeout the source "
        "reverts to asynchronous replication, and a promoted replica may lack its transactions"
    ),
    "MYSQL_GROUP": (
        "MySQL 8.4 manual, 20.5.3 Transaction Consistency Guarantees: a majority orders each "
        "commit, but by default a read does not wait for earlier transactions"
    ),
    "MYSQL_BEFORE": (
        "MySQL 8.4 manual, 20.5.3.2: with BEFORE, a transaction waits for all preceding "
        "transactions and reads the latest value"
    ),
    "ROWA": (
        "Bernstein, Hadzilacos and Goodman 1987, 8.2: read-one/write-all with two-phase commit "
        "is one-copy serializable, so single operations are linearizable"
    ),
}
# The claims of each configuration. A claim is a level, or two levels joined by `and`, followed by a
# key of SOURCES. A `!` means that acknowledged writes may be lost. A claim that applies only to
# some faults begins with the names of those faults or of their groups.
_PROMISES = """
one server | linearizable ONE_COPY
zookeeper | sequential ZK_LOCAL
zookeeper sync | sequential ZK_SYNC | healthy: linearizable ZK_STEADY
etcd | linearizable ETCD
etcd serializable | sequential ETCD_SERIAL
etcd lease reads | linearizable ETCD_LEASE_STEADY | network, pause, clock, drift: sequential ETCD_LEASE
cassandra ONE | eventual C_ONE | clock, drift: eventual! C_SKEW | power, rolling, crash: eventual! C_LOG
cassandra ANY | eventual C_ONE | clock, drift: eventual! C_SKEW | power, rolling, crash: eventual! C_LOG
cassandra QUORUM | linearizable C_QUORUM | clock, drift: none! C_SKEW | cut + host crash, power, rolling: none! C_LOG
cassandra QUORUM, no read repair | regular C_NONE | clock, drift: none! C_SKEW | cut + host crash, power, rolling: none! C_LOG
cassandra SERIAL | linearizable C_SERIAL | cut + host crash, power, rolling: none! C_LOG
dynamo, merging | eventual DYNAMO_MERGE
dynamo, last write wins | eventual! DYNAMO
redis | eventual! REDIS_ASYNC | healthy, clock, lossy, flapping: linearizable REDIS | power: eventual! REDIS_MEMORY
redis, min-replicas 2 | eventual! REDIS_ASYNC | healthy, clock: linearizable REDIS | power: eventual! REDIS_MEMORY
redis, appendfsync always | eventual! REDIS_AOF | healthy, clock: linearizable REDIS | power: linearizable REDIS_AOF
postgres | linearizable ONE_COPY
postgres, asynchronous standby | none! PG_ASYNC | healthy, clock, power, lossy, followers cut, one-way, flapping: linearizable PG_NO_FAILOVER
postgres, synchronous standby | none PG_SYNC | healthy, clock, power, lossy, followers cut, one-way, flapping: linearizable PG_NO_FAILOVER
postgres, reads at the standby | monotonic-reads PG_STANDBY
crdt, last-write-wins register | eventual! CRDT
crdt, multi-value register | causal-consistency and eventual CRDT_CAUSAL
crdt, grow-only counter | causal and eventual CRDT_SUM
crdt, PN counter | causal and eventual CRDT_SUM
crdt, observed-remove set | causal and eventual CRDT_SUM
abd | linearizable ABD
abd, no write-back | regular ABD_REGULAR
write-all | linearizable ROWA
mongodb | eventual MONGO_LOCAL | healthy: linearizable MONGO_STEADY
mongodb w=1 | eventual! MONGO_ALONE | healthy: linearizable MONGO_STEADY
mongodb linearizable | linearizable MONGO
mysql semisync, failover | none! MYSQL_SEMISYNC
mysql group | none MYSQL_GROUP
mysql group BEFORE | linearizable MYSQL_BEFORE
"""
_TICK = {"tick_time": "500ms"}
# MongoDB's timeouts are shortened to about a fifth, so that a failover fits into a fault.
_HASTY = {"election_timeout": "2s", "heartbeat_timeout": "2s", "heartbeat_interval": "400ms"}
_HASTY |= {"heartbeat_frequency": "2s", "connect_timeout": "4s"}
_SEMISYNC = {"replication": "semisync", "rpl_semi_sync_source_timeout": "2s"}
_SEMISYNC |= {"promote_after": "3s", "errant_transactions": "discard"}
_GROUP = {"replication": "group", "group_replication_member_expel_timeout": "0s"}
_IN_TOUCH = {"min_replicas_to_write": 2, "min_replicas_max_lag": "2s"}
_STORES: dict[str, tuple[str, dict[str, Any]]] = {  # The policy and settings of each configuration.
    **STORES,
    "zookeeper": ("zookeeper", {"sessions": "shared", **_TICK}),
    "zookeeper sync": ("zookeeper", {"read_mode": "sync", **_TICK}),
    "cassandra ANY": ("cassandra", {"write_consistency": "ANY"}),
    "cassandra QUORUM, no read repair": ("cassandra", {**QUORUM, "read_repair": "none"}),
    "redis, min-replicas 2": ("redis", {**SENTINEL, **_IN_TOUCH}),
    "redis, appendfsync always": ("redis", {**SENTINEL, "appendonly": "always"}),
    "postgres": ("postgres", {}),
    # A partition of the followers isolates nodes 1 and 2, so the standby (node 3) still reaches its
    # primary (node 0).
    "postgres, reads at the standby": ("postgres", {"standby": 3, "standby_reads": True}),
    "crdt, last-write-wins register": ("crdt", {}),
    "crdt, multi-value register": ("crdt", {"type": "mv-register"}),
    "crdt, grow-only counter": ("crdt", {"type": "g-counter"}),
    "crdt, PN counter": ("crdt", {"type": "pn-counter"}),
    "crdt, observed-remove set": ("crdt", {"type": "or-set"}),
    "abd, no write-back": ("abd", {"write_back": False}),
    "mongodb": ("mongodb", _HASTY),
    "mongodb w=1": ("mongodb", {**_HASTY, "w": 1}),
    "mongodb linearizable": ("mongodb", {**_HASTY, "read_concern": "linearizable"}),
    "mysql semisync, failover": ("mysql", _SEMISYNC),
    "mysql group": ("mysql", _GROUP),
    "mysql group BEFORE": ("mysql", {**_GROUP, "group_replication_consistency": "BEFORE"}),
}
_ASKED = dict.fromkeys(("crdt, PN counter", "crdt, observed-remove set"), TAKES_AWAY)


def _claims(promises: Iterable[str]) -> Iterator[tuple[str, Claim]]:
    """Parse the claims of one row of `_PROMISES`, and yield each with the fault that it applies to."""
    for promise in promises:
        faults, _, text = promise.rpartition(": ")
        levels, source = text.rsplit(" ", 1)
        level, _, beside = levels.removesuffix("!").partition(" and ")
        claim = Claim(level, SOURCES[source], levels.endswith("!"), beside or None)
        yield from ((fault, claim) for fault in faults.split(", "))


RUNGS = tuple(
    LadderConfig(name, *_STORES[name], dict(_claims(promises)), _ASKED.get(name))
    for name, *promises in table_lines(_PROMISES)
)
