"""Run trials on real servers from an ordinary process.

The caller never enters a namespace itself. It plans the trials, starts one sandbox for each batch
of trials that fits the machine, and receives the records through a socket.
"""

import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from itertools import chain
from multiprocessing.connection import Connection, Pipe
from pathlib import Path
from typing import IO, Any, NamedTuple

from msgspec.structs import replace

from capray.addons.real_servers import cost, requirements
from capray.addons.real_servers.database import Database
from capray.addons.real_servers.database_lookup import registered_databases
from capray.addons.real_servers.plan import TrialPlan, plan_trial, simulate_extension_us
from capray.common.theme import format_duration
from capray.common.this_machine import usable_cpus
from capray.errors import TrialFailure, TrialsFailed, warn_input
from capray.ray_actors.engines.engine import EngineConfig
from capray.ray_actors.jobs.trial_jobs import (
    Job,
    JobResult,
    RecordProcessor,
    Site,
    process_record_catching_failure,
)
from capray.record.record import RealRun, Record
from capray.record.stored_records import store_record, store_server_logs
from capray.scenario.scenario import Scenario
from capray.simulation.trial import resolve_scenario

# A node with its actor takes up to 7% of a core at 5 requests per second. With ten nodes per
# core, timers still fired up to 360 ms late in bursts, so the limit is half of that.
NODES_PER_CORE = 5
REQUESTS_PER_NODE = 10  # A node that sends more requests per second counts as several nodes.
SETTLING_SEEDS = range(3)  # These simulated trials and the real one's twin decide its length.
PROGRESS_INTERVAL_S = 0.5
REAL = Site("real")
ShowProgress = Callable[[str], object]


class RealTrial(NamedTuple):
    """The record of a real trial, and the output of each node's servers."""

    record: Record
    server_logs: list[str]


class RealFailure(TrialFailure):
    """The error text of a real trial that failed, with the output of each node's servers."""

    server_logs: Sequence[str] = ()

    def keep_logs(self, directory: Path | None) -> TrialFailure:
        """Write the logs into `directory` or a new temporary one, and name it in the error text."""
        if not any(self.server_logs):
            return TrialFailure(self)
        directory = directory or Path(tempfile.mkdtemp(prefix="capray-logs-"))
        store_server_logs(directory, self.server_logs)
        return TrialFailure(f"{self}; the servers' logs are in {directory}")


def describe_unread_replicas(real: RealRun) -> str:
    """Return a sentence that names the replicas whose log could not be read, or "" if none."""
    nodes = " and ".join(f"node {node} ({reason})" for node, reason in real.unread_replicas)
    unknown = "Lost writes, convergence and the order of writes are unknown"
    return nodes and f"{unknown}, because the log of {nodes} could not be read at the end."


def run_real(
    scenario: Scenario | dict[str, Any],
    seed: int = 0,
    databases: Sequence[str] = (),
    server_path: Sequence[str] = (),
) -> Record:
    """Run one trial on real servers, and return its record. This takes as long as the scenario.

    Args:
        scenario: A scenario, or the data that its TOML file would hold.
        seed: The seed of the clients' requests. The servers' own behaviour is not deterministic.
        databases: The user's own subclasses of `Database`, each as `module:Class`.
        server_path: Directories to search for the server programs before `PATH`.

    Raises:
        InputError: Real servers cannot apply the scenario, or this machine cannot run them.
        TrialsFailed: The cluster did not start.
    """
    return run_plan(plan_trial(resolve_scenario(scenario), seed, databases, server_path)).record


def run_plan(
    plan: TrialPlan, show_progress: ShowProgress = lambda _: None, logs: Path | None = None
) -> RealTrial:
    """Run one planned trial in a sandbox of its own.

    Raises:
        TrialsFailed: The trial failed. The servers' logs are then in the directory `logs`, or in a
            temporary directory that the message names.
    """
    [(_, outcome)] = run_side_by_side([plan], show_progress)
    if isinstance(outcome, RealFailure):
        outcome = outcome.keep_logs(logs)
    if isinstance(outcome, TrialFailure):
        raise TrialsFailed(f"the real trial failed: {outcome}")
    return outcome


