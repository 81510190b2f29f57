"""The built-in partition sweep: what does each database give up during a network partition?

The sweep runs database configurations x partition durations x cluster sizes x seeds, and is the
same as `capray sweep`. Every configuration meets a complete partition that isolates (n - 1) / 2
nodes, including the leader if there is one. Only the `full` scale also has configurations with the
leader in the majority. The report opens with the 60 s partition, because Redis and PostgreSQL have
not failed over after 20 s and therefore lose no writes yet.

At the `default` scale, ten configurations run at 12 durations and 4 cluster sizes with one seed.
The curves are smooth all the same, because every duration receives the same requests. All
configurations meet the 60 s partition on 5 nodes with 10 seeds, because a failover can end in
distinct outcomes that 3 seeds miss. The `ci` scale is a small grid with 3 seeds. The `wide` scale
runs every configuration at a few durations. The `full` scale adds configurations, cluster sizes and
durations, including the 43 s and 90 s of GitHub's incidents in 2018 and 2012.

    python experiments/partition_sweep.py --scale ci
"""

from __future__ import annotations

from typing import Any, NamedTuple

from msgspec.structs import replace

from capray.errors import invalid_value
from capray.studies.framework.study import Study
from capray.studies.policy_presets import ONE, QUORUM
from capray.sweep.grid import Grid, Sweep, Variant

PATRONI = "patroni, primary in minority"
STANDBY_IN_MAJORITY = "patroni, synchronous, standby in majority"
EVERY_NODE = {"replication_factor": "nodes"}
MYSQL_FAILOVER: dict[str, Any] = {
    "replication": "semisync",
    "promote_after": "15s",
    "errant_transactions": "discard",
}
RING = (
    "With three replicas of each key, availability depends on where the ring places the replicas "
    "(`allowed_availability_read` and `allowed_availability_write` give the bound). Writes go to "
    "all replicas and reach that bound. Reads stay below the bound, because the coordinator asks "
    "only as many replicas as the consistency level requires, in the order of the dynamic snitch. "
    "A read that crosses the partition times out until the failure detector marks the other side "
    "down, after about 20 s. The first timeouts, after 5 s, re-rank the replicas."
)


class Note(NamedTuple):
    """What theory predicts for a configuration, and what the simulated system does."""

    theory: str
    as_built: str

    def __str__(self) -> str:
        return f"Theory: {self.theory} As built: {self.as_built}"


