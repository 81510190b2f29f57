"""Run the usual faults of `capray run --config` on real servers, beside simulations of the same.

A real cluster gets the user's settings as far as its driver supports them. The simulated side of
the comparison gets exactly the same settings, so that a difference comes from the model and not
from a setting that only one side has. The result names every setting that was left out.
"""

import math
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from capray.addons.choose.constraints import Constraint
from capray.addons.configs.cluster import ClusterConfig
from capray.addons.configs.table_of_faults.fault_table import FaultTable, plan_fault_rows
from capray.addons.configs.table_of_faults.fault_trials import (
    LEAST_OUTAGE_US,
    MEASURED_BY,
    FaultRow,
    Progress,
    measure_fault_trial,
    outcome_of,
)
from capray.addons.real_servers.comparison import (
    SIMULATED_SEEDS,
    ComparedMetric,
    compare_metric,
    compared_metric_as_json,
    format_comparison,
    precision_of,
)
from capray.addons.real_servers.database import Database
from capray.addons.real_servers.database_lookup import find_database
from capray.addons.real_servers.engine import RealEngine
from capray.addons.real_servers.plan import find_unsupported
from capray.common.plain_data import Raw
from capray.errors import TrialFailure, TrialsFailed
from capray.measures.reading_types import Kind, Reading
from capray.measures.readings import read
from capray.ray_actors.engines.engine import Engine, EngineConfig
from capray.ray_actors.jobs.trial_jobs import Job
from capray.record.record import Record
from capray.record.stored_records import real_columns
from capray.scenario.fault_kinds import kind_named
from capray.scenario.parse_settings import field_name
from capray.scenario.scenario import Scenario

# The column that names each field of `Outcome` in a comparison, with its title.
COMPARED = {
    "lost_write_time_us": "Writes lost (RPO)",
    "write_outage_us": "Write outage (RTO)",
    "stale_read_fraction": "Stale reads",
}


class RealFaultTable(NamedTuple):
    """The usual faults on real servers.

    Attributes:
        table: One real trial for each fault.
        comparisons: For each row of `table`, its metrics beside those of the simulation.
        unapplied_settings: The user's settings that the real servers did not get.
        skipped_faults: The names of the faults that real servers cannot show.
    """

    table: FaultTable
    comparisons: list[list[ComparedMetric]]
    unapplied_settings: list[str]
    skipped_faults: list[str]

    @property
    def server(self) -> str:
        """The product and its version."""
        [trial] = self.table.rows[0].trials.values()
        return str(trial["real_server"])

    @property
    def headline(self) -> str:
        """The sentence that counts the real values that agree with the simulation."""
        verdicts = [metric.is_outside for own in self.comparisons for metric in own]
        unknown = f", and {verdicts.count(None)} could not be compared" if None in verdicts else ""
        return (
            f"Each fault also ran once on real {self.server} servers. {verdicts.count(False)} of "
            f"{len(verdicts)} real values agree with the simulation{unknown}."
        )

    def tabulate(self) -> tuple[Sequence[str], list[Sequence[str]]]:
        """Return the headings and the rows of the comparison, with one row for each value."""
        rows: list[Sequence[str]] = []
        for row, metrics in zip(self.table.rows, self.comparisons):
            name = row.fault.label
            name += f", at {row.level}" if row.level else ""
            for at, metric in enumerate(metrics):
                rows.append(
                    ("" if at else name, COMPARED[metric.column], *format_comparison(metric))
                )
        return ("Fault", "Metric", "Real", f"Simulated, {SIMULATED_SEEDS} seeds", ""), rows

    def violations(self, constraints: Sequence[Constraint]) -> list[str]:
        """Describe each condition that a real trial violates or cannot confirm."""
        found = [f"{text} (on real servers)" for text in self.table.violations(constraints)]
        if self.busy_faults and not found:
            reason = "cannot be confirmed on real servers, because the machine was too busy"
            return [f"{constraint.text} {reason}" for constraint in constraints]
        return found

    def as_json(self) -> dict[str, Any]:
        """Return the field `real` of the output of `--json`."""
        faults = [
            {
                "name": row.fault.name,
                "consistency": row.level or None,
                "machine_busy": row.has("machine_busy"),
                "comparison": list(map(compared_metric_as_json, metrics)),
            }
            for row, metrics in zip(self.table.rows, self.comparisons)
        ]
        return {
            "server": self.server,
            "faults": faults,
            "unapplied_settings": self.unapplied_settings,
            "skipped_faults": self.skipped_faults,
        }

    @property
    def caveats(self) -> list[str]:
        """The sentences that say where the real trials differ from the user's cluster."""
        sentences = []
        if self.unapplied_settings:
            sentences.append(
                "The real servers, and the simulations beside them, ran without these settings, "
                f"which capray cannot apply: {', '.join(self.unapplied_settings)}."
            )
        if self.table.config and self.table.config.not_modelled:
            sentences.append("The keys that are not modelled were not applied either.")
        sentences.append(
            "The real servers keep their files in memory, so a crash loses no unsynced write."
        )
        sentences += [f"No real trial shows what happens if {n}." for n in self.skipped_faults]
        if self.busy_faults:
            sentences.append(
                f"The machine was too busy in the trials in which {', or '.join(self.busy_faults)}. "
                "Repeat the command on an idle machine."
            )
        return sentences

    @property
    def busy_faults(self) -> list[str]:
        """The names of the faults whose real trial a busy machine disturbed."""
        return list(
            dict.fromkeys(row.fault.name for row in self.table.rows if row.has("machine_busy"))
        )


