"""Run a sweep on an engine, and store one result row per trial.

`run_sweep` plans the trials, skips those that the results directory already has, and appends each
new row as soon as its trial ends. Finished rows do not stay in memory, apart from bookkeeping such
as their keys and file offsets. A sweep with a stopping rule runs in several stages, each of which
adds seeds.

If two points have the same scenario, the trial runs once and its result is stored for both points.
For example, all partition topologies are the same at a duration of 0.
"""

import hashlib
import re
import time
from collections.abc import Callable, Iterable
from contextlib import ExitStack
from functools import partial
from math import ceil
from pathlib import Path
from typing import Any, cast

import msgspec

from capray.common.addon_hooks import AddonHook
from capray.common.plain_data import Row
from capray.common.theme import format_count
from capray.errors import (
    TrialFailure,
    TrialsFailed,
    invalid_value,
    print_note,
    spell_options_as,
)
from capray.measures.inputs.trial_data import trial_data_of
from capray.measures.measure import find_column, measure_trial
from capray.ray_actors.cluster.worker_bootstrap import MISSING_FILE_REMEDY
from capray.ray_actors.engines.engine import REAL, Engine, EngineConfig, make_engine_config
from capray.ray_actors.jobs.job_ledger import JobLedger
from capray.ray_actors.jobs.trial_jobs import (
    FirstJob,
    Job,
    Outcome,
    Site,
    run_local,
)
from capray.record.record import Record
from capray.record.stored_records import (
    is_real,
    load_record,
    real_columns,
    store_disturbed_attempts,
)
from capray.scenario.faults import FIELD_DURATIONS
from capray.scenario.scenario import Scenario
from capray.sweep.grid import (
    Point,
    Sweep,
    build_trial_scenario,
    coordinates,
    inline_sweep_sample_files,
    points,
    ray_dashboard_actor_name,
    sweep_to_dict,
    trial_key,
)
from capray.sweep.results import FinishedSweep, LazyRows, ResultsWriter, new_manifest
from capray.sweep.running.cluster_notes import report_cluster_use
from capray.sweep.running.driver_check import DriverCheck
from capray.sweep.running.progress import progress_or_default
from capray.sweep.running.sweep_engine import RealServersEngine, SweepEngine
from capray.sweep.running.trial_conditions import condition_columns
from capray.sweep.running.trial_cost import warn_about_large_trials
from capray.sweep.running.trial_locations import RanOnLog
from capray.sweep.running.trial_replay import replay_command
from capray.sweep.running.window_counts import window_count_columns
from capray.sweep.running.work_left import WorkLeft
from capray.sweep.specification.axes import is_field_of_link
from capray.sweep.specification.hidden_points import warn_about_hidden_points
from capray.sweep.specification.point_scenarios import build_point_scenarios
from capray.sweep.specification.size_limit import admit_points
from capray.sweep.specification.study_registry import load_study
from capray.sweep.storage.manifest import Manifest
from capray.sweep.storage.old_files import SUPERSEDED_FILE
from capray.sweep.storage.old_sweeps import (
    engine_of_unlogged_trials,
    keep_fixed_length_of_real_trials,
)
from capray.sweep.storage.rows import digest as digest_rows
from capray.sweep.storage.stored_columns import to_stored
from capray.sweep.storage.trials_file import stored_file
from capray.sweep.user_measures import (
    Function,
    RowBuilder,
    load_user_measures,
    register_user_measures,
    row_builder_with_user_measures,
)
from capray.sweep.validity.corrections import describe_corrections
from capray.sweep.validity.provenance import build_provenance
from capray.sweep.validity.superseded_rows import note_digests, note_superseded_rows, supersede_rows
from capray.sweep.validity.sweep_reruns import SweepRerunner, row_of_rerun
from capray.sweep.validity.verification import TrialRerunner

