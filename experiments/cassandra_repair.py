"""How do hinted handoff and read repair make Cassandra's replicas converge after a partition?

    python experiments/cassandra_repair.py
    python experiments/cassandra_repair.py --ablation --scale ci --engine local

The script splits 5 nodes into groups of 2 and 3, and turns each mechanism on and off. Every node
stores every key. Each of 40 keys is written once during the partition, at consistency level ONE, so
one side misses that write. Nothing is written after the partition heals, because a new write would
bring a key's replicas together and hide whether a mechanism did. Clients read at QUORUM throughout,
because a read at ONE asks a single replica and so finds nothing to repair. The clients stop
60 s after the heal.

`--ablation` adds anti-entropy repair, and hint windows that are too short, under a usual workload.
Each of 60 keys then has three replicas, and popular keys are still written for 20 s after the heal.
After a quiet minute, every node reads every key. A trial that only those reads repair does not count
as converged. Anti-entropy runs every 20 s here, whereas operators usually run it weekly.

The script's default engine is `actors`, so every trial runs with one Ray actor for each node, and
all messages pass through a network actor, which applies the partition. Every engine gives identical
results, and `--engine local` needs no Ray. The ablation is much faster with `--engine tasks`.
"""

import sys
from argparse import ArgumentParser, Namespace
from itertools import compress, product

import polars as pl

import capray

NODES = 5
KEYS = 40
START_US = 2_000_000
READ_LEVEL = "QUORUM"
TITLE = f"Repair after a network partition, with reads at {READ_LEVEL}"
METRICS = ["convergence", "stale_read_fraction_after"]
# For each configuration, whether it has hinted handoff and whether it has read repair.
MECHANISMS = {
    "Hints and read repair": (True, True),
    "Hints only": (True, False),
    "Read repair only": (False, True),
    "Neither": (False, False),
}
# The remaining constants belong to `--ablation`.
PARTS = ["hints", "read repair", "anti-entropy"]
WORKLOAD = {"rate": 4, "keys": 60, "key_distribution": "zipfian", "read_share": 0.7}
WINDOWS = {
    "ci": ["10s", "3h"],
    "default": ["5s", "15s", "30s", "60s", "3h"],
    "full": ["2s", "5s", "10s", "15s", "30s", "60s", "120s", "300s", "3h"],
}
DURATIONS = {
    "ci": ["20s", "60s"],
    "default": ["2s", "10s", "20s", "60s", "120s"],
    "full": ["1s", "2s", "5s", "10s", "20s", "43s", "60s", "90s", "120s", "300s"],
}


def cassandra(label: str, hints: bool, read_repair: bool, **more: object) -> capray.Variant:
    """Return Cassandra with the given repair mechanisms and further settings."""
    settings = {
        "replication_factor": 3,
        "write_consistency": "ONE",
        "read_consistency": READ_LEVEL,
        "hinted_handoff": hints,
        "read_repair": "blocking" if read_repair else "none",
    }
    name = f"Cassandra, {label.lower()}"
    return capray.Variant(label=label, name=name, policy="cassandra", settings=settings | more)


def writes_during(duration: str, nodes: int) -> list[dict]:
    """Return one write for each key, spread evenly over the nodes and the partition."""
    step_us = capray.duration_us(duration, "durations") // (KEYS + 1)
    if not step_us:
        raise capray.InputError(f"durations: {duration} has no room for the writes; try 1s or more")
    return [
        {
            "at_us": START_US + (key + 1) * step_us,
            "node": key % nodes,
            "f": "write",
            "key": f"k{key}",
            "value": "new",
        }
        for key in range(KEYS)
    ]


def build_sweep(options: Namespace, *, nodes=(NODES,), durations=()) -> capray.Sweep:
    """Return the trials to run: mechanisms x partition durations x seeds."""
    if options.ablation or options.window or options.repair_every:
        return build_ablation(options, nodes, durations or DURATIONS[options.scale])
    small = options.scale == "ci"
    durations = durations or (("3s", "5s") if small else ("5s", "10s", "20s", "40s"))
    # Each point has its own grid, because the times and the nodes of the writes depend on it.
    grids = tuple(
        capray.Grid(
            nodes=[size], durations=[length], base={"requests": writes_during(length, size)}
        )
        for size in nodes
        for length in durations
    )
    replicas = nodes[0] if len(nodes) == 1 else "nodes"  # This word stands for each size in turn.
    return capray.Sweep(
        name="cassandra-repair",
        variants=[cassandra(it, *MECHANISMS[it], replication_factor=replicas) for it in MECHANISMS],
        grids=grids,
        at_us=START_US,
        after="30s" if small else "60s",  # Read repair needs time until every key has been read.
        base={"workload": {"rate": 5, "keys": KEYS, "read_share": 1}},
    )


