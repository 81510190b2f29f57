"""Keep the results directory of a running sweep up to date.

Finished rows do not stay in memory, apart from bookkeeping such as their keys and file offsets.
"""

import re
from collections.abc import Callable
from typing import Any, cast, get_args

from capray.common.plain_data import Row
from capray.common.theme import format_count
from capray.errors import (
    InputError,
    TrialFailure,
    TrialsFailed,
)
from capray.measures.descriptions import descriptions_of
from capray.measures.measure import find_column
from capray.policies import load
from capray.ray_actors.cluster.worker_bootstrap import MISSING_FILE_REMEDY
from capray.ray_actors.jobs.trial_jobs import (
    Job,
    Outcome,
    Site,
)
from capray.scenario.parse_settings import fields_of
from capray.sweep.grid import (
    Point,
    Sweep,
    build_trial_scenario,
    coordinates,
    points,
    sweep_to_dict,
    trial_key,
)
from capray.sweep.results_writer import ResultsWriter
from capray.sweep.running.trial_locations import RanOnLog
from capray.sweep.running.trial_replay import replay_command
from capray.sweep.specification.axes import is_field_of_link
from capray.sweep.specification.study_registry import load_study
from capray.sweep.storage.manifest import Manifest, engine_of_stored_trials, new_manifest
from capray.sweep.storage.replacement import RERUN, delete_folder
from capray.sweep.storage.rows import LazyRows
from capray.sweep.user_measures import load_user_measures
from capray.sweep.validity.provenance import build_provenance
from capray.user_files.source_notes import are_results_temporary

MISSING_FILE_ERROR = re.compile("FileNotFoundError|ModuleNotFoundError|No such file")


def build_sweep_manifest(sweep: Sweep, engine: str, command: str) -> Manifest:
    """Build the manifest of a sweep's results directory."""
    spec = {
        name: value
        for name, value in sweep_to_dict(sweep).items()
        if name not in ("until", "study", "measures") or value
    }
    provenance = build_provenance((variant.policy for variant in sweep.variants), spec)
    manifest = new_manifest("sweep", sweep.name, engine, command, spec, **provenance)
    if labels := _list_labels_without_tcp(sweep):
        manifest["labels_without_tcp"] = labels  # A reader never imports a custom policy.
    custom = sorted({variant.policy for variant in sweep.variants if ":" in variant.policy})
    if defaults := {policy: _list_default_settings(policy) for policy in custom}:
        manifest["default_settings"] = defaults  # A comparison names them without an import.
    # A reader of the results never runs a study or a custom metric.
    titles = dict(load_study(sweep.study).titles) if sweep.study else {}
    for _, function in load_user_measures(sweep.measures):
        for column, (title, unit) in descriptions_of(function).items():
            titles[column] = title
            if unit:
                manifest.setdefault("metric_units", {})[column] = unit
    if titles:
        manifest["metric_titles"] = titles
    return manifest


def _list_default_settings(policy: str) -> dict[str, Any]:
    """Return the defaults of a policy's settings, apart from free text, which may be private."""
    return {
        name: field.default
        for name, field in fields_of(load(policy).Settings).items()
        if isinstance(field.default, int | float | None) or field.default in get_args(field.type)
    }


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