TRACED_US = (300_000, 900_000)  # the traced time before and after the first fault starts
# A sweep with more trials takes long to plan, so its cost is first estimated from its first seeds.
MOST_SAMPLED_TRIALS = 20_000
MISSING_FILE_ERROR = re.compile("FileNotFoundError|ModuleNotFoundError|No such file")
ARGUMENTS = {  # The argument of `run_sweep` that stands for each option of `capray sweep`.
    "--out": "directory",
    "--fresh": "fresh=True",
    "--engine": "engine",
    "--address": "address",
    "--in-flight": "in_flight",
    "--nodes-per-actor": "nodes_per_actor",
    "--fleets": "fleets",
    "--placement": "placement",
    "--total-rate": "workload.total_rate",
}


def make_row_builder(sweep: Sweep) -> Callable[[Scenario, Record], Row]:
    """Return the function that computes a trial's result row from its scenario and record.

    The row has the standard metrics, unless the sweep names a study (a plug-in with its own metrics
    and report). The user's custom metrics are added in both cases.
    """
    if not sweep.study:
        return row_builder_with_user_measures(build_default_row, sweep.measures)
    return RowBuilder(load_study(sweep.study).row_of, load_user_measures(sweep.measures))


def build_default_row(scenario: Scenario, record: Record) -> Row:
    """Return a trial's result row, with the standard metrics and a hash of the trial's record.

    If the policy declares how many replicas its operations need, the row also has the theoretical
    upper bound on availability.
    """
    needs = scenario.policy_class.needs(scenario.nodes, scenario.policy_settings)
    seen = trial_data_of(record, needs)
    row = {"record": record.digest(), **measure_trial(seen), **real_columns(record)}
    return row | condition_columns(scenario, record) | window_count_columns(scenario, seen)


def message_trace_window(scenario: Scenario) -> tuple[int, int]:
    """Return the start and end of the period in which a trial logs its messages for display.

    The period surrounds the start of the first fault, and its times are in microseconds.
    """
    at = scenario.faults[0].at_us if scenario.faults else 0
    return max(0, at - TRACED_US[0]), at + TRACED_US[1]


def run_one_trial(sweep: Sweep, point: Point, seed: int) -> tuple[Row, Record]:
    """Simulate one trial of a sweep in this process, and return its row and its record.

    The record includes the messages around the start of the first fault. Exceptions from the policy
    propagate.
    """
    from capray.simulation.trial import simulate

    scenario = build_trial_scenario(sweep, point, seed)
    record = simulate(
        msgspec.structs.replace(scenario, trace_us=message_trace_window(scenario)), seed
    )
    place = coordinates(sweep, point, scenario, seed)
    return {**place, **make_row_builder(sweep)(scenario, record)}, record


# The arguments are: finished trials, total trials, messages so far, the newest row and failed
# trials.
Progress = Callable[..., None]


def build_sweep_manifest(sweep: Sweep, engine: str, command: str) -> Manifest:
    """Build the manifest of a sweep's results directory."""
    spec = {
        name: value
        for name, value in sweep_to_dict(sweep).items()
        if name not in ("until", "study", "measures") or value
    }
    provenance = build_provenance((variant.policy for variant in sweep.variants), spec)
    manifest = new_manifest("sweep", sweep.name, engine, command, spec, **provenance)
    manifest["defaults_revision"] = sweep.defaults_revision
    if labels := _list_labels_without_tcp(sweep):
        manifest["labels_without_tcp"] = labels  # A reader never imports a custom policy.
    if sweep.study and (titles := load_study(sweep.study).titles):
        manifest["metric_titles"] = dict(titles)  # A reader of the results never runs the study.
    return manifest


def _list_labels_without_tcp(sweep: Sweep) -> list[str]:
    """Return the labels of the configurations whose nodes exchange datagrams."""
    axes = {name for grid in sweep.grids for name in grid.over}
    of_link = [name for name in axes if name.endswith("link") or is_field_of_link(name)]
    transports: dict[tuple[str, int, str], str] = {}
    labels = []
    for label, point in {point.variant.label: point for point in points(sweep)}.items():
        # Other axes cannot change the transport, and may have thousands of combinations.
        key = point.line, id(point.base), repr([point.over.get(name) for name in of_link])
        if key not in transports:
            transports[key] = build_trial_scenario(sweep, point, sweep.first_seed).transport
        if transports[key] != "tcp":
            labels.append(label)
    return labels


