"""What does each database give up during a network partition, and for how long?

    python experiments/partition_sweep.py --scale ci

This script defines the nine-database sweep, which `capray sweep` also runs. A partition isolates a
minority of the nodes, including the leader if there is one. Kafka has a leader for each key, so it loses
only some of its leaders. The sweep varies the duration of that partition on 5 nodes, and the size of a
cluster that loses one of its three zones. `--nodes` and `--durations` replace these curves with one
grid, whose defaults are 5 nodes and 60 s. To compare CA, CP and AP, run cap_tradeoff.py instead.

To adapt a copy, edit `CONFIGURATIONS` and `default_grids`, and delete the scales that you do not need.

Each trial runs in one Ray task. `--engine actors` gives the same results with one Ray actor for each node.
"""

import sys
import tomllib
from argparse import Namespace
from pathlib import Path
from typing import Any

from msgspec.structs import replace

import capray

# ---- The configurations --------------------------------------------------------------------------
# The report prints these notes on each configuration. A copy of the script works without the file.
NOTES_FILE = Path(__file__).with_name("partition_sweep_notes.toml")
NOTES = tomllib.loads(NOTES_FILE.read_text("utf-8")) if NOTES_FILE.exists() else {}
# The summary says what these examples of the CAP theorem did.
EXAMPLES = {
    "rdbms, server in minority": "CA",
    "zookeeper, leader in minority": "CP",
    "cassandra ONE, RF n": "AP",
}


def configuration(
    label: str, name: str, policy: str, shape: str = "leader-minority", **settings: Any
) -> capray.Variant:
    """Return a policy with its settings and its partition.

    The `label` identifies the configuration in stored results, so it never changes. Figures show the
    `name`.
    """
    note = "Theory: {theory} As built: {as_built}".format(**NOTES[label]) if label in NOTES else ""
    about = {"cap": EXAMPLES[label]} if label in EXAMPLES else {}
    return capray.Variant(
        label=label,
        name=name,
        policy=policy,
        shape=shape,
        settings=settings,
        note=note,
        about=about,
    )


def cassandra(level: str) -> capray.Variant:
    """Return Cassandra with a replica on every node, reading and writing at `level`."""
    return configuration(
        f"cassandra {level}, RF n",
        f"Cassandra {level}, RF={{nodes}}",
        "cassandra",
        shape="majority",
        read_consistency=level,
        write_consistency=level,
        replication_factor="nodes",
    )


def cassandra_rf3(level: str) -> capray.Variant:
    """Return Cassandra with three replicas of each key, reading and writing at `level`.

    The result depends on where those replicas are, so it is averaged over many keys, many tokens
    and a different minority for each seed.
    """
    variant = configuration(
        f"cassandra {level}, RF 3",
        f"Cassandra {level}, RF=3",
        "cassandra",
        shape="random-minority",
        read_consistency=level,
        write_consistency=level,
        num_tokens=16,
    )
    return replace(variant, base={"workload": {"rate": 5, "keys": 200}})


REDIS = configuration("redis", "Redis Sentinel", "redis")
KAFKA = configuration("kafka, leader confirms", "Kafka acks=1", "kafka", acks="1")
MONGODB = configuration("mongodb, w=1", "MongoDB w:1", "mongodb", w=1)
# MySQL does not fail over by itself. A tool on the majority side promotes a replica.
MYSQL = configuration(
    "mysql, semisync",
    "MySQL semisync, promoted after 15 s",
    "mysql",
    replication="semisync",
    promote_after="15s",
    errant_transactions="discard",
)
POSTGRES = configuration("patroni, primary in minority", "PostgreSQL, Patroni async", "patroni")
ZOOKEEPER = configuration("zookeeper, leader in minority", "ZooKeeper", "zookeeper")
ETCD = configuration("etcd", "etcd", "etcd")
SINGLE_SERVER = configuration(
    "rdbms, server in minority", "Single server, in the minority", "rdbms"
)
# Patroni chooses node 1 as the synchronous standby, and `leader-minority` isolates exactly that node
# with the primary. This configuration isolates node 2 instead, so it is for 5 nodes only.
POSTGRES_SYNC = configuration(
    "patroni, synchronous, standby in majority",
    "PostgreSQL, Patroni sync",
    "patroni",
    shape="leader,2|rest",
    synchronous_mode=True,
)

