"""The main job: what does each database give up while the network is cut, and for how long?

Set-ups x lengths of the cut x cluster sizes x seeds. One cut for all: a clean one, with the leader,
where there is one, among the (n - 1) / 2 nodes that are cut off. The same as `capray sweep`. Its
page opens with a minute, for after 20 s Redis and PostgreSQL have no new leader, and lose nothing.

`default` has what that page shows, and takes less than a minute on two cores. A point gets 3 seeds,
and up to 8 where the 95 % interval of the share of requests that were answered during the cut is
wider than 30 points: mostly short cuts, which meet few requests. `ci` is a part of it. `full` has
further set-ups, sizes and lengths; 43 s and 90 s are incidents at GitHub (2018 and 2012).

    python experiments/partition_sweep.py --scale ci
"""

from __future__ import annotations

from typing import Any

from capray.errors import invalid_value
from capray.plain_tables import parse_named_entries
from capray.scenario.policy_presets import ONE, QUORUM
from capray.studies.framework.study import Study
from capray.sweep.adaptive_seeds import SeedStoppingRule
from capray.sweep.grid import Grid, Sweep, Variant

PATRONI = "patroni, primary in minority"
# What theory says of each, and what comes out as built; RING stands before Cassandra's with RF 3.
_NOTES = """
RING: Theory: with three replicas of each key, who is answered depends on where the ring puts them
  ('What ring and cut allow'). Writes go to all replicas and reach that bound. Reads stay below it:
  the coordinator asks only as many replicas as the level needs, in its dynamic snitch's order, and
  until the failure detector convicts the other side (some 20 s after the cut) a read sent across
  the cut hangs until its client gives up; the first time-outs, at 5 s, re-rank the replicas.
redis: Theory: neither C nor A. The old leader goes on confirming, since it waits for no copy. As
  built: the Sentinels of the larger side wait down-after-milliseconds, 30 s, and then promote a
  replica. After heal the old leader becomes a replica, and all that it confirmed meanwhile is gone.
kafka, leader confirms: Theory: with acks=1 the old leader confirms what no other broker has. As
  built: the controller gives the partition to another one once the broker's session is over, and
  the old leader cuts its log back after heal.
kafka, all confirm: Theory, CP for writes: the old leader confirms nothing that its in-sync replicas
  lack, so nothing is lost. As built: readers beside it are still answered, and hear nothing new.
mongodb, w=1: Theory: AP for as long as the old primary takes itself for one. As built: it steps
  down when it has had no news of a majority for 10 s, and the member beside it passes on old news
  for 10 s more. What it confirmed until then is rolled back after heal.
etcd: Theory, CP: reads and writes need a majority. So it is: the smaller side answers nobody, and
  the larger one has a new leader after an election time-out.
patroni, synchronous: Theory, CP: a commit waits for the synchronous standby, and only that one may
  be promoted. As built: where it is cut off with the primary, the larger side has nobody to promote
  and answers nobody until heal.
rdbms, server in majority: Theory, CA: one copy, always consistent, available only to those who
  reach it: the server's side loses nothing, the other side everything. A statement that was under
  way when the cut came is unknown until its deadline.
rdbms, server in minority: Theory, CA: one copy, always consistent, and the majority is cut off from
  it. Being many does not help where there is one server.
zookeeper, leader in majority: Theory, CP: the majority goes on, the minority gives up. As built:
  the minority's writes stop at once, but its local reads go on, stale, until it has heard nothing
  from the leader for syncLimit x tickTime = 10 s; so its availability falls with longer cuts, and
  the age of what it reads is bounded by about that time. Trials are not linearizable because reads
  are local, as ZooKeeper's documentation says. After heal the minority returns the later the longer
  it was cut: what it sent into the cut is retransmitted with a time-out that doubles (TCP's, and
  the election's notifications).
zookeeper, leader in minority: Theory, CP: the majority goes on, the minority gives up. As built:
  for syncLimit x tickTime = 10 s nobody notices, so
  writes stop on both sides; a cut shorter than that causes no election and its writes are applied
  after heal. After a longer one the majority elects a leader and serves, the old leader steps down;
  reads of the majority are not stale, for nothing was written meanwhile. A trial in which a local
  read came just after a write elsewhere is not linearizable either, cut or no cut.
write-all: Theory, the thought experiment's C choice: every write is refused while any node is cut
  off, on both sides; reads go on at every node. As built: a read of a key with a prepared write
  waits for its coordinator, so the keys in doubt at the cut are not readable, and availability lies
  below the share of reads. Always linearizable.
cassandra QUORUM, RF 3: At QUORUM two of the three must be on the client's side: no stale reads.
cassandra ONE, RF n: Theory, AP: every node answers alone, reads are stale, writes conflict, and
  after heal hints and read repair bring the replicas together. So it is. Where few requests come,
  with one deviation: the dynamic snitch has too few latencies to put the coordinator's own replica
  first, so until the other side is convicted (some 20 s) some reads are sent across the cut and
  hang. Conflicts end by the highest timestamp: nothing is lost from the order, the rest is
  overwritten.
cassandra QUORUM, RF n: Theory, CP: the minority has no quorum. Its requests hang before conviction
  and are refused as UNAVAILABLE after it. The majority has one: its writes all succeed, its reads
  only where the replicas asked, plus one by speculative retry, are all on its side; time-outs
  re-rank them. No stale reads: read and write quorums intersect.
patroni, primary in minority: The primary is on the smaller side, and all clients ask it. Theory:
  the majority elects another, and what the old one acknowledged alone is lost, for replication is
  asynchronous. As built: the old primary goes on until its Patroni has missed etcd for
  retry_timeout, 10 to 20 s after the cut, and the larger side has none until the leader key's lease
  is over, some 30 s after it. So a cut of 20 s stops both sides and loses nothing: the old primary
  waits with its shutdown until its standbys have all of its log. In a longer one the larger side's
  first reads lack what was lost.
"""
NOTES = dict(parse_named_entries(_NOTES))
RING = NOTES["RING"]