@spell_options_as(ARGUMENTS)
def run_sweep(
    sweep: Sweep,
    directory: str | Path,
    where: EngineConfig | str = EngineConfig(),
    address: str | None = None,
    in_flight: int | None = None,
    progress: Progress | None = None,
    command: str = "",
    nodes_per_actor: int | None = None,
    fleets: int | None = None,
    placement: str | None = None,
    fresh: bool = False,
    ended: Callable[[], None] = lambda: None,
    measures: Iterable[Function | str] = (),
    *,
    engine: str | None = None,
) -> FinishedSweep:
    """Run a sweep, or resume it, and store its results in a directory.

    Trials that the directory already has are not run again. Each trial is stored as soon as it
    ends, so an interrupted sweep loses only the trials that were running. The sweep may have more
    configurations, cluster sizes, durations or seeds than the stored sweep. If an upgrade of capray
    has corrected stored trials, their rows are replaced, and kept in superseded.jsonl.

    Args:
        sweep: The specification of the sweep.
        directory: The results directory, which is created if necessary.
        where: The name of an engine, or an `EngineConfig` with all engine options.
        address: The address of an existing Ray cluster, as in `capray sweep --address`.
        in_flight: The most trials that run on the Ray actors at the same time, as in `--in-flight`.
        progress: A function that is called as trials finish. The function receives five arguments:
            the number of finished trials, the total number of trials, the number of simulated
            messages so far, the newest result row (which may be None or empty), and the number of
            failed trials. By default, a notebook or a terminal shows a progress line.
        command: The command line to record in the manifest.
        nodes_per_actor: The number of nodes that each Ray actor hosts, as in `--nodes-per-actor`.
        fleets: The number of independent sets of Ray actors, each of which simulates a network and
            its nodes, as in `--fleets`.
        placement: How actors are placed on the machines of a Ray cluster, as in `--placement`.
        fresh: Whether to delete existing results and run every trial again.
        ended: A function that is called after the last trial and before the tables are written.
        measures: Further metrics, as in `Sweep.measures`. A custom metric is a function, or its
            name as `module:function`, that takes a record and returns a dictionary of numbers. The
            dictionary's keys become result columns.
        engine: The name of the engine, such as `"local"`, `"tasks"`, `"actors"` or `"mixed"`.

    Returns:
        A `Results` object. It also unpacks into two values: the digest of the results, and a
        sequence of all result rows, sorted by the column `key`.

    Raises:
        InputError: The sweep or an option is invalid, or the directory holds different results.
        TrialsFailed: A trial raised an exception. The trials that finished are kept.

    Example:
        >>> sweep = Sweep(variants=["abd"], nodes=[3], durations=["0s", "1s"], seeds=1, after="1s")
        >>> digest, rows = run_sweep(sweep, "results/abd", engine="local")
        >>> [(row["duration"], row["linearizable"]) for row in rows]
        [('0s', 'valid'), ('1s', 'valid')]
    """
    sweep = _prepare_sweep(sweep, measures)
    where = make_engine_config(
        where,
        address=address,
        in_flight=in_flight,
        nodes_per_actor=nodes_per_actor,
        fleets=fleets,
        placement=placement,
        engine=engine,
    )
    where.validate()
    if where.engine == REAL and not fresh:
        sweep = keep_fixed_length_of_real_trials(sweep, Path(directory))
    if where.engine == REAL:
        sweep = _with_installed_releases(sweep, where)
    stage = _plan_first_seeds(sweep, where)
    results = ResultsWriter(directory)
    manifest = build_sweep_manifest(sweep, where.engine, command)
    with ExitStack() as engine_scope:
        progress = engine_scope.enter_context(progress_or_default(progress))
        runner = _create_sweep_engine(sweep, where, stage, results, progress)
        engine_scope.enter_context(runner)
        if isinstance(runner, Engine) and (fresh or not stored_file(results.trials_path).exists()):
            runner.require_memory_for(stage.jobs)  # This refuses before anything is written.
        rerun = _create_rerunner(sweep, results, runner, progress)
        session = runner.session if isinstance(runner, Engine) else None
        with (
            results.open_for_writing(manifest, rerun, fresh) as index,
            report_cluster_use(session, results.path, index),
        ):
            _set_aside_trials_disturbed_by_machine_load(results, manifest, index)
            running = _RunningSweep(results, manifest, sweep, index, progress)
            stage = running.plan_remaining_seeds(stage)
            old_digest = running.replace_corrected_rows(stage, rerun)
            running.run_and_add_seeds_until_precise(stage, runner)
            running.raise_if_trials_failed()
            engine_scope.close()
            digest = running.finish(ended)
            if old_digest:
                note_digests(old_digest, digest)
            return FinishedSweep((digest, LazyRows(results.trials_path, index)))


