"""Generate the tables of docs/validation.md that need thousands of simulated trials.

The tests do not rerun these trials. Instead, the comment that marks such a table carries a seal,
which is a hash of the table's text, of the real measurements and of the first trial of each
experiment. `python tests/test_docs_tables.py` rewrites a table whose seal no longer matches, and
with `--measure` it rewrites every table.

The trials are cached in `results/docs-NAME`, so a change to a title, a cause or a precision
simulates almost nothing. After a change to a model, fill the cache again with this command. It takes
the names of experiments, runs all of them by default, and lists the causes that are no longer needed:

    PYTHONPATH=tests python -m support.docs_measured --fresh [NAME ...]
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
from capray.studies.framework.measured_vs_published import Answer
from capray.studies.framework.real_comparison import compare_measurement, select_judged
from capray.studies.framework.real_measurements import (
    Measurement,
    MeasurementFile,
    parse_measurements,
)
from capray.studies.framework.study import Study, read_study_results
from capray.studies.kafka_cuts import real_data as kafka
from capray.studies.mongodb import real_data as mongodb
from capray.studies.mysql import real_data as mysql
from capray.studies.postgres_failover import real_data as patroni
from capray.studies.transactions import real_data as transactions
from capray.sweep.grid import Sweep, build_trial_scenario, points
from capray.sweep.run import run_sweep
from support.doc_pages import ROOT
from support.validation_tables import tabulate_counts, tabulate_differences

OTHER = parse_measurements((ROOT / "tests/data/other_measurements.toml").read_text())
# Each experiment's arguments for `capray experiment`, and the real values that it is compared with.
EXPERIMENTS: dict[str, tuple[str, MeasurementFile]] = {
    "five": ("real_servers", real_servers_data.MEASUREMENTS),
    "patroni": ("postgres_failover --real alone", patroni.MEASUREMENTS),
    "transactions": ("transactions", transactions.MEASUREMENTS),
    "kafka": ("kafka_cuts", kafka.MEASUREMENTS),
    "mongodb": ("mongodb", mongodb.MEASUREMENTS),
    "mysql": ("mysql --only innodb replicas group", mysql.MEASUREMENTS),
}
VALIDATED = (*EXPERIMENTS, "other")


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


@cache
def describe_inputs(name: str) -> str:
    """Return an experiment's real values and the metrics of its first trial, as text to hash."""
    if name == "other":
        return f"{OTHER}{measure_other(OTHER.measurements[0], 0)}"
    study, sweep = parse_experiment(name)
    scenario = build_trial_scenario(sweep, next(iter(points(sweep))), 0)
    row = study.row_of(scenario, simulate(scenario, 0))
    found = {key: value for key, value in row.items() if key not in ("record", "messages")}
    return f"{EXPERIMENTS[name]}{found}"


class Measured(NamedTuple):
    """A sealed table, as the function that formats the verdicts on all real values."""

    tabulate: Callable[[list[Answer]], str]

    def table(self) -> str:
        """Run the experiments whose trials are not cached, and return the table."""
        return self.tabulate(compare_all_measurements())


MEASURED = {
    "counts of real values": Measured(tabulate_counts),
    "differences from real values": Measured(tabulate_differences),
}


def seal(mark: str, table: str) -> str:
    """Hash a table together with the real values and the first trial of each experiment."""
    inputs = "".join(map(describe_inputs, VALIDATED))
    return sha256(f"{mark}{table}{inputs}".encode()).hexdigest()[:8]


def list_needless_causes(name: str) -> list[str]:
    """Name the values of an experiment that have a stored cause, although they now agree."""
    stored = OTHER if name == "other" else EXPERIMENTS[name][1]
    verdicts = {
        (answer["measurement"], answer.measure): answer.within
        for answer in select_judged(collect_answers(name))
    }
    return [
        f"{real.name}: {metric}"
        for real in stored.measurements
        for metric, value in real.values.items()
        if value.cause and verdicts.get((real.title or real.name, metric))
    ]


def fill_cache() -> None:
    """Simulate the experiments that the command line names, and store their trials."""
    known = ", ".join(VALIDATED)
    parser = argparse.ArgumentParser(description=fill_cache.__doc__)
    parser.add_argument("names", nargs="*", help=f"Any of {known}. The default is all.")
    parser.add_argument("--engine", default="local", help="`tasks` uses all CPU cores.")
    parser.add_argument("--fresh", action="store_true", help="Reuse no stored trial.")
    given = parser.parse_args()
    if unknown := set(given.names) - set(VALIDATED):
        parser.error(f"unknown experiment {min(unknown)!r}; choose from {known}")
    for name in given.names or VALIDATED:
        if name == "other":
            for real in OTHER.measurements:
                run_other(real, given.fresh)
        else:
            run_experiment(name, given.engine, given.fresh)
        print(f"results/docs-{name} is complete", flush=True)
        for value in list_needless_causes(name):
            print(f"  This value agrees, so remove its cause: {value}")


if __name__ == "__main__":
    fill_cache()
