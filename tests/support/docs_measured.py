"""Generate the manual's tables that need thousands of trials, mostly comparisons with real servers.

The tests do not rerun these trials. Instead, the comment that marks such a table carries a seal,
which is a hash of the table's text, of the real measurements and of the first trial of each of its
experiments. `python tests/test_docs_tables.py` rewrites a table whose seal no longer matches, and
with `--measure` it rewrites every table.

The trials are cached in `results/docs-NAME`, so a change to a title, a cause or a precision
simulates almost nothing. After a change to a model, fill the cache again with this command, which
takes the names of experiments and otherwise runs all of them:

    PYTHONPATH=tests python -m support.docs_measured [NAME ...]
"""

import argparse
import json
from collections.abc import Callable
from functools import cache
from hashlib import sha256
from pathlib import Path
from typing import Any, NamedTuple

from capray.commands.experiment import parse_request
from capray.errors import InputError
from capray.measures.measure import measure
from capray.real.comparison import SIMULATED_SEEDS
from capray.scenario.scenario import from_dict
from capray.simulation.trial import simulate
from capray.studies import real_servers_data
from capray.studies.framework.measured_vs_published import Answer, group_by
from capray.studies.framework.real_comparison import compare_measurement, select_judged
from capray.studies.framework.real_measurements import (
    Measurement,
    MeasurementFile,
    parse_measurements,
)
from capray.studies.framework.study import Study, read_study_results
from capray.studies.kafka_cuts import real_data as kafka
from capray.studies.mongodb import real_data as mongodb
from capray.studies.mongodb.study import tabulate_concerns
from capray.studies.mysql import real_data as mysql
from capray.studies.postgres_failover import real_data as patroni
from capray.studies.transactions import real_data as transactions
from capray.sweep.grid import Sweep, points, scenario_of
from capray.sweep.results import Results
from capray.sweep.run import run_sweep
from support.doc_pages import ROOT, rows
from support.postgres_replay import reads_after_commits
from support.validation_tables import tabulate_counts, tabulate_differences

OTHER = parse_measurements((ROOT / "tests/data/other_measurements.toml").read_text())
# Each experiment's arguments for `capray experiment`, and the real values that it is compared with.
EXPERIMENTS: dict[str, tuple[str, MeasurementFile | None]] = {
    "five": ("real_servers", real_servers_data.MEASUREMENTS),
    "patroni": ("postgres_failover --real alone", patroni.MEASUREMENTS),
    "transactions": ("transactions", transactions.MEASUREMENTS),
    "kafka": ("kafka_cuts", kafka.MEASUREMENTS),
    "mongodb": ("mongodb", mongodb.MEASUREMENTS),
    "mysql": ("mysql --only innodb replicas group", mysql.MEASUREMENTS),
    "failover": ("postgres_failover --cut 120s --real not", None),
}
VALIDATED = (*(name for name, (_, real) in EXPERIMENTS.items() if real), "other")
# Each case has the level, what a commit waits for, and the real percentage of stale reads.
COMMITS = (
    ("off", "Nothing, so a crash loses up to 0.6 s of writes", None),
    ("local", "The primary's disk", 64),
    ("remote_write", "The standby's memory", 43),
    ("on", "The standby's disk", 6),
    ("remote_apply", "The standby's replay of the commit", 0),
)


def parse_experiment(name: str) -> tuple[Study, Sweep]:
    """Return the study and the sweep of an experiment."""
    experiment, *words = EXPERIMENTS[name][0].split()
    study, sweep, _ = parse_request(experiment, [*words, "--seeds", str(SIMULATED_SEEDS)])
    return study, sweep


@cache
def run_experiment(name: str, engine: str = "local", fresh: bool = False) -> Path:
    """Run an experiment and return its directory. Stored trials are reused if they still hold."""
    sweep, place = parse_experiment(name)[1], ROOT / "results" / f"docs-{name}"
    try:
        run_sweep(sweep, place, engine=engine, fresh=fresh)
    except InputError:
        run_sweep(sweep, place, engine=engine, fresh=True)
    return place


def measure_other(real: Measurement, seed: int) -> dict[str, Any]:
    """Simulate a measurement that belongs to no study, and return its metrics with times in seconds."""
    row = measure(simulate(from_dict(real.scenario), seed))
    in_seconds = {
        f"{column.removesuffix('_us')}_s": value and value / 1e6
        for column, value in row.items()
        if column.endswith("_us")
    }
    return {metric: {**row, **in_seconds}[metric] for metric in real.values}


def run_other(real: Measurement, fresh: bool = False) -> list[dict[str, Any]]:
    """Return the trials of such a measurement. Stored trials are reused if the first one holds."""
    path = ROOT / "results/docs-other" / f"{from_dict(real.scenario).digest()}.json"
    first = measure_other(real, 0)
    if fresh or not path.exists() or json.loads(path.read_text())[0] != first:
        others = [measure_other(real, seed) for seed in range(1, SIMULATED_SEEDS)]
        path.parent.mkdir(exist_ok=True)
        path.write_text(json.dumps([first, *others]))
    return json.loads(path.read_text())


