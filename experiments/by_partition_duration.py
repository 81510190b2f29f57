"""What does each database give up as a network partition gets longer?

    python experiments/by_partition_duration.py

The script isolates 2 of 5 nodes, including the leader if there is one, for 2 to 60 s. It plots
availability, stale reads and lost writes against the duration of the partition. Redis loses writes
only if the partition outlasts down-after-milliseconds (30 s), because no failover happens earlier.

By default every node is a Ray actor, and all messages pass through a network actor, which applies
the partition. Every engine gives identical results, and `--engine local` needs no Ray cluster.
"""

import argparse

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
    durations = ("2s", "5s") if small else ("2s", "10s", "20s", "40s", "60s")
    return capray.Sweep(
        name="by-partition-duration-ci" if small else "by-partition-duration",
        variants=CONFIGURATIONS,
        grids=(capray.Grid(nodes=(5,), durations=durations),),
        seeds=1 if small else 3,
        # Clients continue after the partition heals, so that the old primary has time to step down.
        after_us=2_000_000 if small else 20_000_000,
        base={"workload": {"rate": 5, "keys": 5}},  # The rate is in requests per second and node.
    )


if __name__ == "__main__":
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument(
        "--engine",
        default="actors",
        choices=["actors", "mixed", "tasks", "local"],
        help="where the trials run (default: actors)",
    )
    parser.add_argument("--address", help="the Ray cluster to use (default: start a local cluster)")
    parser.add_argument(
        "--scale",
        default="default",
        choices=["default", "ci"],
        help="ci runs only a few short trials",
    )
    parser.add_argument(
        "--out", help="the results directory (default: results/ plus the sweep's name)"
    )
    args = parser.parse_args()

    sweep = build_sweep(small=args.scale == "ci")
    out = args.out or f"results/{sweep.name}"
    command = (
        f"python experiments/by_partition_duration.py --scale {args.scale} --engine {args.engine}"
    )
    try:
        digest, rows = capray.run_sweep(
            sweep, out, engine=args.engine, address=args.address, command=command
        )
    except capray.InputError as error:
        parser.exit(2, f"{parser.prog}: {error}\n")
    plot = capray.plot_curves(out, f"{out}/plot.html")
    print(f"{len(rows)} trials, digest {digest}. Plot: {plot}")