class RealFaultRun:
    """The real trials of a cluster's usual faults.

    The constructor raises InputError if this machine or the driver cannot run them, so that the user
    does not wait for the simulated table first. The real records are kept in `directory`.
    """

    def __init__(
        self,
        raw: Raw,
        config: ClusterConfig,
        seed: int,
        where: EngineConfig,
        directory: Path | None,
        progress: Progress,
    ) -> None:
        engine = Engine(EngineConfig(engine="local"))
        # The simulated table reports the open premises, which would hide this table's own doubts.
        self.config = msgspec.structs.replace(config, premises=[])
        self.seed, self.progress = seed, progress
        whole, all_rows = plan_fault_rows(raw, engine, progress, config)
        self.unapplied = list(find_unapplied_settings(whole.scenario({}), where))
        settings = raw["settings"].items()
        raw = raw | {
            "nodes": raw["nodes"] - len(config.external_nodes),
            "settings": {name: value for name, value in settings if name not in self.unapplied},
        }
        own_nodes = msgspec.structs.replace(config, external_nodes=[])
        runner, rows = plan_fault_rows(raw, engine, progress, own_nodes)
        self.runner = runner._replace(has_fixed_length=True)
        # With its files in memory, a real cluster would survive every power failure.
        rows = [row for row in rows if not _is_power_failure(row, raw["nodes"])]
        database = find_database(config.policy, where.databases)
        rows = [
            row
            for row in rows
            if not row.fault.is_planned or _can_stop(self.runner.scenario({}, row.fault), database)
        ]
        # A real trial strikes one node for one length, and so do the simulations beside it.
        self.rows = [row.with_fault(variants=(), cases=(), other_lengths_us=()) for row in rows]
        names = {row.fault.name for row in self.rows}
        self.skipped = [*dict.fromkeys(r.fault.name for r in all_rows if r.fault.name not in names)]
        self.jobs = [
            Job(
                number, self.runner.scenario(self.runner.levels.get(row.level, {}), row.fault), seed
            )
            for number, row in enumerate(self.rows)
        ]
        self.real_engine = RealEngine(where, directory, self.jobs)

    def run(self) -> RealFaultTable:
        """Run the real trials and their simulations.

        Raises TrialsFailed if a trial fails.
        """
        stage, rows = "Running the faults on real servers", list(self.rows)
        self.progress(stage, 0, len(rows))
        endings = self.real_engine.run(self.jobs, _measure_real_trial)
        for done, ((number, metrics, _), _) in enumerate(endings, 1):
            if isinstance(metrics, TrialFailure):
                name = rows[number].fault.name
                raise TrialsFailed(f"the real trial in which {name} failed: {metrics.reason}")
            rows[number] = rows[number]._replace(trials={self.seed: metrics})
            self.progress(stage, done, len(rows))
        seeds = range(self.seed, self.seed + SIMULATED_SEEDS)
        simulated = self.runner.run("Simulating the same trials", [(r, {}, seeds) for r in rows])
        comparisons = [
            compare_rows(real, own, job.scenario)
            for real, own, job in zip(rows, simulated, self.jobs)
        ]
        table = FaultTable(self.runner.scenario({}), rows, None, self.config)
        names = [name.removesuffix("_us") for name in self.unapplied]
        return RealFaultTable(table, comparisons, names, self.skipped)


def find_unapplied_settings(scenario: Scenario, where: EngineConfig) -> Iterator[str]:
    """Yield the settings of `scenario` that its real servers cannot get, as the user named them."""
    supported = find_database(scenario.policy, where.databases).supported_settings
    for name in scenario.settings:
        if field_name(
            scenario.policy_class.Settings, name
        ) not in supported and not scenario.is_pinned_to_default(name):
            yield name


def _is_power_failure(row: FaultRow, nodes: int) -> bool:
    fault = row.fault.fault
    return (
        kind_named(fault.get("kind", "")).loses_unsynced_writes and len(fault["nodes"]) == nodes > 1
    )


def _can_stop(scenario: Scenario, database: type[Database]) -> bool:
    return not any(find_unsupported(scenario, database))


def _measure_real_trial(scenario: Scenario, record: Record) -> dict[str, Any]:
    return measure_fault_trial(scenario, record) | real_columns(record)


def compare_rows(real: FaultRow, simulated: FaultRow, scenario: Scenario) -> list[ComparedMetric]:
    """Compare the lost writes, the write outage and the stale reads of one real trial."""

    compared = []
    for at, column in enumerate(COMPARED):
        precision = precision_of(column, scenario)
        if column == "write_outage_us":  # The table shows a shorter outage as no harm.
            precision = max(precision, LEAST_OUTAGE_US)
        [value] = (_read_outcome(trial, at) for trial in real.trials.values())
        values = [_read_outcome(trial, at) for trial in simulated.trials.values()]
        readings = [value, *values]
        compared.append(compare_metric(column, [it.rank for it in readings], readings, precision))
    return compared


def _read_outcome(trial: Mapping[str, Any], at: int) -> Reading:
    """Return one field of `outcome_of` as a reading, because that function hides every doubt."""
    reading, value = read(trial, MEASURED_BY[at]), outcome_of(trial)[at]
    if reading.position is None:
        return reading
    low = min(reading.low, value) if reading.kind is Kind.AT_MOST else value
    high = math.inf if reading.kind is Kind.AT_LEAST else value
    kind = Kind.EXACT if low == high else reading.kind
    return reading._replace(kind=kind, position=value, low=low, high=high)
