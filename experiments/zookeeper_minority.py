"""How long does a partitioned ZooKeeper minority serve stale reads, and how long is the write
outage?

    python experiments/zookeeper_minority.py --tick-time 1s 2s --sync-limit 5 --json

The script measures both times for several values of tickTime and syncLimit. A follower's connection
to its leader times out after syncLimit x tickTime without a message. A leader steps down at the
first tick at which it has had no quorum of synced followers for that long (Learner and Leader.lead
in ZooKeeper 3.8). A minority therefore serves local reads for that time, and a partitioned leader
for up to two more ticks. A majority that lost its leader accepts no writes for the same time plus
an election.

There are 5 servers with one client each, and a client sends 20 operations per second (Poisson, half
reads, 5 keys). Two nodes are partitioned from the other three. With `follower_cut` the leader is in
the majority, and with `leader_cut` it is in the minority. A partition begins at a random point of
the leader's tick. Without `--durations`, it lasts 3 ticks and 10 s longer than the limit.

`capray experiment real_servers` compares the model with real servers. To adapt a copy, edit the
constants at its top.
"""

import sys
from argparse import ArgumentParser, Namespace
from itertools import product

import polars as pl

import capray

TICK, LIMIT = "2s", 5  # The defaults in zoo_sample.cfg of ZooKeeper 3.8.
# Each setting varies by itself, while the other keeps its default.
TICKS = {
    "ci": ["1s", "2s"],
    "default": ["500ms", "1s", "2s", "4s"],
    "full": ["250ms", "500ms", "1s", "2s", "3s", "4s", "6s"],
}
LIMITS = {"ci": [2, 5], "default": [2, 3, 5, 10], "full": [1, 2, 3, 5, 7, 10, 15]}
# Each variant has a partition topology and the side on which it leaves the leader.
VARIANTS = {"follower_cut": ("majority", "majority"), "leader_cut": ("leader-minority", "minority")}
WORKLOAD = {"rate": 20, "keys": 5}  # The rate is in requests per second and node.
# The links and the disks are those of the real servers.
LINK = {"floor_us": 60, "latency": {"shape": "exponential", "mean_us": 40}, "rto_us": 200_200}
BASE = {"link": LINK, "disk": "fsync-2ms", "quiet": "1s", "workload": WORKLOAD}
SILENCE_US = 1_000_000  # A server that has served no read for this long has stopped.
SERVES = "minority_serves_us"
METRICS = {
    SERVES: "Minority serves reads for",
    "staleness_max_ordered": "Stalest read",
    "failover_write": "Majority's first write after",
}
TITLE = "How long ZooKeeper takes to detect a network partition"
FIGURE = {"metrics": list(METRICS), "x": "configuration", "by": "leader", "title": TITLE}


@capray.describe_metric(SERVES, title=METRICS[SERVES])
def time_minority_reads(record: capray.Record) -> dict[str, int | None]:
    """Return the time from the partition's start to the minority's last successful read in it.

    The time is unknown if the minority served no read, or if it still served reads at the heal.
    """
    [partition] = record.faults
    minority = min(partition.groups, key=len)
    reads = [op for op in record.history if op.f == "read" and op.type == "ok"]
    times = [op.complete for op in reads if op.node in minority and op.complete < partition.until]
    last = max(times, default=0)
    has_stopped = partition.at <= last < partition.until - SILENCE_US
    return {SERVES: last - partition.at if has_stopped else None}


def add_options(parser: ArgumentParser) -> None:
    """Add the options for tickTime, syncLimit and the leader's side."""
    add, default = parser.add_argument, "The default depends on --scale."
    help_text = f"The values of tickTime. Each is combined with each --sync-limit. {default}"
    add("--tick-time", nargs="+", help=help_text)
    add("--sync-limit", nargs="+", type=int, help=f"The values of syncLimit, in ticks. {default}")
    help_text = "Whether the leader is in the majority (follower_cut) or the minority (leader_cut)."
    add("--variant", nargs="+", choices=list(VARIANTS), default=list(VARIANTS), help=help_text)