NOTES = {
    "redis": Note(
        theory="Redis is neither consistent nor available. The old primary keeps acknowledging "
        "writes, because it does not wait for any replica.",
        as_built="The Sentinels in the majority wait for down-after-milliseconds (30 s) and then "
        "promote a replica. After the partition heals, the old primary becomes a replica, and "
        "every write that it acknowledged in the meantime is lost. A partition of 27 s is enough, "
        "because TCP's backoff keeps the connections silent after the partition heals.",
    ),
    "kafka, leader confirms": Note(
        theory="With acks=1, the old leader acknowledges records that no other broker has.",
        as_built="The controller moves the topic partition to another broker when the old leader's "
        "session expires. The old leader truncates its log after the network partition heals.",
    ),
    "kafka, all confirm": Note(
        theory="Writes are CP. The old leader acknowledges only records that all in-sync replicas "
        "have, so no acknowledged record is lost.",
        as_built="Consumers in the minority receive no new records. They still read a prefix of "
        "the log, so they have consumer lag but no stale reads.",
    ),
    "mongodb, w=1": Note(
        theory="MongoDB is AP for as long as the old primary considers itself the primary.",
        as_built="The old primary steps down after 10 s without news of a majority, and the "
        "secondary beside it passes on outdated heartbeats for another 10 s. The writes that the "
        "old primary acknowledged until then are rolled back after the partition heals.",
    ),
    "mysql, semisync": Note(
        theory="Semisynchronous replication waits for one replica and not for a majority, and it "
        "stops waiting after 10 s. After that, it is AP.",
        as_built="An operator promotes a replica after 15 s, and nothing fences the old source. "
        "With 3 nodes, the old source stalls for 10 s and then continues alone. With 5 nodes, the "
        "replica in the minority acknowledges its commits. After the partition heals, the operator "
        "discards the writes of the minority.",
    ),
    "mongodb": Note(
        theory="w:majority is the default since MongoDB 5.0. The old primary cannot acknowledge a "
        "write, so no acknowledged write is lost.",
        as_built="Until the old primary steps down, it still serves reads at the default read "
        "concern (local). These reads can be stale, and can return writes that are later rolled "
        "back.",
    ),
    "etcd": Note(
        theory="etcd is CP, because both reads and writes need a majority.",
        as_built="No request succeeds in the minority. The majority has a new leader after one "
        "election timeout.",
    ),
    "patroni, synchronous": Note(
        theory="Synchronous mode is CP. A commit waits for the synchronous standby, and only that "
        "standby may be promoted.",
        as_built="This is the worst placement. On 5 or more nodes the synchronous standby is in "
        "the minority with the primary, so the majority has no standby to promote and is "
        "unavailable until the partition heals. On 3 nodes the primary is isolated alone.",
    ),
    STANDBY_IN_MAJORITY: Note(
        theory="Synchronous mode is CP, and the majority can promote the synchronous standby if "
        "that standby is on its side. This is the case in three of the four ways to isolate the "
        "primary with one standby.",
        as_built="Commits on the old primary block at once. The majority promotes the synchronous "
        "standby when the leader key expires, about 30 s into the partition, and no acknowledged "
        "write is lost. Trials can still violate linearizability. A commit that its client cancels "
        "becomes visible on the old primary, and is then discarded by the failover.",
    ),
    "rdbms, server in majority": Note(
        theory="A single server is CA. It is always consistent, and available only to the clients "
        "that can reach it.",
        as_built="Every request succeeds on the server's side, and none on the other side. The "
        "outcome of a statement that was in flight when the partition began is unknown.",
    ),
    "rdbms, server in minority": Note(
        theory="A single server is CA. It is always consistent, and available only to the clients "
        "that can reach it.",
        as_built="The majority cannot reach the server, so none of its requests succeed.",
    ),
    "zookeeper, leader in majority": Note(
        theory="ZooKeeper is CP. The majority stays available and the minority does not.",
        as_built="Writes in the minority stop at once. Its servers keep serving stale local reads "
        "until they have not heard from the leader for syncLimit x tickTime (10 s), which also "
        "bounds the staleness. Trials are not linearizable because reads are local, as ZooKeeper's "
        "documentation says. The minority takes longer to rejoin after a longer partition, because "
        "TCP and the leader election both retransmit with exponential backoff.",
    ),
    "zookeeper, leader in minority": Note(
        theory="ZooKeeper is CP. The majority stays available and the minority does not.",
        as_built="No server notices the partition for syncLimit x tickTime (10 s), so writes stop "
        "on both sides. Then the old leader steps down and the majority elects a new leader. A "
        "partition of 7 s can do that, because TCP's backoff keeps connections silent after it "
        "heals. Reads in the majority are not stale, because nothing was written in the meantime. "
        "A local read just after a write on another server can violate linearizability even "
        "without a partition.",
    ),
    "write-all": Note(
        theory="Read-one/write-all chooses consistency. Every write is rejected on both sides "
        "while any node is unreachable, and every node keeps serving reads.",
        as_built="A read of a key with a prepared write waits for the coordinator. Keys that are "
        "in doubt when the partition begins are therefore unreadable, and availability is lower "
        "than the fraction of reads. Every trial is linearizable.",
    ),
    "cassandra QUORUM, RF 3": Note(
        theory="A request succeeds if two of the key's three replicas are on the client's side, so "
        "each side can serve some keys. Read and write quorums intersect, so no read is stale.",
        as_built=RING,
    ),
    "cassandra ONE, RF 3": Note(
        theory="A request succeeds if any of the key's three replicas is on the client's side. "
        "Reads can be stale.",
        as_built=RING,
    ),
    "cassandra ONE, RF n": Note(
        theory="Cassandra at ONE is AP. Every node serves requests alone, so reads are stale and "
        "writes conflict. Hinted handoff and read repair make the replicas converge after the "
        "partition heals.",
        as_built="At a low request rate the dynamic snitch has too few latency samples to rank the "
        "coordinator's own replica first. Some reads therefore cross the partition and time out "
        "until the failure detector marks the other side down, after about 20 s. The highest "
        "timestamp wins a conflict, so the other writes count as overwritten and not as lost.",
    ),
    "cassandra QUORUM, RF n": Note(
        theory="Cassandra at QUORUM is CP, because the minority has no quorum. Read and write "
        "quorums intersect, so no read is stale.",
        as_built="Requests in the minority time out until the failure detector marks the other "
        "side down, and are rejected as UNAVAILABLE afterwards. In the majority every write "
        "succeeds. A read succeeds only if enough of the replicas that the coordinator asks, "
        "including one speculative retry, are in the majority. Timeouts re-rank the replicas.",
    ),
    PATRONI: Note(
        theory="The majority promotes a standby. Replication is asynchronous, so writes that only "
        "the old primary has are lost.",
        as_built="The old primary serves requests until Patroni has missed etcd for retry_timeout, "
        "10 to 20 s into the partition. The majority has no primary until the leader key expires, "
        "after about 30 s. A 20 s partition therefore stops both sides but loses nothing, because "
        "the old primary delays its shutdown until the standbys have its whole log. After a longer "
        "partition, the first reads in the majority miss the lost writes.",
    ),
}