EVERY_NODE = {"replication_factor": "nodes"}


def _set_up(
    label: str, name: str, policy: str, shape: str = "leader-minority", **settings: Any
) -> Variant:
    """A line of the figure. `name`: what people read; its note, if it has one, stands above."""
    note = f"{RING if label.endswith('RF 3') else ''} {NOTES.get(label, '')}".strip()
    return Variant(label=label, policy=policy, settings=settings, shape=shape, note=note, name=name)


SET_UPS = (
    _set_up("redis", "Redis with Sentinel", "redis"),
    _set_up("kafka, leader confirms", "Kafka, the leader confirms", "kafka", acks="1"),
    _set_up("mongodb, w=1", "MongoDB, the leader confirms", "mongodb", w=1),
    _set_up(PATRONI, "PostgreSQL under Patroni", "patroni"),
    _set_up("cassandra ONE, RF n", "Cassandra, one machine may answer", "cassandra", "majority", **ONE, **EVERY_NODE),
    _set_up("kafka, all confirm", "Kafka, all in sync confirm", "kafka"),
    _set_up("zookeeper, leader in minority", "ZooKeeper", "zookeeper"),
    _set_up("etcd", "etcd", "etcd"),
    _set_up("cassandra QUORUM, RF n", "Cassandra, {majority} machines must agree", "cassandra", "majority", **QUORUM, **EVERY_NODE),
    _set_up("rdbms, server in minority", "A single server", "rdbms"),
    _set_up("patroni, synchronous", "PostgreSQL, a copy must confirm", "patroni", synchronous_mode=True),
)  # fmt: skip
FURTHER = (  # at the full scale
    _set_up("rdbms, server in majority", "A single server on the larger side", "rdbms", "majority"),
    _set_up("zookeeper, leader in majority", "ZooKeeper led from the larger side", "zookeeper", "majority"),
    _set_up("mongodb", "MongoDB, most must confirm", "mongodb"),
    _set_up("mongodb, linearizable", "MongoDB, most must confirm reads", "mongodb", read_concern="linearizable"),
    _set_up("write-all", "A database writing to all {nodes} machines", "write-all", "majority"),
    _set_up("cassandra ONE, RF 3", "Cassandra on 3 of {nodes}, one may answer", "cassandra", "majority", **ONE),
    _set_up("cassandra QUORUM, RF 3", "Cassandra on 3 of {nodes}, 2 must agree", "cassandra", "majority", **QUORUM),
)  # fmt: skip
VARIANTS = (*SET_UPS, *FURTHER)
LARGE = ("rdbms", "zookeeper", "write-all", "cassandra")  # policies that are tried on 25 nodes too
AT_ALL_SIZES = tuple(variant.label for variant in VARIANTS if variant.policy in LARGE)
ALL_DURATIONS = ("0s", "1s", "2s", "5s", "10s", "20s", "43s", "60s", "90s")


def _grid(nodes: tuple[int, ...], *lengths: str, rate: float = 5, **more: Any) -> Grid:
    return Grid(
        nodes=nodes, durations=lengths, base={"workload": {"rate": rate, "keys": 5}}, **more
    )


# Trials are run in this order. A minute on five nodes is last: the early page runs that by itself.
GRIDS: dict[str, tuple[Grid, ...]] = {
    "ci": (_grid((3,), "60s"), _grid((5,), "0s", "20s", "60s")),
    "default": (_grid((3,), "5s", "60s"), _grid((5,), "0s", "5s", "20s", "60s")),
    "full": (
        _grid((3, 5, 9), *ALL_DURATIONS, rate=20),
        _grid((25,), "0s", "5s", "20s", "90s", rate=4, labels=AT_ALL_SIZES),
    ),
}
SEEDS = {"ci": 3, "default": 8, "full": 20}
FIRST_SEEDS = 3  # of each point at the default scale
ENOUGH = SeedStoppingRule(measure="availability_during", width=0.3, max_seeds=SEEDS["default"])


def build_partition_sweep(scale: str, seeds: int | None = None) -> Sweep:
    """The sweep at a scale; `seeds`: each point gets so many. Raises InputError for an unknown
    one."""
    if scale not in GRIDS:
        raise invalid_value("scale", scale, "one of " + ", ".join(GRIDS))
    names = {"ci": "ci-partition-sweep", "full": "partition-sweep-full"}
    as_needed = scale == "default" and seeds is None
    first = FIRST_SEEDS if as_needed else SEEDS[scale]
    sweep = Sweep(
        name=names.get(scale, "partition-sweep"),
        variants=VARIANTS if scale == "full" else SET_UPS,
        grids=GRIDS[scale],
        seeds=first if seeds is None else seeds,
        until=ENOUGH if as_needed else None,
    )
    sweep.validate()
    return sweep


STUDY = Study(
    question="What does each database give up while the network is cut, and for how long?",
    sweep=lambda given: build_partition_sweep(
        given.scale, None if given.own_question else given.seeds
    ),
    seeds=SEEDS,
)
