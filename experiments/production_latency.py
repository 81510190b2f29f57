"""How do databases behave with the latencies and partition durations that were measured in
production?

    python experiments/production_latency.py --links ymmr wan --scale ci

The script partitions Cassandra, ZooKeeper and a single server. Their links have the latency
distributions that Bailis et al. (PBS, VLDB 2012) fitted to databases at LinkedIn and Yammer and to a
wide-area network. The partitions last 43 s and 90 s, as in GitHub's incidents of 2018 and 2012.
Further durations are sampled from a lognormal fit of the repair times of software-related partitions
in the CENIC network (Turner et al. 2010, median 2.7 min). `--durations` also accepts the
distributions `cenic-software` and `incidents`.

To adapt a copy, edit the constants at its top.
"""

import sys
from argparse import ArgumentParser, Namespace

import polars as pl

import capray

EVERY_NODE = {"replication_factor": "nodes", "strategy": "simple"}  # This holds across regions too.
ONE = EVERY_NODE | {"read_consistency": "ONE", "write_consistency": "ONE"}
QUORUM = EVERY_NODE | {"read_consistency": "QUORUM", "write_consistency": "QUORUM"}
# Each configuration has a policy, its settings and the partition's topology.
DATABASES = {
    "cassandra ONE": ("cassandra", ONE, "majority"),
    "cassandra QUORUM": ("cassandra", QUORUM, "majority"),
    "zookeeper": ("zookeeper", {}, "leader-minority"),
    "rdbms": ("rdbms", {}, "leader-minority"),
}
LINKS = {
    "ci": ["lnkd-disk", "ymmr"],
    "default": ["lnkd-ssd", "lnkd-disk", "ymmr", "wan"],
    "full": ["lnkd-ssd", "lnkd-disk", "ymmr", "wan", "wan-3dc"],
}
DURATIONS = {  # The trials without a partition show how the link affects a healthy cluster.
    "ci": ["0s", "43s"],
    "default": ["0s", "43s", "90s", "cenic-software"],
    "full": ["0s", "43s", "90s", "cenic-software", "incidents"],
}
RATE = {"ci": 1.0, "default": 1.0, "full": 2.0}  # The requests per second and node.
LEAST_REQUESTS = 30  # A comparison needs this many requests during each partition.
LATENCIES = {"latency_p50_read": "Median read", "latency_p50_write": "Median write"}
SIDES = {
    "availability_during_minority": "Minority's availability",
    "availability_during_majority": "Majority's availability",
}
NOTES = {
    "cassandra ONE": (
        "Theory predicts AP. Both sides stay available, reads become stale, and writes conflict. "
        "The replicas converge after the partition heals. Reads that are sent across the "
        "partition time out until the failure detector marks the other side down, after about 20 "
        "s."
    ),
    "cassandra QUORUM": (
        "Theory predicts CP. The minority has no quorum and is unavailable. The majority keeps "
        "accepting writes, but its reads all succeed only once they are no longer sent across "
        "the partition. No read is stale."
    ),
    "zookeeper": (
        "Theory predicts CP. The leader is in the minority. No server detects the partition for "
        "syncLimit x tickTime = 10 s, so writes stop on both sides. The majority then elects a "
        "leader and recovers, and the minority rejects requests. After a longer partition the "
        "minority recovers later, because TCP's retransmission timeouts have doubled more often."
    ),
    "rdbms": (
        "Theory predicts CA. The server is in the minority, and only the clients on its side are "
        "served, however many clients are on the other side."
    ),
}


def add_options(parser: ArgumentParser) -> None:
    """Add the option for the links."""
    help_text = "The link presets, such as ymmr or wan. The default depends on --scale."
    parser.add_argument("--links", nargs="+", help=help_text)


def build_sweep(options: Namespace, *, nodes=(5,), durations=()) -> capray.Sweep:
    """Return the trials to run: links x databases x cluster sizes x partition durations."""
    variants = [
        capray.Variant(
            label=f"{name}, {link}",
            policy=policy,
            settings=settings,
            shape=shape,
            base={"link": link},
            about={"database": name, "link": link},
            note=NOTES.get(name, ""),
        )
        for link in dict.fromkeys(options.links or LINKS[options.scale])
        for name, (policy, settings, shape) in DATABASES.items()
    ]
    return capray.Sweep(
        name="production-latency",
        variants=variants,
        nodes=nodes,
        durations=durations or DURATIONS[options.scale],
        base={"workload": {"rate": RATE[options.scale], "keys": 5}},
    )


def read_means(results: capray.Results) -> pl.DataFrame:
    """Return the latencies without a partition, and the availabilities in the first partition."""
    # An even split has no minority and majority, so all of its clients count together.
    has_sides = SIDES.keys() <= set(results.frame().columns)
    means = results.summary(*LATENCIES, *(SIDES if has_sides else ["availability_during"]))
    is_healthy = pl.col("duration_us") == 0
    first = pl.col("duration").filter(~is_healthy).first()
    is_latency = pl.col("metric").is_in(list(LATENCIES))
    return means.filter(pl.when(is_latency).then(is_healthy).otherwise(pl.col("duration") == first))


def answer(results: capray.Results) -> str:
    """Say how far the database and the link move the availability, and give the latencies' range."""
    means = read_means(results)
    shares = means.filter(pl.col("metric").str.starts_with("availability"))
    sentences = []
    trials = results.frame().filter(pl.col("duration").is_in(shares["duration"].to_list()))
    if len(trials) and trials["operations_during"].min() < LEAST_REQUESTS:
        sentences.append("The partition had too few requests to compare the availabilities.")
        shares = shares.clear()
    for varied, fixed in (("database", "link"), ("link", "database")):
        if shares[varied].n_unique() > 1 and not shares["mean"].has_nulls():
            groups = shares.group_by(fixed, "metric", "nodes")
            spread = groups.agg(pl.max("mean") - pl.min("mean"))["mean"].max()
            sentences.append(
                f"The {varied} changed the availability during a partition by up to "
                f"{100 * spread:.0f} percentage points."
            )
    writes = means.filter(metric="latency_p50_write").sort("mean")
    if len(writes) and not writes["mean"].has_nulls():
        ends = [f'{it["text"]} with "{it["label"]}"' for it in writes.to_dicts()]
        span = f"ranged from {ends[0]} to {ends[-1]}" if ends[1:] else f"was {ends[0]}"
        sentences.append(f"Without a partition, the median write latency {span}.")
    if len(shares):
        sentences.append(f"The table shows the partition of {shares['duration'][0]}.")
    return " ".join(sentences)


def table(results: capray.Results) -> pl.DataFrame:
    """Return each configuration's healthy latencies and its availability in the first partition."""
    point = {"label": "Configuration, link", "nodes": "Nodes"}
    means = read_means(results).pivot("metric", index=list(point), values="text")
    headings = point | LATENCIES | SIDES | {"availability_during": "Availability"}
    return means.sort("label", "nodes").rename(headings, strict=False)


STUDY = capray.Study(
    question="How do databases behave with production latencies and partition durations?",
    sweep=build_sweep,
    options=add_options,
    answer=answer,
    table=table,
    seeds={"ci": 3, "default": 8, "full": 40},
    engine="tasks",  # The 512 trials would take many minutes on node actors.
)

if __name__ == "__main__":
    results = capray.run_sweep_script(STUDY, __doc__)
    print("Plot:", capray.plot_curves(results, results.path / "plot.html"), file=sys.stderr)