def _set_up(
    label: str, name: str, policy: str, shape: str = "leader-minority", **settings: Any
) -> Variant:
    """Return one configuration. Result rows carry its `label`, and people read its `name`."""
    note = str(NOTES.get(label, ""))
    return Variant(label=label, policy=policy, settings=settings, shape=shape, note=note, name=name)


SET_UPS = (
    _set_up("redis", "Redis Sentinel", "redis"),
    _set_up("kafka, leader confirms", "Kafka acks=1", "kafka", acks="1"),
    _set_up("mongodb, w=1", "MongoDB w:1", "mongodb", w=1),
    _set_up("mysql, semisync", "MySQL semisync", "mysql", **MYSQL_FAILOVER),
    _set_up(PATRONI, "PostgreSQL, Patroni async", "patroni"),
    _set_up("cassandra ONE, RF n", "Cassandra ONE, RF={nodes}", "cassandra", "majority", **ONE, **EVERY_NODE),
    _set_up("kafka, all confirm", "Kafka acks=all", "kafka"),
    _set_up("zookeeper, leader in minority", "ZooKeeper", "zookeeper"),
    _set_up("etcd", "etcd", "etcd"),
    _set_up("cassandra QUORUM, RF n", "Cassandra QUORUM, RF={nodes}", "cassandra", "majority", **QUORUM, **EVERY_NODE),
    _set_up("rdbms, server in minority", "Single server", "rdbms"),
    _set_up("patroni, synchronous", "PostgreSQL, Patroni sync, worst case", "patroni", synchronous_mode=True),
    _set_up("mongodb", "MongoDB w:majority", "mongodb"),
    _set_up("cassandra QUORUM, RF 3", "Cassandra QUORUM, RF=3", "cassandra", "majority", **QUORUM),
    # Patroni chooses node 1 as the synchronous standby, and `leader-minority` isolates exactly that
    # node with the primary. This configuration isolates node 2 instead, so it is for 5 nodes only.
    _set_up(STANDBY_IN_MAJORITY, "PostgreSQL, Patroni sync", "patroni", "leader,2|rest", synchronous_mode=True),
)  # fmt: skip
FURTHER = (  # These configurations run only at the full scale.
    _set_up("rdbms, server in majority", "Single server, in the majority", "rdbms", "majority"),
    _set_up("zookeeper, leader in majority", "ZooKeeper, leader in the majority", "zookeeper", "majority"),
    _set_up("mongodb, linearizable", "MongoDB w:majority, linearizable reads", "mongodb", read_concern="linearizable"),
    _set_up("write-all", "Read-one/write-all (2PC)", "write-all", "majority"),
    _set_up("cassandra ONE, RF 3", "Cassandra ONE, RF=3", "cassandra", "majority", **ONE),
)  # fmt: skip
VARIANTS = (*SET_UPS, *FURTHER)
LARGE = ("rdbms", "zookeeper", "write-all", "cassandra")  # These policies also run on 25 nodes.
AT_ALL_SIZES = tuple(variant.label for variant in VARIANTS if variant.policy in LARGE)
ALL_DURATIONS = ("0s", "1s", "2s", "5s", "10s", "20s", "43s", "60s", "90s")
# At the `ci` scale, only these configurations run at every duration and cluster size.
CORE = (
    "redis",
    "cassandra ONE, RF n",
    "zookeeper, leader in minority",
    "etcd",
    "cassandra QUORUM, RF n",
    "rdbms, server in minority",
)
# The rows of the main figure. The other configurations would double its height and its cost.
PLOTTED = ("kafka, leader confirms", "mongodb, w=1", "mysql, semisync", PATRONI, *CORE)
# The curves of these configurations are flat for partitions of up to 10 s, so they need few short ones.
SLOW_TO_REACT = ("redis", "mysql, semisync", PATRONI, "rdbms, server in minority")
QUICK_TO_REACT = tuple(label for label in PLOTTED if label not in SLOW_TO_REACT)
# Each row has 12 durations including 60 s, which are densest around its own timeouts. TCP tries
# again after about 26 s, so a partition of 27 s keeps connections silent until the timeouts of 30 s
# have expired.
DENSE_EARLY = tuple(f"{seconds}s" for seconds in (2, 4, 6, 8, 10, 12, 16, 20, 26, 32, 40))
DENSE_LATE = tuple(f"{seconds}s" for seconds in (2, 6, 10, 12, 14, 16, 20, 26, 27, 32, 40))
CLUSTER_RATE = 25  # Requests per second. Counts are comparable if every size receives this many.
# On 3 nodes, RF=3 is the same as RF=n, and the primary is alone in the minority.
_FIVE_NODES_ONLY = ("cassandra QUORUM, RF 3", STANDBY_IN_MAJORITY)
_ON_THREE_NODES = tuple(each.label for each in SET_UPS if each.label not in _FIVE_NODES_ONLY)
_ON_ANY_SIZE = tuple(each.label for each in VARIANTS if each.label != STANDBY_IN_MAJORITY)


