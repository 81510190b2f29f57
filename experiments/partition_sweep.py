"""What does each database give up during a network partition, and for how long?

    python experiments/partition_sweep.py --scale ci

This script defines the main experiment, which `capray sweep` also runs: configurations x partition
durations x cluster sizes x seeds. Every configuration meets a complete partition that isolates
(n - 1) / 2 nodes, including the leader if there is one. The report opens with the 60 s partition,
because Redis and PostgreSQL have not failed over after 20 s and therefore lose no writes yet.

The default engine computes the first seed of each point of up to 9 nodes in a worker, runs it again
with one Ray actor for each node, and checks that the results are identical. The other trials run
without actors. `--engine actors` runs every trial on actors alone.
"""

import sys
import tomllib
from argparse import Namespace
from pathlib import Path
from typing import Any

from msgspec.structs import replace

import capray

# ---- The configurations --------------------------------------------------------------------------
NOTES = tomllib.loads(Path(__file__).with_name("partition_sweep_notes.toml").read_text("utf-8"))


def configuration(
    label: str, name: str, policy: str, shape: str = "leader-minority", **settings: Any
) -> capray.Variant:
    """Return one configuration. Result rows carry its `label`, and people read its `name`."""
    note = "Theory: {theory} As built: {as_built}".format(**NOTES[label]) if label in NOTES else ""
    return capray.Variant(
        label=label, name=name, policy=policy, shape=shape, settings=settings, note=note
    )


ONE = {"read_consistency": "ONE", "write_consistency": "ONE"}
QUORUM = {"read_consistency": "QUORUM", "write_consistency": "QUORUM"}
EVERY_NODE = {"replication_factor": "nodes"}
MYSQL_FAILOVER = {
    "replication": "semisync",
    "promote_after": "15s",
    "errant_transactions": "discard",
}
PATRONI = "patroni, primary in minority"
STANDBY_IN_MAJORITY = "patroni, synchronous, standby in majority"

CONFIGURATIONS = (
    configuration("redis", "Redis Sentinel", "redis"),
    configuration("kafka, leader confirms", "Kafka acks=1", "kafka", acks="1"),
    configuration("mongodb, w=1", "MongoDB w:1", "mongodb", w=1),
    configuration("mysql, semisync", "MySQL semisync", "mysql", **MYSQL_FAILOVER),
    configuration(PATRONI, "PostgreSQL, Patroni async", "patroni"),
    configuration("cassandra ONE, RF n", "Cassandra ONE, RF={nodes}", "cassandra", "majority", **ONE, **EVERY_NODE),
    configuration("kafka, all confirm", "Kafka acks=all", "kafka"),
    configuration("zookeeper, leader in minority", "ZooKeeper", "zookeeper"),
    configuration("etcd", "etcd", "etcd"),
    configuration("cassandra QUORUM, RF n", "Cassandra QUORUM, RF={nodes}", "cassandra", "majority", **QUORUM, **EVERY_NODE),
    configuration("rdbms, server in minority", "Single server, in the minority", "rdbms"),
    configuration("patroni, synchronous", "PostgreSQL, Patroni sync, worst case", "patroni", synchronous_mode=True),
    configuration("mongodb", "MongoDB w:majority", "mongodb"),
    configuration("cassandra QUORUM, RF 3", "Cassandra QUORUM, RF=3", "cassandra", "majority", **QUORUM),
    # Patroni chooses node 1 as the synchronous standby, and `leader-minority` isolates exactly that
    # node with the primary. This configuration isolates node 2 instead, so it is for 5 nodes only.
    configuration(STANDBY_IN_MAJORITY, "PostgreSQL, Patroni sync", "patroni", "leader,2|rest", synchronous_mode=True),
)  # fmt: skip
FURTHER = (  # These configurations run only at the full scale.
    configuration("rdbms, server in majority", "Single server, in the majority", "rdbms", "majority"),
    configuration("zookeeper, leader in majority", "ZooKeeper, leader in the majority", "zookeeper", "majority"),
    configuration("mongodb, linearizable", "MongoDB w:majority, linearizable reads", "mongodb", read_concern="linearizable"),
    configuration("write-all", "Read-one/write-all (2PC)", "write-all", "majority"),
    configuration("cassandra ONE, RF 3", "Cassandra ONE, RF=3", "cassandra", "majority", **ONE),
)  # fmt: skip
VARIANTS = (*CONFIGURATIONS, *FURTHER)