def _with_installed_releases(sweep: Sweep, where: EngineConfig) -> Sweep:
    """Return a real sweep whose configurations name the releases of the installed servers."""
    complete = AddonHook.REAL_RELEASE.load()
    variants = [
        msgspec.structs.replace(it, settings=complete(it.policy, it.settings, where))
        for it in sweep.variants
    ]
    return msgspec.structs.replace(sweep, variants=variants)


def _prepare_sweep(sweep: Sweep, measures: Iterable[Function | str]) -> Sweep:
    """Return a validated copy of a sweep that is ready to run.

    The copy also has the custom metrics `measures`, and each file of latency samples is replaced by
    its content.
    """
    sweep = msgspec.structs.replace(
        sweep, measures=(*sweep.measures, *register_user_measures(measures))
    )
    sweep.validate()
    admit_points(sweep)
    sweep = inline_sweep_sample_files(sweep)
    warn_about_hidden_points(sweep)
    return sweep


def _plan_first_seeds(sweep: Sweep, where: EngineConfig) -> Stage:
    """Return the first batch of a sweep's trials, which covers every point with its first seeds.

    The batch normally has all `sweep.seeds` seeds. A very large simulated sweep gets only enough
    seeds for about `MOST_SAMPLED_TRIALS` trials, because planning all of them would delay the
    estimate of its cost. Raises InputError if a point's scenario is invalid.
    """
    planned = points(sweep)
    seeds = sweep.seeds if where.engine == REAL else ceil(MOST_SAMPLED_TRIALS / len(planned))
    return Stage(sweep, planned, sweep.first_seed, min(seeds, sweep.seeds))


def _create_sweep_engine(
    sweep: Sweep,
    where: EngineConfig,
    stage: Stage,
    results: ResultsWriter,
    progress: Progress | None,
) -> SweepEngine:
    """Create the engine that runs a sweep's trials, either as simulations or on real servers.

    The engine for real servers first checks that it can run every trial of `stage`.
    """
    show_status = getattr(progress, "show_status", lambda _: None)
    if where.engine != REAL:
        return Engine(where, ray_dashboard_actor_name(sweep), show_status)
    if sweep.study:
        raise invalid_value("study", sweep.study, "a simulated engine")
    engine: RealServersEngine = AddonHook.REAL_ENGINE.load()(
        where, results.path, stage.jobs, show_status, sweep.until_settled
    )
    return engine


def _create_rerunner(
    sweep: Sweep, results: ResultsWriter, engine: SweepEngine, progress: Progress | None
) -> TrialRerunner:
    """Return the object that recomputes stored rows, so that a resumed sweep can verify them.

    A simulated trial is run again on `engine`. For a trial on real servers, only the metrics are
    computed again from its stored record, so no server is started.
    """
    if not isinstance(engine, Engine):
        return TrialRerunner(partial(_remeasure_stored_real_trial, sweep, results))
    return SweepRerunner(
        partial(rerun_row, sweep), sweep, make_row_builder(sweep), engine, progress
    )