CONFIGURATIONS = (
    REDIS,
    KAFKA,
    MONGODB,
    MYSQL,
    POSTGRES,
    cassandra("ONE"),
    configuration("kafka, all confirm", "Kafka acks=all", "kafka"),
    ZOOKEEPER,
    ETCD,
    cassandra("QUORUM"),
    SINGLE_SERVER,
    configuration(
        "patroni, synchronous",
        "PostgreSQL, Patroni sync, worst case",
        "patroni",
        synchronous_mode=True,
    ),
    configuration("mongodb", "MongoDB w:majority", "mongodb"),
    cassandra_rf3("QUORUM"),
    POSTGRES_SYNC,
)


# ---- The grid ------------------------------------------------------------------------------------
def grid(nodes: tuple[int, ...], *durations: str, rate: float = 5, **fields: Any) -> capray.Grid:
    """Return cluster sizes x partition durations, with `rate` requests per second and node."""
    base = {"workload": {"rate": rate, "keys": 5}}
    return capray.Grid(nodes=nodes, durations=durations, base=base, **fields)


def labels(*variants: capray.Variant) -> tuple[str, ...]:
    """Return the labels by which a grid selects these configurations."""
    return tuple(variant.label for variant in variants)


def seconds(*values: int) -> tuple[str, ...]:
    """Return durations such as `10s`."""
    return tuple(f"{value}s" for value in values)


def zone_loss(nodes: int, selected: tuple[str, ...]) -> capray.Grid:
    """Return the loss of the leader's zone, which holds a third of the nodes at every size.

    Every size receives 25 requests per second in total, so that counts are comparable. With 21 keys,
    each zone leads a third of Kafka's topic partitions. Every timeout has expired after 42 s.
    """
    return capray.Grid(
        nodes=(nodes,),
        durations=("42s",),
        shape="leader-zone",
        labels=selected,
        base={"zones": 3, "workload": {"rate": 25 / nodes, "keys": 21}},
        max_seeds=1,
    )


def default_grids() -> tuple[capray.Grid, ...]:
    """Return curves by duration and by size, and a 60 s partition of every configuration.

    The durations are densest around each database's timeouts. The curves are smooth with one seed,
    because every duration receives the same requests.
    """
    quick = labels(KAFKA, MONGODB, cassandra("ONE"), ZOOKEEPER, ETCD, cassandra("QUORUM"))
    slow = labels(REDIS, MYSQL, POSTGRES, SINGLE_SERVER)
    return (
        grid((5,), *seconds(2, 4, 6, 8, 10, 12, 16, 20, 26, 32, 40), labels=quick, max_seeds=1),
        # TCP tries again after about 26 s, so 27 or 28 s can silence a connection for over 30 s.
        grid((5,), *seconds(2, 6, 10, 12, 14, 16, 20, 26, 27, 32, 40), labels=slow, max_seeds=1),
        grid((5,), "28s", labels=labels(REDIS), max_seeds=1),
        *(zone_loss(nodes, quick + slow) for nodes in (3, 9, 21)),
        grid((5,), "60s"),  # This point has all seeds, because a failover has rare outcomes.
    )


# ---- The other values of --scale -----------------------------------------------------------------
CORE = labels(REDIS, cassandra("ONE"), ZOOKEEPER, ETCD, cassandra("QUORUM"), SINGLE_SERVER)
FURTHER = (  # These configurations run only at the full scale.
    configuration(
        "rdbms, server in majority", "Single server, in the majority", "rdbms", "majority"
    ),
    configuration(
        "zookeeper, leader in majority",
        "ZooKeeper, leader in the majority",
        "zookeeper",
        "majority",
    ),
    configuration(
        "mongodb, linearizable",
        "MongoDB w:majority, linearizable reads",
        "mongodb",
        read_concern="linearizable",
    ),
    configuration("write-all", "Read-one/write-all (2PC)", "write-all", "majority"),
    cassandra_rf3("ONE"),
)
VARIANTS = (*CONFIGURATIONS, *FURTHER)


def ci_grids() -> tuple[capray.Grid, ...]:
    """Return the few points that CI reproduces."""
    return (
        grid((3, 9), "60s", labels=CORE),
        grid((5,), "0s", "20s", "40s", labels=CORE),
        grid((5,), "60s"),
    )