# ---- The grid ------------------------------------------------------------------------------------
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
FIVE_NODES_ONLY = ("cassandra QUORUM, RF 3", STANDBY_IN_MAJORITY)
ON_THREE_NODES = tuple(each.label for each in CONFIGURATIONS if each.label not in FIVE_NODES_ONLY)
ON_ANY_SIZE = tuple(each.label for each in VARIANTS if each.label != STANDBY_IN_MAJORITY)


def grid(nodes: tuple[int, ...], *lengths: str, rate: float = 5, **more: Any) -> capray.Grid:
    """Return cluster sizes x partition durations, with `rate` requests per second and node."""
    return capray.Grid(
        nodes=nodes, durations=lengths, base={"workload": {"rate": rate, "keys": 5}}, **more
    )


GRIDS: dict[str, tuple[capray.Grid, ...]] = {
    # The curves are smooth with one seed, because every duration receives the same requests. The
    # 60 s partition has all seeds, because a failover can end in outcomes that 3 seeds miss.
    "default": (
        grid((5,), *DENSE_EARLY, labels=QUICK_TO_REACT, max_seeds=1),
        grid((5,), *DENSE_LATE, labels=SLOW_TO_REACT, max_seeds=1),
        # Every timeout has expired after 40 s, and 60 s would cost a quarter more on 25 nodes.
        *(
            grid((nodes,), "40s", rate=CLUSTER_RATE / nodes, labels=PLOTTED, max_seeds=1)
            for nodes in (3, 9, 25)
        ),
        grid((5,), "60s"),
    ),
    "ci": (
        grid((3, 9), "60s", labels=CORE),
        grid((5,), "0s", "20s", "40s", labels=CORE),
        grid((5,), "60s"),
    ),
    # Every point of this scale is also a point of the default scale, so that a real trial can be
    # drawn on a simulated curve. The shorter partitions lie on both sides of a threshold.
    "real": (
        grid((5,), "60s"),
        grid((5,), "20s", "26s", "27s", "32s", labels=("redis",)),
        grid((5,), "4s", "6s", "8s", "12s", labels=("zookeeper, leader in minority",)),
    ),
    "wide": (
        grid((3,), "5s", "60s", labels=ON_THREE_NODES),
        grid((9,), "60s", labels=CORE),
        grid((5,), "0s", "5s", "20s", "40s", "60s"),
    ),
    # This scale includes the 43 s and 90 s of GitHub's incidents in 2018 and 2012.
    "full": (
        grid((3, 5, 9), *ALL_DURATIONS, rate=20, labels=ON_ANY_SIZE),
        grid((5,), *ALL_DURATIONS, rate=20, labels=(STANDBY_IN_MAJORITY,)),
        grid((25,), "0s", "5s", "20s", "90s", rate=4, labels=AT_ALL_SIZES),
    ),
}
SEEDS = {"ci": 3, "default": 10, "real": 1, "wide": 3, "full": 20}


def build_sweep(scale: str, seeds: int | None = None) -> capray.Sweep:
    """Return the sweep at a scale of `GRIDS`. With `seeds`, every point gets that many seeds."""
    grids = GRIDS[scale]
    names = {"default": "partition-sweep", "ci": "ci-partition-sweep"}
    return capray.Sweep(
        name=names.get(scale, f"partition-sweep-{scale}"),
        variants=VARIANTS if scale == "full" else CONFIGURATIONS,
        grids=grids if seeds is None else tuple(replace(each, max_seeds=0) for each in grids),
        seeds=SEEDS[scale] if seeds is None else seeds,
    )


def sweep_of(options: Namespace) -> capray.Sweep:
    """Return the sweep for a command line. `own_question` is true if no option changes the sweep."""
    return build_sweep(options.scale, None if options.own_question else options.seeds)


# ---- The run and the plot ------------------------------------------------------------------------
STUDY = capray.Study(
    question="What does each database give up during a network partition, and for how long?",
    sweep=sweep_of,
    seeds=SEEDS,
)

if __name__ == "__main__":
    results = capray.run_sweep_script(STUDY, __doc__)  # This also writes report.html.
    plot = capray.plot_curves(results, results.path / "plot.html", labels=PLOTTED)
    print("Plot:", plot, file=sys.stderr)  # With --json, standard output has only JSON.
