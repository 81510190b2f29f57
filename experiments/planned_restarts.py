"""What does a planned restart cost, compared with a kill?

    python experiments/planned_restarts.py --engine local
    python experiments/planned_restarts.py --engine real

The first figure compares five procedures on three nodes of each database. The second figure shows
what a network partition costs if it begins while a rolling restart has a follower down.

The databases have default settings, except that etcd, Kafka and Cassandra are set up as the real
servers were. Cassandra has no leader, so node 0 takes that place. Each node's client sends 5 evenly spaced
writes per second, so an outage of up to 0.2 s means that none was seen. A killed or stopped leader
stays down until after the failover, and a rolling restart starts each node again at once.

`--engine real` runs the first figure's trials on real servers, which takes about an hour. The
figure shows them as markers if they are in `planned-restarts-real` beside the simulated results.
"""

import sys
from argparse import Namespace
from collections.abc import Iterator, Sequence
from itertools import product
from typing import Any, NamedTuple

import polars as pl

import capray


class Database(NamedTuple):
    """A configuration with its times in seconds, which are short because real trials wait for them."""

    name: str
    policy: str
    down: int  # A stopped leader stays down for this long, which is enough for a failover.
    rejoin: int  # The trial then continues for this long.
    rolling: int  # A rolling restart of three nodes fits into this time.
    settings: dict[str, Any] | None = None
    has_switchover: bool = True


# These settings describe the real Kafka servers, and the real Cassandra servers, which had just started.
LAYOUT = {"placement_seed": -1, "active_controller": -1, "writeback_seed": -1}
FRESH = {
    "num_tokens": 1,
    "past_reads": 0,
    "fd_max_interval": "2000000s",
    "hint_timers_drift": False,
}
QUORUM = {"read_consistency": "QUORUM", "write_consistency": "QUORUM"}
DATABASES = (
    Database("etcd", "etcd", 5, 5, 15, {"version": "3.4"}),
    Database("ZooKeeper", "zookeeper", 5, 10, 40, has_switchover=False),
    Database("MongoDB", "mongodb", 15, 10, 65),
    Database("Kafka", "kafka", 15, 20, 65, LAYOUT),
    Database("MySQL group", "mysql", 25, 43, 95, {"replication": "group"}),
    Database("Patroni", "patroni", 36, 12, 45),
    Database("Redis", "redis", 36, 20, 40),
    Database("Cassandra", "cassandra", 5, 35, 100, QUORUM | FRESH, has_switchover=False),
)
KILL, CLEAN_STOP = "Kill the leader", "Stop the leader cleanly"
# The fault of each procedure, and its number of trials on real servers.
PROCEDURES: dict[str, tuple[dict[str, Any], int]] = {
    KILL: ({"kind": "crash-process"}, 1),
    CLEAN_STOP: ({"kind": "stop"}, 5),
    "Switchover": ({"kind": "switchover"}, 5),
    "Rolling restart": ({"kind": "rolling-restart"}, 1),
    "Rolling restart with switchover": (
        {"kind": "rolling-restart", "settings": {"switchover_first": True}},
        1,
    ),
}
AT = 5  # Every procedure begins after this many seconds.
SLOW_RESTART = {"kind": "rolling-restart", "at": f"{AT}s", "settings": {"down": "45s"}}
PARTITION = {"shape": "isolate-leader", "at": f"{AT + 5}s", "for": "60s"}
OVERLAPS = {
    f"{nodes} nodes, {words}": (nodes, faults)
    for nodes in (3, 5)
    for words, faults in (
        ("partition alone", [PARTITION]),
        ("during a rolling restart", [SLOW_RESTART, PARTITION]),
    )
}
FIGURES = {  # Each file has a title and its rows.
    "plot": ("What a kill and four planned procedures cost", PROCEDURES),
    "partition": ("What a network partition costs during a rolling restart", OVERLAPS),
}
METRICS = ["write_outage", "lost_writes"]


def trials_of(
    database: Database, row: str, faults: list[dict[str, Any]], seconds: int, rate: int, **grid: Any
) -> tuple[capray.Variant, capray.Grid]:
    """Return the configuration and the grid for one row of a figure."""
    label = f"{database.name}: {row}"
    keys = 1 if database.policy == "kafka" else 5  # Each of Kafka's keys has a leader of its own.
    workload = {"rate": rate, "read_share": 0, "arrivals": "even", "keys": keys}
    base = {"faults": faults, "workload": workload, "quiet": "3s"}
    return (
        capray.Variant(
            label=label,
            policy=database.policy,
            settings=database.settings or {},
            shape="none",  # The scenario has the faults, so the duration only sets its length.
            base=base,
            about={"database": database.name, "procedure": row},
        ),
        capray.Grid(durations=(f"{seconds}s",), labels=(label,), **grid),
    )


