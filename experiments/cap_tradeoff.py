"""What do CA, CP and AP databases give up as a partition gets longer and a cluster gets larger?

    python experiments/cap_tradeoff.py

Each cluster spans three zones, and a network partition isolates the leader's zone. plot.html shows
each side's availability, the stale reads, the lost and overwritten writes and the time to converge at
every point. over-time.html shows what happened during the longest partition and after it.
`--scale full` adds clusters of 99 nodes and more seeds. `--policy postgres` runs PostgreSQL, and
`--policy cp,all-vote` compares ZooKeeper's three voters with an ensemble in which all nodes vote.

Options such as `--policy cp,ap --nodes 6,51 --durations 5s,30s` run other points, and
`--durations 2s..120s:2s` shows how the time to converge jumps. To adapt a copy, edit the constants at
its top. `capray policies` lists the databases.
"""

import sys
from argparse import Namespace

import capray

PARTITION = "leader-zone"  # This topology isolates the one of three zones that has the leader.
# Nodes 0, 1 and 2 are in different zones, and node 0 is MySQL's first primary.
MYSQL = {"replication": "semisync", "client_hosts": [0, 1, 2]}
FAILOVER = {"promote_after": "15s", "failover_tool_node": 1, "errant_transactions": "discard"}
QUORUM = {"read_consistency": "QUORUM", "write_consistency": "QUORUM"}
PATRONI = {"use_pg_rewind": True}  # Without it, a former primary that has diverged cannot rejoin.
VOTERS = 3  # ZooKeeper's other nodes are observers, as in most large ensembles.
DURATIONS = ["5s", "10s", "20s", "40s", "60s"]
SIZES = {"ci": [3, 9], "default": [3, 9, 30], "full": [3, 9, 30, 99]}
SEEDS = {"ci": 1, "default": 3, "full": 8}
# With a longer timeout, a request could wait until the partition has healed, and then succeed.
WORKLOAD = {"total_rate": 24, "read_share": 0.5, "keys": 250, "deadline": "200ms"}
METRICS = [
    "availability_during_minority",
    "availability_during_majority",
    "stale_read_fraction_during",
    "lost_write_time",
    "discarded_writes",
    "convergence",
]
# A label identifies stored trials, so these configurations get a fuller name for display.
NAMES = {
    "MySQL without failover (CA)": f"MySQL {MYSQL['replication']} without failover (CA)",
    "MySQL with failover": f"MySQL {MYSQL['replication']} with failover",
    "ZooKeeper (CP)": f"ZooKeeper with {VOTERS} voters (CP)",
}


def database(label: str, policy: str, settings: dict, cap: str = "") -> capray.Variant:
    """Return a configuration that the summary describes. `--policy cp` selects `cap="CP"`."""
    shown = {"label": label, "name": NAMES.get(label, ""), "about": {"cap": cap}}
    return capray.Variant(policy=policy, settings=settings, shape=PARTITION, **shown)


CONFIGURATIONS = [
    database("MySQL without failover (CA)", "mysql", MYSQL, cap="CA"),
    database("MySQL with failover", "mysql", MYSQL | FAILOVER),
    database("ZooKeeper (CP)", "zookeeper", {"voters": VOTERS}, cap="CP"),
    database("Cassandra ONE RF=3 (AP)", "cassandra", {}, cap="AP"),
    database("Cassandra QUORUM RF=3", "cassandra", QUORUM),
]
POSTGRES = [
    database("PostgreSQL, Patroni async", "patroni", PATRONI),
    database("PostgreSQL, Patroni sync", "patroni", PATRONI | {"synchronous_mode": True}),
]
ALL_VOTE = [database("ZooKeeper, all nodes vote", "zookeeper", {})]


def build_sweep(options: Namespace, *, nodes=(), durations=()) -> capray.Sweep:
    """Return the trials to run: configurations x cluster sizes x partition durations."""
    if nodes and min(nodes) < 3:
        raise capray.InputError(
            f"nodes: {min(nodes)} is not accepted; it takes 3 or more. See two_nodes.py"
        )
    durations = durations or (["5s", "20s"] if options.scale == "ci" else DURATIONS)
    return capray.Sweep(
        name="cap-tradeoff",
        variants=CONFIGURATIONS,
        grids=[capray.Grid(nodes=nodes or SIZES[options.scale], durations=durations)],
        # A final read of every key on every node would cost more than the rest of the trial.
        base={"zones": 3, "workload": WORKLOAD, "final_reads": False},
    )


STUDY = capray.Study(
    question="What does each database give up?",
    sweep=build_sweep,
    seeds=SEEDS,
    on_request={"postgres": POSTGRES, "all-vote": ALL_VOTE},
)

if __name__ == "__main__":
    results = capray.run_sweep_script(STUDY, __doc__)  # This also writes report.html.
    plot = results.path / "plot.html"
    capray.plot_curves(results, plot, metrics=METRICS, title=STUDY.question)
    print("Plot:", plot, file=sys.stderr)  # With --json, standard output has only JSON.
    over_time = capray.plot_over_time(results, results.path / "over-time.html")
    print("Plot over time:", over_time, file=sys.stderr)