@cache
def collect_answers(name: str) -> list[Answer]:
    """Run an experiment and return its results."""
    if name != "other":
        return read_study_results(run_experiment(name)).answers
    return [
        compare_measurement(OTHER, real, metric, [trial[metric] for trial in trials])
        for real in OTHER.measurements
        for trials in [run_other(real)]
        for metric in real.values
    ]


def compare_all_measurements() -> list[Answer]:
    """Return the verdict on every stored real value that the rule judges."""
    return select_judged(answer for name in VALIDATED for answer in collect_answers(name))


def format_span(*numbers: float) -> str:
    """Format the range of `numbers` with one decimal, or as one number if both ends are equal."""
    ends = (f"{round(one, 1):g}" for one in (min(numbers), max(numbers)))
    return "–".join(dict.fromkeys(ends))


def tabulate_failover() -> str:
    """Tabulate the write outage and the lost writes of each PostgreSQL configuration."""
    heads = {"gap_majority": "Write outage (s)", "lost": "Acknowledged writes lost"}
    shown = (answer for answer in collect_answers("failover") if answer.measure in heads)
    body = [
        (system, *(format_span(answer["least"], answer["most"]) for answer in own))
        for system, own in sorted(group_by(shown, lambda answer: answer["system"]).items())
    ]
    return rows(("Configuration", *heads.values()), body)


def tabulate_mongodb_settings() -> str:
    """Tabulate the effect of a partition on each combination of write and read concern."""
    return rows(*tabulate_concerns(Results(run_experiment("mongodb")).rows()))


def tabulate_commits() -> str:
    """Tabulate the stale reads and the commit latency of each level of `synchronous_commit`."""
    body = []
    for level, waits, real in COMMITS:
        stale, took = reads_after_commits(level, 1200)
        shown = ("", "") if level == "off" else (str(real), f"{100 * stale:.0f}")
        body.append((f"`{level}`", waits, *shown, format_span(took / 1000)))
    heading = (
        "`synchronous_commit`",
        "What a commit waits for",
        "Stale reads, real (%)",
        "Stale reads, simulated (%)",
        "Median commit latency, simulated (ms)",
    )
    return rows(heading, body)


@cache
def describe_inputs(name: str) -> str:
    """Return an experiment's real values and the metrics of its first trial, as text to hash."""
    if name == "commits":
        return f"{COMMITS}{reads_after_commits('on', 20)}"
    if name == "other":
        return f"{OTHER}{measure_other(OTHER.measurements[0], 0)}"
    study, sweep = parse_experiment(name)
    scenario = scenario_of(sweep, next(iter(points(sweep))), 0)
    row = study.row_of(scenario, simulate(scenario, 0))
    found = {key: value for key, value in row.items() if key not in ("record", "messages")}
    return f"{EXPERIMENTS[name]}{found}"


class Measured(NamedTuple):
    """The names of the experiments behind a table, and the function that makes the table."""

    experiments: tuple[str, ...]
    table: Callable[[], str]


MEASURED = {
    "what a failover costs": Measured(("failover",), tabulate_failover),
    "MongoDB's settings": Measured(("mongodb",), tabulate_mongodb_settings),
    "what a commit waits for": Measured(("commits",), tabulate_commits),
    "counts of real values": Measured(
        VALIDATED, lambda: tabulate_counts(compare_all_measurements())
    ),
    "differences from real values": Measured(
        VALIDATED, lambda: tabulate_differences(compare_all_measurements())
    ),
}


def seal(mark: str, table: str) -> str:
    """Hash a table's text together with the real values and the first trials of its experiments."""
    inputs = "".join(map(describe_inputs, MEASURED[mark].experiments))
    return sha256(f"{table}{inputs}".encode()).hexdigest()[:8]


def fill_cache() -> None:
    """Simulate the experiments that the command line names, and store their trials."""
    known = (*VALIDATED, "failover")
    parser = argparse.ArgumentParser(description=fill_cache.__doc__)
    parser.add_argument("names", nargs="*", help=f"Any of {', '.join(known)}. The default is all.")
    parser.add_argument("--engine", default="local", help="`tasks` uses all CPU cores.")
    parser.add_argument("--fresh", action="store_true", help="Reuse no stored trial.")
    given = parser.parse_args()
    if unknown := set(given.names) - set(known):
        parser.error(f"unknown experiment {min(unknown)!r}; choose from {', '.join(known)}")
    for name in given.names or known:
        if name == "other":
            for real in OTHER.measurements:
                run_other(real, given.fresh)
        else:
            run_experiment(name, given.engine, given.fresh)
        print(f"results/docs-{name} is complete", flush=True)


if __name__ == "__main__":
    fill_cache()