def _point_of_row(sweep: Sweep, row: Row) -> Point:
    stored = points(sweep, every_spelling=True)
    return next(point for point in stored if trial_key(point, row["seed"]) == row["key"])


def _remeasure_stored_real_trial(sweep: Sweep, results: ResultsWriter, row: Row) -> Row:
    """Recompute the result row of a trial on real servers from its stored record of events."""
    point = _point_of_row(sweep, row)
    scenario = build_trial_scenario(sweep, point, row["seed"])
    measured = make_row_builder(sweep)(scenario, load_record(results.path, row["record"]))
    return {**coordinates(sweep, point, scenario, row["seed"]), **measured}


def _set_aside_trials_disturbed_by_machine_load(
    results: ResultsWriter, manifest: Manifest, index: dict[str, int]
) -> None:
    """Remove the trials that ran on real servers on an overloaded machine, so that they run again.

    This happens only when a completed sweep is started again. The removed result rows are kept in
    disturbed.jsonl.
    """
    if not (is_real(manifest) and results.complete()):
        return
    if busy := [row for row in LazyRows(results.trials_path, index) if row.get("machine_busy")]:
        store_disturbed_attempts(results.path, [to_stored(row) for row in busy])
        results.write_manifest(manifest)  # The sweep is incomplete again.
        results.remove_rows(index, [row["key"] for row in busy])


def rerun_row(sweep: Sweep, row: Row) -> Row:
    """Rerun the trial behind `row` with the current code, and return the new row.

    If the trial fails, the `record` column holds the reason.
    """
    point = _point_of_row(sweep, row)
    scenario = build_trial_scenario(sweep, point, row["seed"])
    [(_, outcome, _)] = run_local([(0, scenario, row["seed"])], make_row_builder(sweep))
    return row_of_rerun(coordinates(sweep, point, scenario, row["seed"]), outcome)


def _identify_scenario(scenario: Scenario) -> bytes:
    """Return a hash of all fields of a scenario, which is ten times faster than its `digest`."""
    try:
        fields = msgspec.msgpack.encode(scenario, order="deterministic")
    except OverflowError:  # MessagePack has no integers beyond 64 bits.
        fields = repr(scenario).encode()
    return hashlib.blake2b(fields, digest_size=16).digest()


class Stage:
    """One batch of a sweep's trials, which runs some grid points with a range of seeds.

    The range has `seeds` seeds and begins at `first`. `jobs` lists the trials to run. Grid points
    with identical scenarios share a trial, so `places[n]` lists all points that get the result of
    `jobs[n]`.
    """

    def __init__(self, sweep: Sweep, chosen: list[Point], first: int, seeds: int) -> None:
        """List the trials of the grid points `chosen`, with `seeds` seeds starting at seed `first`.

        The trials are ordered by seed, so that an interrupted sweep already covers every point. A
        trial with the sweep's very first seed gets the type `FirstJob`.

        Raises InputError if the scenario of a point is invalid.
        """
        self.points = chosen
        self.first = first
        self.seeds = seeds
        self.jobs: list[Job] = []
        self.places: list[list[Point]] = []
        numbers: dict[tuple[bytes, int], int] = {}
        scenarios = build_point_scenarios(sweep, chosen, first)
        identities = list(map(_identify_scenario, scenarios))
        for shared_seed in range(first, first + seeds):
            kind = FirstJob if shared_seed == sweep.first_seed else Job
            for point, scenario, identity in zip(chosen, scenarios, identities):
                if not point.has_seed(shared_seed - sweep.first_seed):
                    continue
                seed = shared_seed + point.variant.seed_offset
                if point.duration in FIELD_DURATIONS:
                    scenario = build_trial_scenario(sweep, point, seed)
                    identity = _identify_scenario(scenario)
                number = numbers.setdefault((identity, seed), len(self.jobs))
                if number == len(self.jobs):
                    self.jobs.append(kind(number, scenario, seed))
                    self.places.append([])
                self.places[number].append(point)

    def row_keys_of_job(self, number: int) -> list[str]:
        """Return the identifiers of the result rows that the trial `jobs[number]` produces.

        A trial produces several rows if several grid points have the same scenario.
        """
        return [trial_key(point, self.jobs[number].seed) for point in self.places[number]]


