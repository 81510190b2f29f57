"""What does each database give up as a network partition gets longer?

    python experiments/by_partition_duration.py

The script isolates 2 of 5 nodes, including the leader if there is one, for 2 to 60 s. It plots
availability, stale reads and lost writes against the duration of the partition. Redis can lose writes in
a partition shorter than down-after-milliseconds (30 s), because TCP's backoff keeps its connections
silent after the partition heals. `capray sweep` runs more databases and more cluster sizes.

The script's default engine is `actors`, so every trial runs with one Ray actor for each node, and
all messages pass through a network actor, which applies the partition. Every engine gives identical
results, and `--engine local` needs no Ray.
"""

import polars as pl

import capray


def cassandra(level: str) -> capray.Variant:
    """Return Cassandra with a replica on every node, reading and writing at `level`."""
    settings = {
        "replication_factor": "nodes",
        "read_consistency": level,
        "write_consistency": level,
    }
    return capray.Variant(label=f"Cassandra {level}, RF=n", policy="cassandra", settings=settings)


CONFIGURATIONS = (
    capray.Variant(label="etcd", policy="etcd", shape="leader-minority"),
    capray.Variant(label="Redis Sentinel", policy="redis", shape="leader-minority"),
    cassandra("QUORUM"),
    cassandra("ONE"),
)


def build_sweep(small: bool) -> capray.Sweep:
    """Return the trials to run: configurations x partition durations x seeds."""
    seconds = (2, 5) if small else (2, 5, 10, 15, 20, 26, 27, 32, 40, 60)
    durations = tuple(f"{length}s" for length in seconds)
    return capray.Sweep(
        name="by-partition-duration-ci" if small else "by-partition-duration",
        variants=CONFIGURATIONS,
        grids=(capray.Grid(nodes=(5,), durations=durations),),
        seeds=1 if small else 3,
        # Clients continue after the partition heals, so that the old primary has time to step down.
        after_us=2_000_000 if small else 20_000_000,
        base={"workload": {"rate": 5, "keys": 5}},  # The rate is in requests per second and node.
    )


def answer(trials: pl.DataFrame) -> str:
    """Say what each database gives up in the longest partition, and when it starts to lose writes."""
    longest_us = trials["duration_us"].max()
    served, losses = [], []
    for variant in CONFIGURATIONS:
        own = trials.filter(label=variant.label)
        longest = own.filter(duration_us=longest_us)
        share = f"{longest['availability_during_minority'].mean():.0%} with {variant.label}"
        stale = longest["stale_share_ordered_during_minority"].max()
        served.append(f"{share} (up to {stale:.0%} stale reads)" if stale else share)
        if first_us := own.filter(pl.col("lost_writes") > 0)["duration_us"].min():
            losses.append(
                f"{variant.label} first loses acknowledged writes at {first_us / 1e6:g} s"
            )
    return (
        f"In a {longest_us / 1e6:g} s partition, the minority side's availability is "
        f"{', '.join(served[:-1])} and {served[-1]}. "
        f"{', '.join(losses) or 'No trial lost an acknowledged write'}."
    )


if __name__ == "__main__":
    results = capray.run_sweep_script(build_sweep, __doc__)
    print(answer(results.frame()))
    print("Plot:", capray.plot_curves(results, results.path / "plot.html"))