def run_side_by_side(
    plans: Sequence[TrialPlan], show_progress: ShowProgress = lambda _: None
) -> Iterator[tuple[int, RealTrial | TrialFailure]]:
    """Run the plans at once in one sandbox, and yield each plan's index with its outcome."""
    requirements.warn_if_busy()
    pending, origin_s = set(range(len(plans))), None
    length_s = max(plan.extended_scenario.end_us for plan in plans) / 1e6
    began_s = time.monotonic()
    with tempfile.TemporaryFile() as output, _open_sandbox(output) as sandbox:
        with suppress(EOFError, ConnectionError):  # These errors mean that the sandbox has ended.
            sandbox.send(list(plans))
            while pending:
                if not sandbox.poll(PROGRESS_INTERVAL_S):
                    show_progress(_describe_progress(began_s, origin_s, length_s))
                    continue
                event, *details = sandbox.recv()
                if event == "started":
                    [origin_s] = details
                    continue
                index, *result = details
                pending.remove(index)
                if event == "finished":
                    yield index, RealTrial(*result)
                    continue
                failure = RealFailure(result[0])
                failure.server_logs = result[1]
                yield index, failure
        output.seek(0)
        last_line = output.read().decode(errors="replace").strip().rpartition("\n")[2]
    for index in sorted(pending):
        yield index, TrialFailure(f"the sandbox ended early ({last_line or 'it was killed'})")


def _describe_progress(began_s: float, origin_s: float | None, length_s: float) -> str:
    now_s = time.monotonic()
    if origin_s is None:
        return f"starting the servers ({now_s - began_s:.0f} s so far)"
    return f"{min(max(0, now_s - origin_s), length_s):.0f} of {length_s:.0f} s on real servers"


@contextmanager
def _open_sandbox(output: IO[bytes]) -> Iterator[Connection]:
    """Start a sandbox and yield the connection to it. The sandbox is gone when the block ends."""
    if sys.platform == "win32":
        raise NotImplementedError("Windows has no namespaces")
    import_path = [str(Path(__file__).parents[3]), *map(os.path.abspath, sys.path)]
    environment = {
        **requirements.server_environment(),
        **{name: value for name, value in os.environ.items() if name.startswith("PYTHON")},
        "LC_ALL": "C.UTF-8",
        "PATH": requirements.search_path(),
        "PYTHONPATH": os.pathsep.join(dict.fromkeys(import_path)),
    }
    ours, theirs = Pipe()
    python = [
        sys.executable,
        "-P",
        "-m",
        "capray.addons.real_servers.sandbox",
        str(theirs.fileno()),
    ]
    # Leaving the block closes the sandbox's standard input, which makes the sandbox exit.
    with (
        subprocess.Popen(
            [*requirements.UNSHARE, *python],
            env=environment,
            stdin=subprocess.PIPE,
            stdout=output,
            stderr=output,
            pass_fds=[theirs.fileno()],
            start_new_session=True,
        ),
        ours,
    ):
        theirs.close()
        yield ours


def split_into_batches(jobs: Sequence[Job], cores: int, clusters: int = 0) -> list[list[Job]]:
    """Group the jobs into batches that can run at once, with the shortest trials first.

    A batch takes as long as its longest trial, so each trial joins the longest batch that has room
    for it. If `clusters` is not 0, it replaces the estimate of how many clusters the cores can run.
    The clusters of a batch must also fit the memory together.
    """
    batches: list[list[Job]] = []
    free: dict[int, float] = {}  # The room that is left in each batch that may take another trial.
    free_mb: list[int] = []
    for job in sorted(jobs, key=lambda job: -job[1].end_us):
        scenario = job[1]
        database = registered_databases().get(scenario.policy, Database)
        load = 1 if clusters else _load_of(scenario, database)
        memory_mb = scenario.nodes * cost.node_memory_mb(database)
        fitting = (it for it, room in free.items() if load <= room and memory_mb <= free_mb[it])
        number = next(fitting, len(batches))
        if number == len(batches):
            batches.append([])
            free[number] = clusters or cores * NODES_PER_CORE
            free_mb.append(cost.free_memory_for_nodes_mb())
        batches[number].append(job)
        free[number] -= load
        free_mb[number] -= memory_mb
        if free[number] < 1:
            del free[number]
    return batches[::-1]


def _load_of(scenario: Scenario, database: type[Database]) -> float:
    """Return the number of ordinary nodes that use as much CPU time as the scenario's cluster."""
    return scenario.nodes * max(database.node_load, scenario.workload.rate / REQUESTS_PER_NODE)