def require(is_valid: object, option: str, value: object, accepted: str) -> None:
    """Raise InputError for the value of an option unless it `is_valid`."""
    if not is_valid:
        raise capray.InputError(f"{option}: {value!r} is not accepted; it takes {accepted}")


def build_sweep(options: Namespace, *, nodes=(5,), durations=()) -> capray.Sweep:
    """Return the trials to run: pairs of tickTime and syncLimit x the leader's sides."""
    sizes = ",".join(map(str, nodes))
    require(len(nodes) == 1 and nodes[0] >= 3, "nodes", sizes, "one size of at least 3")
    for length in durations:
        require(capray.duration_us(length, "durations"), "durations", length, "a duration above 0")
    pairs = [*product(TICKS[options.scale], [LIMIT]), *product([TICK], LIMITS[options.scale])]
    if options.tick_time or options.sync_limit:
        pairs = list(product(options.tick_time or [TICK], options.sync_limit or [LIMIT]))
    variants, grids = [], []
    for (tick, limit), name in product(dict.fromkeys(pairs), dict.fromkeys(options.variant)):
        tick_us = capray.duration_us(tick, "tick-time")
        require(tick_us, "tick-time", tick, "a duration above 0")
        require(limit >= 1, "sync-limit", limit, "at least 1 tick")
        (shape, side), timeout = VARIANTS[name], f"tickTime {tick}, syncLimit {limit}"
        variant = capray.Variant(
            label=f"{name}, {timeout}",
            name=f"ZooKeeper, leader in the {side}, {timeout}",
            policy="zookeeper",
            shape=shape,
            settings={"tick_time": tick, "sync_limit": limit},
            about={"leader": f"leader in the {side}", "timeout": timeout},
        )
        lengths = durations or [f"{((limit + 3) * tick_us + 10_000_000) / 1e6:.15g}s"]
        variants.append(variant)
        grids.append(capray.Grid(nodes=nodes, durations=lengths, labels=[variant.label]))
    return capray.Sweep(
        name="zookeeper-minority",
        variants=variants,
        grids=grids,
        at="10s",
        after="20s",
        base=BASE,
        measures=[time_minority_reads],
    )


def answer(results: capray.Results) -> str:
    """Give the times of the longest partition, with the default settings if they ran."""
    means = results.summary(*METRICS)
    is_default = pl.col("timeout") == f"tickTime {TICK}, syncLimit {LIMIT}"
    point = means.sort(is_default, "duration_us").row(-1, named=True)
    lines = [f"With {point['timeout']}, in a partition of {point['duration_s']:g} s:"]
    for own in means.filter(timeout=point["timeout"], duration=point["duration"]).partition_by(
        "leader"
    ):
        serves, stalest, first_write = own["text"]
        reads = f"kept serving reads for {serves}"
        if own.filter(metric=SERVES, reading="exact").is_empty():
            reads = "was not seen to stop serving reads"
        lines.append(
            f"With the {own['leader'][0]}, the minority {reads}. The stalest read's age was "
            f"{stalest}, and the time to the majority's first write was {first_write}."
        )
    return "\n".join(lines)


def table(results: capray.Results) -> pl.DataFrame:
    """Return the mean of each metric at each point."""
    point = {"timeout": "Settings", "leader": "Leader", "duration": "Partition"}
    means = results.summary(*METRICS).pivot("metric", index=list(point), values="text")
    return means.with_columns(pl.col("leader").str.split(" ").list.last()).rename(point | METRICS)


STUDY = capray.Study(
    question="How long does ZooKeeper take to detect a network partition?",
    sweep=build_sweep,
    options=add_options,
    answer=answer,
    table=table,
    seeds={"ci": 3, "default": 6, "full": 40},
    engine="tasks",  # The 84 busy trials would take several minutes on node actors.
)

if __name__ == "__main__":
    results = capray.run_sweep_script(STUDY, __doc__)
    print(
        "Plot:", capray.plot_curves(results, results.path / "plot.html", **FIGURE), file=sys.stderr
    )
