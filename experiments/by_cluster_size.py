"""How do availability, stale reads and message cost change from 3 to 100 nodes?

    python experiments/by_cluster_size.py

The script isolates just under half of the nodes, including the leader if there is one, for 20 s.
The cluster as a whole receives 25 requests per second at every size, so that only the number of
nodes changes. Every node of etcd and ZooKeeper votes, which real deployments avoid above 7 nodes.

By default every node is a Ray actor, and all messages pass through a network actor, which applies
the partition. Every engine gives identical results, and `--engine local` needs no Ray cluster.
"""

import argparse

import capray

REQUESTS_PER_SECOND = 25
METRICS = ["availability_during", "stale_share_ordered_during", "messages_per_op"]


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
    capray.Variant(label="ZooKeeper", policy="zookeeper", shape="leader-minority"),
    capray.Variant(label="Single server", policy="rdbms", shape="leader-minority"),
    cassandra("QUORUM"),
    cassandra("ONE"),
)


def build_sweep(small: bool) -> capray.Sweep:
    """Return the trials to run: configurations x cluster sizes x seeds."""
    # Each size has its own grid, because the request rate is set per node.
    grids = tuple(
        capray.Grid(
            nodes=(nodes,),
            durations=("2s" if small else "20s",),
            base={"workload": {"rate": REQUESTS_PER_SECOND / nodes, "keys": 5}},
        )
        for nodes in ((3, 5) if small else (3, 5, 9, 25, 100))
    )
    return capray.Sweep(
        name="by-cluster-size-ci" if small else "by-cluster-size",
        variants=CONFIGURATIONS,
        grids=grids,
        seeds=1 if small else 3,
        after_us=2_000_000 if small else 5_000_000,  # Clients continue after the partition heals.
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
    command = f"python experiments/by_cluster_size.py --scale {args.scale} --engine {args.engine}"
    try:
        digest, rows = capray.run_sweep(
            sweep, out, engine=args.engine, address=args.address, command=command
        )
    except capray.InputError as error:
        parser.exit(2, f"{parser.prog}: {error}\n")
    plot = capray.plot_curves(out, f"{out}/plot.html", metrics=METRICS)
    print(f"{len(rows)} trials, digest {digest}. Plot: {plot}")
