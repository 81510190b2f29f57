"""Which results of the main experiment depend on its workload and on its partition?

    python experiments/sensitivity.py

The script repeats the main experiment's 60 s partition for one configuration of each database. It
changes one thing at a time: the request rate, the number of keys, the leader's side, or the servers
that the clients can reach. It prints a table for each metric, with a column for each change.
"""

import sys
from argparse import Namespace
from contextlib import redirect_stdout

import polars as pl
from msgspec.structs import replace

import capray
from capray.commands.terminal.stdout import print_table
from capray.report.prose.headline import format_mean_count
from capray.studies.partition_sweep import SET_UPS
from capray.theme import percent

NODES = 5
DATABASES = {  # These are the names of the rows, by their labels in the main experiment.
    "redis": "Redis Sentinel",
    "mysql, semisync": "MySQL semisync",
    "kafka, leader confirms": "Kafka acks=1",
    "mongodb, w=1": "MongoDB w:1",
    "patroni, primary in minority": "Patroni async",
    "cassandra ONE, RF n": "Cassandra ONE",
    "zookeeper, leader in minority": "ZooKeeper",
    "etcd": "etcd",
}
WORKLOAD = {"rate": 5, "keys": 5}  # The rate is in requests per second and node.
CHANGES = {  # Each change replaces fields of a `Variant`.
    "No change": {},
    "Fifth of the rate": {"base": {"workload": WORKLOAD | {"rate": 1}}},
    "1 key": {"base": {"workload": WORKLOAD | {"keys": 1}}},
    # A final read of every key on every node would cost more than the rest of the trial.
    "5,000 keys": {"base": {"workload": WORKLOAD | {"keys": 5000}, "final_reads": False}},
    "Leader in majority": {"shape": "majority"},
    "Clients reach all": {"base": {"clients": [{"name": "app", "count": NODES}]}},
}
SKIPPED = "Kafka acks=1: 5,000 keys"  # Each of Kafka's keys is a topic partition of its own.
TABLES = {
    "Availability for all clients": ("availability_during", percent),
    "Stale reads": ("stale_share_ordered_during", percent),
    "Lost writes": ("lost_writes", format_mean_count),
    "RPO": ("lost_write_time_us", lambda us: f"{format_mean_count(us / 1e6)} s"),
}


def build_sweep(options: Namespace) -> capray.Sweep:
    """Return the trials to run: databases x changes."""
    is_short = options.scale == "ci"
    by_label = {variant.label: variant for variant in SET_UPS}
    variants = [
        replace(by_label[label], label=f"{name}: {change}", name="", note="", about={}, **fields)
        for label, name in DATABASES.items()
        if not is_short or label == "mysql, semisync"
        for change, fields in CHANGES.items()
    ]
    return capray.Sweep(
        name="sensitivity",
        variants=[variant for variant in variants if variant.label != SKIPPED],
        grids=[capray.Grid(nodes=[NODES], durations=["20s" if is_short else "60s"])],
        after="20s",
        base={"workload": WORKLOAD},
    )


def tabulate(trials: pl.DataFrame, title: str) -> list[list[str]]:
    """Return one of the `TABLES` as means over the seeds, beginning with its headings.

    A database has no row if the metric is zero in all its trials.
    """
    column, format_value = TABLES[title]

    def cell(label: str) -> str:
        values = trials.filter(label=label)[column]
        if values.is_empty():
            return "not run"
        return "unknown" if values.has_nulls() else format_value(values.mean())

    table = [[title, *CHANGES]]
    for name in DATABASES.values():
        if trials.filter(pl.col("label").str.starts_with(f"{name}: "))[column].ne_missing(0).any():
            table.append([name, *(cell(f"{name}: {change}") for change in CHANGES)])
    return table


STUDY = capray.Study(
    question=__doc__.partition("\n")[0],
    sweep=build_sweep,
    seeds={"ci": 1, "default": 5, "full": 20},
)

if __name__ == "__main__":
    trials = capray.run_sweep_script(STUDY, __doc__).frame()
    with redirect_stdout(sys.stderr):  # With --json, standard output has only JSON.
        for title in TABLES:
            print()
            print_table(tabulate(trials, title))