class _RunningSweep:
    """The state of a running sweep: its stored rows, failures and progress."""

    def __init__(
        self,
        results: ResultsWriter,
        manifest: Manifest,
        sweep: Sweep,
        index: dict[str, int],
        progress: Progress | None,
    ) -> None:
        self.results = results
        self.manifest = manifest
        self.sweep = sweep
        self.index = index
        self.progress = progress or (lambda *_: None)
        self.log = RanOnLog(results.path)
        self.driver_check = DriverCheck(sweep, make_row_builder(sweep))
        self.stored_manifest = results.manifest()
        self.messages = 0
        self.failed = 0
        self.total = 0
        self.work = WorkLeft()
        self.has_run_trials = False  # whether there was any trial to run
        self.has_estimated_cost = False
        self.first_error = ""  # the last line of the first failed trial's error
        self.has_worker_lacked_file = False
        self.stopping_values: dict[str, Any] = {}  # the stopping rule's metric, by trial key
        for row in LazyRows(results.trials_path, index) if sweep.until else ():
            self.store_stopping_rule_metric_value(row)

    def plan_remaining_seeds(self, sample: Stage) -> Stage:
        """Return a batch of trials that runs the points of `sample` with all `Sweep.seeds` seeds.

        `sample` is a batch that, in a very large sweep, has only the first few seeds. In that case
        it is first used to estimate the cost of the whole sweep, and to warn if that is high.
        """
        seeds = self.sweep.seeds
        if sample.seeds == seeds:
            return sample
        limits = [min(seeds, places[0].max_seeds or seeds) for places in sample.places]
        total = sum(min(seeds, point.max_seeds or seeds) for point in sample.points)
        if (missing_share := 1 - len(self.index) / total) > 0:
            weights = [missing_share * max(1, limit / sample.seeds) for limit in limits]
            warn_about_large_trials([job.scenario for job in sample.jobs], weights)
            self.has_estimated_cost = True
        return Stage(self.sweep, sample.points, sample.first, seeds)

    def replace_corrected_rows(self, stage: Stage, reruns: TrialRerunner) -> str:
        """Replace outdated result rows, and return the digest that the results had before.

        A row is outdated if a later bug fix in capray changes its values. The new rows were
        computed earlier, when the stored trials were verified. The old rows move to
        superseded.jsonl. If no bug fix applies, nothing changes and the result is "".
        """
        verified = self.results.verification
        if verified is None or not verified.corrections:
            return ""
        # A real trial on a busy machine may have been set aside since its verification.
        rows = {key: row for key, row in verified.replacements.items() if key in self.index}
        old_digest = digest_rows(LazyRows(self.results.trials_path, self.index))
        rules = describe_corrections(verified.corrections)
        note_superseded_rows(self.results, len(rows), len(self.index), rules)
        total = max(len(self.index), sum(map(len, stage.places)))
        self.log_reused_trials()
        supersede_rows(self.results, self.index, list(rows), self.manifest)
        self.progress(
            len(self.index), total, 0, None, 0
        )  # The first call counts the reused trials.
        for key, row in rows.items():
            if key in reruns.sites:  # A real trial was only measured again.
                self.log.add([key], reruns.sites[key], row["nodes"])
            self.append_row(row)
        return old_digest

    def run_and_add_seeds_until_precise(self, stage: Stage, engine: SweepEngine) -> None:
        """Run the trials of `stage`, and add seeds wherever a confidence interval is too wide.

        Seeds are added only if the sweep sets a target width for the interval in `Sweep.until`.
        """
        until = self.sweep.until
        first = stage.first
        # With corrected values, a point may need fewer seeds than it has.
        was_corrected = (self.results.path / SUPERSEDED_FILE).exists()
        surplus = set(self.index) if until and was_corrected else set()
        while True:
            self.run_missing_trials_of_stage(stage, engine)
            for job in stage.jobs if surplus else ():
                surplus.difference_update(stage.row_keys_of_job(job.key))
            seeds = stage.first + stage.seeds - first
            growing = [point for point in stage.points if until and point.has_seed(seeds)]
            imprecise = [point for point in growing if not self.has_enough_seeds(point, seeds)]
            if not imprecise or not until or self.failed:
                break
            stage = Stage(
                self.sweep, imprecise, stage.first + stage.seeds, until.seeds_to_add(seeds)
            )
        if surplus and not self.failed:
            print_note(
                f"Moving {len(surplus):,} more of the stored trials to {SUPERSEDED_FILE}, because the "
                "corrected results need fewer seeds."
            )
            supersede_rows(self.results, self.index, list(surplus), self.manifest)

    def run_missing_trials_of_stage(self, stage: Stage, engine: SweepEngine) -> None:
        """Run the trials of `stage` that the directory lacks, and append their rows.

        Raises TrialsFailed if the engine loses a trial or returns one twice.
        """
        self.total += sum(map(len, stage.places))
        jobs, on_actors = self.select_jobs_still_to_run(stage, engine)
        if isinstance(engine, Engine) and not (self.has_run_trials or self.has_estimated_cost):
            warn_about_large_trials([job.scenario for job in jobs])
        if jobs and not isinstance(engine, Engine):
            print_note(engine.describe_expected_duration(jobs))
        self.progress(len(self.index), self.total, self.messages, None, self.failed)
        if not jobs:
            return
        self.has_run_trials = True
        self.log_reused_trials()
        if not self.failed:
            self.results.clear_failures()
            self.results.update_manifest(self.manifest)
        if on_actors and isinstance(engine, Engine) and hasattr(self.progress, "show_note"):
            self.progress.show_note(engine.mixed.describe_repeated_jobs())
        ledger = JobLedger(jobs)
        self.work.begin_stage(job.scenario for job in jobs)
        awaiting_actors = {job.key for job in on_actors}
        results = engine.run_and_report_where_jobs_ran(
            jobs, make_row_builder(self.sweep), on_actors
        )
        for result, site in self.driver_check.confirm(stage.places, jobs, results, engine):
            began = time.perf_counter()
            key, outcome, windows = result
            ledger.enter_result(key, is_preliminary=site.awaits_actors)
            newest = self.store_outcome(stage, key, outcome, site)
            if not site.awaits_actors:
                awaiting_actors.discard(key)
                self.work.finish(stage.jobs[key].scenario, newest)
            if newest:
                newest |= {"wall_rounds": windows, "wall_append_s": time.perf_counter() - began}
                newest["wall_awaiting_actors"] = len(awaiting_actors)
                newest |= {"wall_cost_done": self.work.done, "wall_cost_total": self.work.total}
            self.messages += newest.get("messages") or 0
            self.progress(len(self.index), self.total, self.messages, newest, self.failed)
        ledger.require_all_results()

    def select_jobs_still_to_run(
        self, stage: Stage, engine: SweepEngine
    ) -> tuple[list[Job], list[Job]]:
        """Return two lists: the trials of `stage` to run, and those to repeat on Ray actors too.

        A trial must run if one of its result rows is missing. The default engine also repeats some
        trials on actors as a cross-check. If a sweep was interrupted before that check, the trial
        runs again, provided that `engine` uses actors.
        """
        missing = set()
        unconfirmed = []
        for job in stage.jobs:
            keys = stage.row_keys_of_job(job.key)
            if any(key not in self.index for key in keys):
                missing.add(job.key)
            if job.key in missing or any(map(self.log.awaits_cross_check_on_actors, keys)):
                unconfirmed.append(job)
        on_actors = engine.choose_jobs_to_repeat_on_actors(unconfirmed)
        selected = missing | {job.key for job in on_actors}
        return [job for job in unconfirmed if job.key in selected], on_actors

    def store_outcome(self, stage: Stage, number: int, outcome: Outcome, site: Site) -> Row:
        """Store the metrics or error of the trial `stage.jobs[number]` in the results directory.

        Returns the trial's result row, or {} if the trial failed.
        """
        _, scenario, seed = stage.jobs[number]
        places = [coordinates(self.sweep, point, scenario, seed) for point in stage.places[number]]
        keys = [place["key"] for place in places]
        if isinstance(outcome, TrialFailure):
            # The trial has a preliminary row if only its second run has failed or disagreed.
            self.results.remove_rows(self.index, keys)
            self.record_failure(places, outcome)
            if site.kind in ("tasks", "actors") and MISSING_FILE_ERROR.search(outcome):
                self.has_worker_lacked_file = True
            return {}
        # The log comes first, so that a kill cannot leave a preliminary row that looks final.
        self.log.add(keys, site, scenario.nodes)
        for place in places:
            if place["key"] not in self.index:
                self.append_row({**place, **outcome})
        return {**places[-1], **outcome}

    def log_reused_trials(self) -> None:
        """Complete ran_on.jsonl, the log of where each trial ran, for previously stored trials.

        The missing lines are derived from the stored manifest.
        """
        self.log.restore_from_totals(self.index, self.stored_manifest)
        self.log.add_unlogged_trials(self.index, engine_of_unlogged_trials(self.stored_manifest))

    def raise_if_trials_failed(self) -> None:
        """Raise TrialsFailed with the first error, if any trial raised an exception."""
        if self.failed:
            raise TrialsFailed(
                f"{self.failed:,} of {format_count(self.total, 'trial')} failed, the first with {self.first_error!r} "
                f"({self.results.failures_path} has a command that replays each failure); "
                f"the other {len(self.index)} {'trial is' if len(self.index) == 1 else 'trials are'} kept"
                + (f". {MISSING_FILE_REMEDY}" if self.has_worker_lacked_file else "")
            )

    def finish(self, ended: Callable[[], None]) -> str:
        """Write the sweep's final manifest and tables if needed, and return the results' digest.

        The callback `ended` runs before the tables of new results are written.
        """
        if not self.has_run_trials:
            digest = self.results.digest_if_complete(self.manifest, len(self.index))
            if digest:
                ended()
                return digest
        self.log_reused_trials()
        self.results.sort_rows(self.index)
        counts = self.log.count_trials_by_where_they_ran(self.index)
        manifest = cast(Manifest, {**self.manifest, **counts})
        self.results.write_manifest(manifest)  # The report, which `ended` starts, reads it.
        ended()
        return self.results.finish(manifest)

    def record_failure(self, places: list[Row], failure: TrialFailure) -> None:
        """Write a trial's error to failures.jsonl, with a shell command that replays the trial.

        `places` identifies the grid points that share the trial, and each of them gets a line.
        """
        for place in places:
            replay = replay_command(self.manifest, place, self.results.path)
            self.results.append_failure({**place, "error": str(failure), "replay": replay})
        self.failed += len(places)
        self.first_error = self.first_error or failure.reason

    def append_row(self, row: Row) -> None:
        """Append a result row to trials.jsonl, and remember its byte offset in that file."""
        self.index[row["key"]] = self.results.append(row)
        self.store_stopping_rule_metric_value(row)

    def store_stopping_rule_metric_value(self, row: Row) -> None:
        """Remember a trial's value of the metric that decides whether the sweep adds more seeds."""
        if self.sweep.until:
            self.stopping_values[row["key"]] = row.get(find_column(self.sweep.until.measure, row))

    def has_enough_seeds(self, point: Point, seeds: int) -> bool:
        """Return whether a grid point that has run `seeds` seeds needs no more under `Sweep.until`.

        That rule adds seeds until a confidence interval is narrow enough or a limit is reached.
        """
        assert self.sweep.until is not None
        first = self.sweep.first_seed + point.variant.seed_offset
        keys = [trial_key(point, seed) for seed in range(first, first + seeds)]
        return self.sweep.until.has_enough_seeds([self.stopping_values.get(key) for key in keys])