class RealEngine:
    """The engine `real`. It stores each record, because no trial can be replayed."""

    def __init__(
        self,
        where: EngineConfig,
        directory: Path | None,
        first_jobs: Sequence[Job],
        show_progress: ShowProgress = lambda _: None,
        until_settled: bool = False,
    ) -> None:
        """Check that real servers can run `first_jobs`, before the sweep writes anything.

        Without a `directory`, no record is stored, and a failed trial's logs go to a temporary one.
        Real servers cannot report that they have settled, so with `until_settled`, a trial lasts as
        long as the simulated cluster needs for that.
        """
        self.until_settled = until_settled
        self.extensions_us: dict[tuple[str, int], int] = {}  # By scenario and simulated seed.
        self.where, self.directory, self.show_progress = where, directory, show_progress
        self.plans: dict[tuple[str, int], TrialPlan] = {}
        missing: dict[str, requirements.MissingServer] = {}
        for job in first_jobs:
            try:
                self._plan(job)
            except requirements.MissingServer as error:
                missing[job[1].policy] = error
        if missing:
            (_, first), *others = missing.items()
            names = ", ".join(policy for policy, _ in others)
            also = f". The servers of {names} are missing too, and `capray servers` lists them all"
            raise requirements.MissingServer(f"{first}{also if others else ''}")

    def describe_expected_duration(self, jobs: Sequence[Job]) -> str:
        """Return a sentence on how long the jobs will take, and one on rarer polls if there are any."""
        batches = [plans for _, plans in self._plan_batches(jobs)]
        duration = format_duration(sum(map(cost.estimate_duration_us, batches)))
        trials = "The trial" if len(jobs) == 1 else f"The {len(jobs):,} trials"
        text = f"{trials} on real servers will take about {duration}."
        interval_us = max(
            cost.poll_interval_us(it.database, it.scenario.nodes) for it in chain(*batches)
        )
        if interval_us > cost.SHORTEST_POLL_INTERVAL_US:
            text += (
                " Large clusters are polled less often, so a time to converge can be too long by "
                f"{format_duration(interval_us)}."
            )
        return text

    def run(
        self, jobs: list[Job], process_record: RecordProcessor | None
    ) -> Iterator[tuple[JobResult, Site]]:
        """Run the jobs in batches, and yield each result together with the site `REAL`."""
        for batch, plans in self._plan_batches(jobs):
            for index, outcome in run_side_by_side(plans, self.show_progress):
                key, scenario, seed = batch[index]
                if isinstance(outcome, RealFailure):
                    name = f"{scenario.digest()}-{seed}"
                    outcome = outcome.keep_logs(self.directory and self.directory / "logs" / name)
                if isinstance(outcome, TrialFailure):
                    yield JobResult(key, outcome), REAL
                    continue
                if (real := outcome.record.real) and real.unread_replicas:
                    warn_input(f"{real.server}, seed {seed}: {describe_unread_replicas(real)}")
                if self.directory is not None:
                    store_record(self.directory, outcome.record)
                yield (
                    JobResult(
                        key,
                        process_record_catching_failure(scenario, outcome.record, process_record),
                    ),
                    REAL,
                )

    def _plan_batches(self, jobs: Sequence[Job]) -> Iterator[tuple[list[Job], list[TrialPlan]]]:
        for batch in split_into_batches(jobs, usable_cpus(), self.where.fleets):
            yield batch, [self._extend(self._plan(job)) for job in batch]

    def _extend(self, plan: TrialPlan) -> TrialPlan:
        """Return the plan with enough time after the faults for the simulated trials to settle."""
        if not self.until_settled:
            return plan
        digest = plan.scenario.digest()
        seeds = {*SETTLING_SEEDS, plan.seed}
        for seed in seeds:
            if (digest, seed) not in self.extensions_us:
                self.extensions_us[digest, seed] = simulate_extension_us(plan.scenario, seed)
        return replace(plan, extension_us=max(self.extensions_us[digest, it] for it in seeds))

    def _plan(self, job: Job) -> TrialPlan:
        _, scenario, seed = job
        key, where = (scenario.digest(), seed), self.where
        if key not in self.plans:
            self.plans[key] = plan_trial(scenario, seed, where.databases, where.server_path)
        return self.plans[key]