def real_grids() -> tuple[capray.Grid, ...]:
    """Return points of the default scale for real servers, some on each side of a threshold."""
    return (
        grid((5,), "60s"),
        grid((5,), "20s", "26s", "27s", "32s", labels=labels(REDIS)),
        grid((5,), "4s", "6s", "8s", "12s", labels=labels(ZOOKEEPER)),
    )


def wide_grids() -> tuple[capray.Grid, ...]:
    """Return a few durations for every configuration."""
    need_five_nodes = (cassandra_rf3("QUORUM"), POSTGRES_SYNC)
    on_three_nodes = [variant for variant in CONFIGURATIONS if variant not in need_five_nodes]
    return (
        grid((3,), "5s", "60s", labels=labels(*on_three_nodes)),
        grid((9,), "60s", labels=CORE),
        grid((5,), "0s", "5s", "20s", "40s", "60s"),
    )


def full_grids() -> tuple[capray.Grid, ...]:
    """Return a large grid that includes the 43 s and 90 s of GitHub's incidents in 2018 and 2012."""
    durations = seconds(0, 1, 2, 5, 10, 20, 43, 60, 90)
    on_any_size = [variant for variant in VARIANTS if variant != POSTGRES_SYNC]
    large_policies = ("rdbms", "zookeeper", "write-all", "cassandra")
    on_25_nodes = [variant for variant in VARIANTS if variant.policy in large_policies]
    return (
        grid((3, 5, 9), *durations, rate=20, labels=labels(*on_any_size)),
        grid((5,), *durations, rate=20, labels=labels(POSTGRES_SYNC)),
        grid((25,), "0s", "5s", "20s", "90s", rate=4, labels=labels(*on_25_nodes)),
    )


# ---- The sweep -----------------------------------------------------------------------------------
GRIDS = {
    "default": default_grids(),
    "ci": ci_grids(),
    "real": real_grids(),
    "wide": wide_grids(),
    "full": full_grids(),
}
SEEDS = {"ci": 3, "default": 10, "real": 1, "wide": 3, "full": 20}


def build_sweep(scale: str, seeds: int | None = None) -> capray.Sweep:
    """Return the sweep at a scale of `GRIDS`. With `seeds`, every point gets that many seeds."""
    variants = VARIANTS if scale == "full" else CONFIGURATIONS
    # A grid may select a configuration that you have deleted from CONFIGURATIONS.
    grids = []
    for each in GRIDS[scale]:
        kept = tuple(label for label in each.labels if label in labels(*variants))
        if kept or not each.labels:
            grids.append(replace(each, labels=kept))
    names = {"default": "partition-sweep", "ci": "ci-partition-sweep"}
    return capray.Sweep(
        name=names.get(scale, f"partition-sweep-{scale}"),
        variants=variants,
        grids=grids if seeds is None else tuple(replace(each, max_seeds=0) for each in grids),
        seeds=SEEDS[scale] if seeds is None else seeds,
        layout="grouped",  # The summary groups the configurations by what they gave up.
    )


def sweep_of(options: Namespace, *, nodes=(), durations=()) -> capray.Sweep:
    """Return the sweep for a command line. `own_question` is true if no option changes the sweep."""
    sweep = build_sweep(options.scale, None if options.own_question else options.seeds)
    if not (nodes or durations):
        return sweep
    nodes = nodes or (5,)
    variants = [it for it in sweep.variants if it != POSTGRES_SYNC or nodes == (5,)]
    return replace(sweep, variants=variants, grids=[grid(nodes, *(durations or ["60s"]))])


# ---- The run and the plot ------------------------------------------------------------------------
STUDY = capray.Study(
    question="What does each database give up during a network partition, and for how long?",
    sweep=sweep_of,
    seeds=SEEDS,
    engine="tasks",  # `capray sweep` runs this study, and tasks are its default engine.
)

if __name__ == "__main__":
    results = capray.run_sweep_script(STUDY, __doc__)  # This also writes report.html.
    plot = capray.plot_curves(results, results.path / "plot.html")
    print("Plot:", plot, file=sys.stderr)  # With --json, standard output has only JSON.
