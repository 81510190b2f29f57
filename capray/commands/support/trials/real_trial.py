"""The parts of `capray run` that are specific to `--engine real`.

They run the trial with a progress line, and print its metrics beside the range of simulated seeds.
`capray.commands.run` imports this module only for that engine.
"""

import math
import sys
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

import msgspec

from capray.addons.real_servers.comparison import (
    SIMULATED_SEEDS,
    TITLES,
    ComparedMetric,
    compare_with_simulation,
    compared_metric_as_json,
    format_comparison,
    simulate_rows,
)
from capray.addons.real_servers.engine import RealTrial, describe_unread_replicas, run_plan
from capray.addons.real_servers.plan import plan_trial
from capray.commands.terminal.stdout import print_table
from capray.commands.terminal.wrap_and_progress import show_progress_line
from capray.errors import InputError, invalid_value
from capray.measures.inputs.leadership_spans import leaders_at
from capray.ray_actors.engines.engine import EngineConfig
from capray.record.record import Record
from capray.record.stored_records import store_record, store_server_logs
from capray.scenario.scenario import Scenario
from capray.scenario.stories.story import Story

NETWORKS = {
    "bridge": "a bridge that adds no latency",
    "relay": "a relay that adds the scenario's latency",
}


def refuse_unsupported_options(
    story: Story | None, shiviz: Path | None, used_directory: Path | None
) -> None:
    """Raise InputError for the parts of a request that need a deterministic simulation."""
    if shiviz is not None:
        accepts = "a simulated engine, because capray does not decode the messages of real servers"
        raise invalid_value("shiviz", str(shiviz), accepts)
    if story is not None and story.claim:
        raise InputError("engine: a story's `claim` can be checked only with a simulated engine")
    if used_directory is not None:
        accepts = "a new directory, because each real trial has different results"
        raise invalid_value("out", str(used_directory), accepts)


def run_with_progress(
    scenario: Scenario, seed: int, where: EngineConfig, out: Path | None = None
) -> RealTrial:
    """Check and run one trial on real servers, and show its progress on standard error.

    If the trial fails, the servers' logs are kept in the results directory `out`.
    """
    where.validate()
    plan = plan_trial(scenario, seed, where.databases, where.server_path)
    print(
        f"Starting {plan.database.name} {plan.version} in a private network. Once the cluster is "
        f"healthy, the trial takes {math.ceil(scenario.end_us / 1e6)} s.",
        file=sys.stderr,
        flush=True,
    )
    trial = run_plan(plan, show_progress_line, None if out is None else out / "logs")
    show_progress_line("")
    first_fault_us = min((fault.at for fault in trial.record.faults), default=None)
    leaders = [] if first_fault_us is None else leaders_at(trial.record, first_fault_us - 1)
    if leaders and plan.first_leader not in (None, *leaders):
        print(
            f"Before the first fault, the leader was node {leaders[0]}, and in the simulation "
            f"with this seed it is node {plan.first_leader}.",
            file=sys.stderr,
        )
    return trial


def store_trial(directory: Path, record: Record, server_logs: Sequence[str]) -> None:
    """Write a real trial's record and its servers' output into a results directory."""
    store_record(directory, record)
    store_server_logs(directory / "logs", server_logs)


def compare_trial(
    scenario: Scenario, seed: int, measurement: Mapping[str, Any]
) -> list[ComparedMetric]:
    """Simulate the scenario under several seeds, and compare the real metrics with their range."""
    show_progress_line(f"Simulating {SIMULATED_SEEDS} seeds for comparison")
    return compare_with_simulation(measurement, simulate_rows(scenario, seed), scenario)


def real_json_fields(record: Record, table: Sequence[ComparedMetric]) -> dict[str, Any]:
    """Return the fields `real` and `comparison` that `--json` adds for a real trial."""
    assert record.real is not None
    real = {**msgspec.structs.asdict(record.real), "machine_busy": record.real.was_busy}
    return {"real": real, "comparison": list(map(compared_metric_as_json, table))}


def print_comparison(record: Record, table: Sequence[ComparedMetric]) -> None:
    """Print the real metrics beside the simulated range, and the conditions of the real trial."""
    assert record.real is not None
    if table:
        print()
        header = ["Metric", record.real.server, f"Simulated, {SIMULATED_SEEDS} seeds", ""]
        print_table([header, *map(_cells, table)])
    print()
    for sentence in _describe_conditions(record, table):
        print(sentence)


def _describe_conditions(record: Record, table: Sequence[ComparedMetric]) -> Iterator[str]:
    real = record.real
    assert real is not None
    yield (
        f"This trial ran on real {real.server} servers, with their files in memory and "
        f"{NETWORKS[real.network]}. Real trials are not deterministic."
    )
    if real.cluster:
        facts = "; ".join(f"{name}: {value}" for name, value in real.cluster.items())
        yield f"The cluster began with this state: {facts}."
    if real.unread_replicas:
        yield describe_unread_replicas(real)
    elif not record.versions and any(op.f == "write" and op.type == "ok" for op in record.history):
        yield "Lost writes and convergence are unknown, because no replica's log could be read."
    if any(metric.is_outside for metric in table):
        yield (
            "A value differs if it lies outside the simulated range by more than the precision of "
            "one trial. That also happens by chance, so repeat the trial before you blame the model."
        )
    load = (
        f"capray's timers fired up to {math.ceil(real.max_lag_us / 1000)} ms late, and the CPU "
        f"cores were {real.cpu_usage:.0%} busy."
    )
    if real.was_busy:
        yield f"The machine was too busy: {load} Repeat the trial on an idle machine."
    else:
        yield f"The machine kept up: {load}"


def _cells(metric: ComparedMetric) -> list[str]:
    return [TITLES[metric.column], *format_comparison(metric)]