def procedure_trials(databases: Sequence[Database], is_real: bool) -> Iterator[tuple[Any, Any]]:
    """Yield the rows of the first figure."""
    for (row, (fault, real_trials)), database in product(PROCEDURES.items(), databases):
        if "switchover" in row.lower() and not database.has_switchover:
            continue
        fault, seconds = {**fault, "at": f"{AT}s"}, database.rolling
        if fault["kind"] == "switchover":
            seconds = min(database.rejoin, 18)
        elif fault["kind"] != "rolling-restart":
            fault["for"], seconds = f"{database.down}s", database.down + database.rejoin
        most = real_trials if is_real else 0
        yield trials_of(database, row, [fault], AT + seconds, 5, nodes=(3,), max_seeds=most)


def overlap_trials(database: Database) -> Iterator[tuple[Any, Any]]:
    """Yield the rows of the second figure. Their trials are long, so they have fewer seeds."""
    for row, (nodes, faults) in OVERLAPS.items():
        seconds = 100 + (SLOW_RESTART in faults) * nodes * (55 + database.rolling // 3)
        yield trials_of(database, row, faults, seconds, 2, nodes=(nodes,), max_seeds=3)


def build_sweep(options: Namespace, *, policy=()) -> capray.Sweep:
    """Return the trials of both figures, or only those of the first figure for real servers."""
    is_real = options.engine == "real"
    databases = DATABASES[:1] if options.scale == "ci" and not policy else DATABASES
    rows = list(procedure_trials(databases, is_real))
    if not is_real:
        rows += [row for database in databases for row in overlap_trials(database)]
    variants, grids = zip(*rows)
    name = "planned-restarts-real" if is_real else "planned-restarts"
    sweep = capray.Sweep(name=name, variants=variants, grids=grids, at_us=0, after_us=0)
    return capray.select_configurations(sweep, policy)


def read_procedures(results: capray.Results, metric: str) -> pl.DataFrame:
    """Return the means of a metric for the rows of the first figure."""
    return results.summary(metric).filter(pl.col("procedure").is_in(list(PROCEDURES)))


def answer(results: capray.Results) -> str:
    """Give the longest outages of a kill and of a clean stop, and name the databases with losses."""
    outages = read_procedures(results, "write_outage")
    # An outage that never ended has neither number, and so counts as the longest.
    ranked = outages.sort(pl.coalesce("mean", "bound"), descending=True, maintain_order=True)
    sentences = []
    for procedure, subject in ((KILL, "a kill"), (CLEAN_STOP, "a clean stop")):
        rows = ranked.filter(procedure=procedure).head(2).select("text", "database").rows()
        if longest := ", followed by ".join(f"{text} in {name}" for text, name in rows):
            sentences.append(
                f"After {subject} of the leader, the longest mean outage was {longest}."
            )
    losses = read_procedures(results, "lost_a_write").filter(pl.col("procedure") != KILL)
    lossy = set(losses.filter(pl.col("mean") > 0)["database"])
    undecided = set(losses.filter(pl.col("mean").is_null() | (pl.col("omitted") > 0))["database"])
    if lossy:
        sentences.append(
            f"Planned procedures lost acknowledged writes in {', '.join(sorted(lossy))}."
        )
    if undecided - lossy:
        sentences.append(
            f"Some trials of {', '.join(sorted(undecided - lossy))} could not rule out a loss."
        )
    elif len(losses) and not lossy:
        sentences.append("Planned procedures lost no acknowledged write in these trials.")
    return " ".join(sentences)


def table(results: capray.Results) -> pl.DataFrame:
    """Return the mean write outage of each procedure in each database."""
    outages = read_procedures(results, "write_outage")
    cells = outages.pivot("procedure", index="database", values="text").fill_null("not run")
    return cells.rename({"database": "Write outage"})


def figure_options(name: str) -> dict[str, Any]:
    """Return the arguments with which `plot_curves` draws one of the `FIGURES`."""
    title, rows = FIGURES[name]
    layout = {"by": "database", "statistic": "median", "where": {"procedure": list(rows)}}
    return {"metrics": METRICS, "title": title, **layout}


def write_plots(results: capray.Results) -> None:
    """Write each figure that has trials. The first shows the real trials too, if there are any."""
    ran = set(results.summary("write_outage")["procedure"])
    real = results.path.with_name("planned-restarts-real")
    for name, (_, rows) in FIGURES.items():
        if shown := [row for row in rows if row in ran]:
            options = figure_options(name) | {"where": {"procedure": shown}}
            if name == "plot" and real.is_dir() and results.manifest()["engine"] != "real":
                options["real"] = real
            plot = capray.plot_curves(results, results.path / f"{name}.html", **options)
            print("Plot:", plot, file=sys.stderr)


STUDY = capray.Study(
    question="What does a planned restart cost, compared with a kill?",
    sweep=build_sweep,
    fixed={
        "durations": "each procedure lasts as long as its database needs for it",
        "nodes": "the trials' lengths are chosen for restarts of three and five nodes",
        **dict.fromkeys(
            ("set", "total_rate", "keys", "zones"),
            "the figure compares these trials with real servers",
        ),
    },
    answer=answer,
    table=table,
    seeds={"ci": 1, "default": 16, "full": 32},
    engine="tasks",  # The 672 trials would take many minutes on node actors.
)

if __name__ == "__main__":
    write_plots(capray.run_sweep_script(STUDY, __doc__))
