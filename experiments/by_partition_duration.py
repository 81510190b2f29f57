"""What does each database give up as a network partition gets longer?

    python experiments/by_partition_duration.py

The script isolates 2 of 5 nodes, including the leader if there is one, for 2 to 60 s. It plots
availability, stale reads and lost writes against the duration of the partition. Redis can lose writes in
a partition shorter than down-after-milliseconds (30 s), because TCP's backoff keeps its connections
silent after the partition heals. With `--seeds 10`, the plot is the one in the README.

The script's default engine is `actors`, so every trial runs with one Ray actor for each node, and
all messages pass through a network actor, which applies the partition. Every engine gives identical
results, and `--engine local` needs no Ray.
"""

import polars as pl

import capray

METRICS = [
    "availability_during_minority",
    "availability_during_majority",
    "stale_share_ordered_during",
    "lost_writes",
]


def database(label: str, policy: str, **settings: str) -> capray.Variant:
    """Return a database whose leader the partition puts into the minority."""
    return capray.Variant(label=label, policy=policy, shape="leader-minority", settings=settings)


def cassandra(level: str) -> capray.Variant:
    """Return Cassandra with a replica on every node, reading and writing at `level`."""
    settings = {
        "replication_factor": "nodes",
        "read_consistency": level,
        "write_consistency": level,
    }
    return capray.Variant(label=f"Cassandra {level}, RF=n", policy="cassandra", settings=settings)


CONFIGURATIONS = (
    database("Redis Sentinel", "redis"),
    database(
        "MySQL semisync, promoted after 15 s",
        "mysql",
        replication="semisync",
        promote_after="15s",
        errant_transactions="discard",
    ),
    database("PostgreSQL, Patroni async", "patroni"),
    cassandra("ONE"),
    database("ZooKeeper", "zookeeper"),
    database("etcd", "etcd"),
)


def build_sweep(small: bool) -> capray.Sweep:
    """Return the trials to run: configurations x partition durations x seeds."""
    seconds = (2, 5) if small else (2, 5, 10, 14, 16, 20, 26, 27, 32, 40, 60)
    durations = tuple(f"{length}s" for length in seconds)
    return capray.Sweep(
        name="by-partition-duration-ci" if small else "by-partition-duration",
        variants=CONFIGURATIONS,
        grids=(capray.Grid(nodes=(5,), durations=durations),),
        seeds=1 if small else 3,
        after="2s" if small else "20s",  # Without this, trials run until the cluster has settled.
        base={"workload": {"rate": 5, "keys": 5}},  # The rate is in requests per second and node.
    )


def answer(trials: pl.DataFrame) -> str:
    """Say what the databases give up in the longest partition of the largest cluster."""
    nodes = trials["nodes"].max()
    trials = trials.filter(nodes=nodes)
    longest_us = trials["duration_us"].max()
    sentences = []
    for label in trials["label"].unique(maintain_order=True):
        own = trials.filter(label=label)
        available = own.filter(duration_us=longest_us)["availability_during_minority"].mean()
        sentence = f"{label} serves a mean of {available:.0%} of the minority's requests"
        if first_us := own.filter(pl.col("lost_writes") > 0)["duration_us"].min():
            sentence += f", and first loses writes at {first_us / 1e6:g} s"
        sentences.append(f"{sentence}.")
    lossy = trials.filter(pl.col("lost_writes") > 0)["label"].n_unique()
    return (
        f"On {nodes} nodes, {lossy} of {len(sentences)} configurations lose acknowledged writes in "
        f"partitions of up to {longest_us / 1e6:g} s. In the longest one, {' '.join(sentences)}"
    )


if __name__ == "__main__":
    results = capray.run_sweep_script(build_sweep, __doc__)
    print(answer(results.frame()))
    print("Plot:", capray.plot_curves(results, results.path / "plot.html", metrics=METRICS))