def _grid(nodes: tuple[int, ...], *lengths: str, rate: float = 5, **more: Any) -> Grid:
    return Grid(
        nodes=nodes, durations=lengths, base={"workload": {"rate": rate, "keys": 5}}, **more
    )


GRIDS: dict[str, tuple[Grid, ...]] = {
    "ci": (
        _grid((3, 9), "60s", labels=CORE),
        _grid((5,), "0s", "20s", "40s", labels=CORE),
        _grid((5,), "60s"),
    ),
    "default": (
        _grid((5,), *DENSE_EARLY, labels=QUICK_TO_REACT, max_seeds=1),
        _grid((5,), *DENSE_LATE, labels=SLOW_TO_REACT, max_seeds=1),
        # Every timeout has expired after 40 s, and 60 s would cost a quarter more on 25 nodes.
        *(
            _grid((nodes,), "40s", rate=CLUSTER_RATE / nodes, labels=PLOTTED, max_seeds=1)
            for nodes in (3, 9, 25)
        ),
        _grid((5,), "60s"),
    ),
    # Every point of this scale is also a point of the default scale, so that a real trial can be
    # drawn on a simulated curve. The shorter partitions lie on both sides of a threshold.
    "real": (
        _grid((5,), "60s"),
        _grid((5,), "20s", "26s", "27s", "32s", labels=("redis",)),
        _grid((5,), "4s", "6s", "8s", "12s", labels=("zookeeper, leader in minority",)),
    ),
    "wide": (
        _grid((3,), "5s", "60s", labels=_ON_THREE_NODES),
        _grid((9,), "60s", labels=CORE),
        _grid((5,), "0s", "5s", "20s", "40s", "60s"),
    ),
    "full": (
        _grid((3, 5, 9), *ALL_DURATIONS, rate=20, labels=_ON_ANY_SIZE),
        _grid((5,), *ALL_DURATIONS, rate=20, labels=(STANDBY_IN_MAJORITY,)),
        _grid((25,), "0s", "5s", "20s", "90s", rate=4, labels=AT_ALL_SIZES),
    ),
}
SEEDS = {"ci": 3, "default": 10, "real": 1, "wide": 3, "full": 20}


def build_partition_sweep(scale: str, seeds: int | None = None) -> Sweep:
    """Return the sweep at the given scale. If `seeds` is given, every point gets exactly that many
    seeds. Raises InputError if the scale is unknown."""
    if scale not in GRIDS:
        raise invalid_value("scale", scale, "one of " + ", ".join(GRIDS))
    names = {
        "ci": "ci-partition-sweep",
        "real": "partition-sweep-real",
        "wide": "partition-sweep-wide",
        "full": "partition-sweep-full",
    }
    grids = GRIDS[scale]
    sweep = Sweep(
        name=names.get(scale, "partition-sweep"),
        variants=VARIANTS if scale == "full" else SET_UPS,
        grids=grids if seeds is None else tuple(replace(grid, max_seeds=0) for grid in grids),
        seeds=SEEDS[scale] if seeds is None else seeds,
    )
    sweep.validate()
    return sweep


STUDY = Study(
    question="What does each database give up during a network partition, and for how long?",
    sweep=lambda arguments: build_partition_sweep(
        arguments.scale, None if arguments.own_question else arguments.seeds
    ),
    seeds=SEEDS,
)