class StoredSweep:
    """The trials of a sweep in a directory that `ResultsWriter.open_for_writing` has opened.

    Call `begin_stage` and `append` for each stage with missing trials, and then `finish`.
    """

    def __init__(self, sweep: Sweep, results: ResultsWriter) -> None:
        self.sweep = sweep
        self.results = results
        self.manifest = results.wanted
        self.index = results.offsets
        self.log = RanOnLog(results.path)
        self.stored_manifest = results.manifest()
        self.reused = len(self.index)  # The rows of earlier runs.
        self.has_run_trials = False
        self.failed = 0
        self.first_error = ""  # The last line of the first failed trial's error.
        self.has_worker_lacked_file = False
        self.stopping_values: dict[str, Any] = {}  # The stopping rule's metric, by trial key.
        for row in LazyRows(results.trials_path, self.index) if sweep.until else ():
            self._remember_stopping_value(row)

    def has_rows(self, keys: list[str]) -> bool:
        """Return whether the rows with these keys are all stored."""
        return all(key in self.index for key in keys)

    def begin_stage(self) -> None:
        """Prepare the directory for new trials, which include those that failed in earlier runs."""
        self.has_run_trials = True
        self._log_reused_trials()
        if not self.failed:
            self.results.clear_failures()
            self.results.write_manifest(self.manifest)

    def append(self, job: Job, sharing: list[Point], outcome: Outcome, site: Site) -> Row:
        """Store the metrics or the error of a trial for each of the points `sharing` it.

        Returns the trial's result row, or {} if the trial failed.
        """
        places = [coordinates(self.sweep, point, job.scenario, job.seed) for point in sharing]
        keys = [place["key"] for place in places]
        if isinstance(outcome, TrialFailure):
            self._record_failure(places, outcome)
            if site.kind in ("tasks", "actors") and MISSING_FILE_ERROR.search(outcome):
                self.has_worker_lacked_file = True
            return {}
        for column in (it for it in places[0] if outcome.get(it, places[0][it]) != places[0][it]):
            raise InputError(
                f"study: `row_of` returned {column!r}, which is a coordinate of the trial. Return "
                f"it under another name, such as 'custom_{column}'"
            )
        # The log comes first, so that a kill cannot leave a row whose engine is unknown.
        self.log.add(keys, site, job.scenario.nodes)
        for place in places:
            if place["key"] not in self.index:
                self._append_row({**place, **outcome})
        return {**places[-1], **outcome}

    def _log_reused_trials(self) -> None:
        """Complete ran_on.jsonl, the log of where each trial ran, for previously stored trials.

        The missing lines are derived from the stored manifest.
        """
        self.log.restore_from_totals(self.index, self.stored_manifest)
        self.log.add_unlogged_trials(self.index, engine_of_stored_trials(self.stored_manifest))

    def raise_if_trials_failed(self, total: int) -> None:
        """Raise TrialsFailed with the first error, if any of the `total` trials has failed."""
        if not self.failed:
            return
        text = f"{self.failed:,} of {format_count(total, 'trial')} failed, the first with {self.first_error!r}"
        if not are_results_temporary():  # A check deletes the directory of its rerun.
            kept = f"{len(self.index)} {'trial is' if len(self.index) == 1 else 'trials are'} kept"
            replay = f"{self.results.failures_path} has a command that replays each failure"
            text += f" ({replay}); the other {kept}"
        if self.results.destination != self.results.path:
            text += f". The results in {self.results.destination} are unchanged"
        raise TrialsFailed(
            text + (f". {MISSING_FILE_REMEDY}" if self.has_worker_lacked_file else "")
        )

    def finish(self, ended: Callable[[], None] = lambda: None) -> None:
        """Write the sweep's final manifest and tables, unless the directory already has them.

        The callback `ended` runs before the tables of new results are written.
        """
        delete_folder(self.results.path, RERUN)  # The user may have reverted an edit.
        if self.has_run_trials or not self.results.digest_if_complete(
            self.manifest, len(self.index)
        ):
            self._log_reused_trials()
            self.results.sort_rows()
            counts = self.log.count_trials_by_where_they_ran(self.index)
            manifest = cast(Manifest, {**self.manifest, **counts})
            self.results.write_manifest(manifest)  # The report, which `ended` starts, reads it.
            ended()
            self.results.finish(manifest)
        else:
            ended()

    def _record_failure(self, places: list[Row], failure: TrialFailure) -> None:
        """Write a trial's error to failures.jsonl, with a shell command that replays the trial.

        `places` identifies the grid points that share the trial, and each of them gets a line.
        """
        for place in places:
            replay = replay_command(self.manifest, place, self.results.path)
            self.results.append_failure({**place, "error": str(failure), "replay": replay})
        self.failed += len(places)
        self.first_error = self.first_error or failure.reason

    def _append_row(self, row: Row) -> None:
        self.results.append(row)
        self._remember_stopping_value(row)

    def _remember_stopping_value(self, row: Row) -> None:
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