def build_ablation(options: Namespace, nodes, durations) -> capray.Sweep:
    """Return all combinations of the three mechanisms, and hints alone with each window."""
    every, windows = options.repair_every or "20s", options.window or WINDOWS[options.scale]
    lengths = {"durations": durations, "window": windows, "repair-every": [every]}
    for option, values in lengths.items():
        if not all(capray.duration_us(length, option) for length in values):
            raise capray.InputError(f"{option}: '0s' is not accepted; it takes a duration above 0")
    if min(nodes) < 3:
        accepted = "at least 3, which is the replication factor"
        raise capray.InputError(f"nodes: {min(nodes)} is not accepted; it takes {accepted}")
    variants = []
    for switches in product((False, True), repeat=len(PARTS)):
        label = " + ".join(compress(PARTS, switches)) or "nothing"
        interval = every if switches[-1] else "0s"
        variants.append(cassandra(label, *switches[:2], anti_entropy_interval=interval))
    for window in windows:
        variants.append(cassandra(f"hint window {window}", True, False, max_hint_window=window))
    return capray.Sweep(
        name="repair-ablation",
        variants=variants,
        nodes=nodes,
        durations=durations,
        seeds=5,
        after="20s",
        base={"quiet_us": 60_000_000, "workload": WORKLOAD},
    )


def add_options(parser: ArgumentParser) -> None:
    """Add the options of the ablation."""
    add = parser.add_argument
    add("--ablation", action="store_true", help="Also try anti-entropy repair and hint windows.")
    add("--window", action="append", help="A hint window of the ablation. Repeat it for several.")
    add(
        "--repair-every", help="The ablation's interval of anti-entropy repair. The default is 20s."
    )


def watched_us(results: capray.Results) -> int:
    """Return the time after the heal in which convergence counts, which excludes the final reads."""
    sweep = results.manifest()["spec"]
    return sweep["after_us"] + sweep["base"].get("quiet_us", 0)


def count_converged(trials: pl.DataFrame, within_us: int) -> str:
    """Count the trials that converged in time, unless none of them could measure that time."""
    is_measured = capray.format_mean(trials, "convergence") != "n/a"
    count = (trials["convergence_us"] < within_us).sum() if is_measured else "an unknown number"
    return f"{count} of {len(trials)}"


def answer(results: capray.Results) -> str:
    """Say with which mechanisms the replicas converged in every trial, and with which they did not."""
    within_us = watched_us(results)
    groups: dict[str, list[str]] = {}
    for own in results.frame().partition_by("label"):
        groups.setdefault(count_converged(own, within_us), []).append(f'"{own["label"][0]}"')
    counts = (f"in {count} trials with {' or '.join(labels)}" for count, labels in groups.items())
    return f"Within {within_us / 1e6:g} s of the heal, replicas converged {', and '.join(counts)}."


def table(results: capray.Results) -> list[list[str]]:
    """Return the mean of each metric at each point."""
    rows = [
        ["Repair", "Nodes", "Partition", "Converged", "Time to converge", "Stale reads afterwards"]
    ]
    within_us = watched_us(results)
    for point, own in results.frame().group_by("label", "nodes", "duration", maintain_order=True):
        means = (capray.format_mean(own, metric) for metric in METRICS)
        rows.append([*map(str, point), count_converged(own, within_us), *means])
    return rows


STUDY = capray.Study(
    question=__doc__.partition("\n")[0],
    sweep=build_sweep,
    options=add_options,
    answer=answer,
    table=table,
    seeds={"ci": 1, "default": 3, "full": 30},
)

if __name__ == "__main__":
    results = capray.run_sweep_script(STUDY, __doc__)
    if results.frame()["availability_write"].max():
        is_ablation = "repair-ablation" in results.manifest()["spec"]["name"]
        metrics = [*METRICS, "divergence_final"] if is_ablation else METRICS
        plot = capray.plot_curves(results, results.path / "plot.html", metrics=metrics, title=TITLE)
        print("Plot:", plot, file=sys.stderr)
    else:
        print("No write succeeded, so there is no repair to plot.", file=sys.stderr)
