"""Keep track of the trials that the engine `mixed` runs twice, and compare their two results.

The first run uses no actors. It gives a preliminary result, and records the messages that reach
each node (`simulation/arrival_recorder.py`). With these predicted messages, the node actors of the
second run need far fewer turns. The second run computes no metrics, because equal records have
equal metrics. This module must not import Ray, because the first runs begin before Ray starts.
"""

import hashlib
import math
from collections.abc import Iterable, Iterator
from typing import Any, Final, NamedTuple

import msgspec

from capray.errors import TrialFailure
from capray.ray_actors.jobs.trial_jobs import (
    Job,
    JobResult,
    Outcome,
    RecordProcessor,
    RunsWholeTrials,
    Site,
    process_record_catching_failure,
    run_trial_catching_failure,
    toggle_actor_copy_key,
)
from capray.record.first_difference import describe_first_record_difference
from capray.record.record import Record
from capray.scenario.scenario import Scenario
from capray.simulation.arrival_recorder import Prediction, prediction_size_in_bytes

# Trials beyond this many bytes of predictions run in lookahead windows, to bound the driver's
# memory.
MOST_STORED_BYTES = 400_000_000
RESULTS_DIFFER: Final = (
    "the trial gave different results with node actors ({}) and without them ({})"
)
RECORDS_DIFFER: Final = "the trial gave different results with and without node actors: {}"
PLACES: Final = ("on node actors", "without actors")


class PredictionStore:
    """The driver's store of predicted messages for the trials that run twice.

    A trial's first run records its messages, and its second run, on node actors, uses them.
    """

    def __init__(self, wanted: Iterable[int] = ()) -> None:
        """Create an empty store for the predicted messages of the jobs whose keys are `wanted`."""
        self.wanted = set(wanted)
        self.predictions: dict[int, Prediction] = {}
        self.stored_bytes = 0

    def add(self, key: int, prediction: Prediction) -> None:
        """Store the predicted messages of the job `key`, if it has any and the store has room."""
        size = prediction_size_in_bytes(prediction)
        if prediction and self.stored_bytes + size <= MOST_STORED_BYTES:
            self.stored_bytes += size
            self.predictions[key] = prediction

    def pop_all(self) -> dict[int, Prediction]:
        """Remove and return the predicted messages of all jobs, by key.

        Runs that start later no longer record their messages.
        """
        predictions, self.predictions = self.predictions, {}
        self.wanted.clear()
        return predictions


class HashedOutcome(NamedTuple):
    """The outcome of a trial, with the hash of the record from which it was computed.

    A run on actors has no outcome, but keeps the encoded record, so that a difference can be located.
    """

    record_hash: str
    outcome: Outcome = None
    record: bytes = b""


def hash_record(scenario: Scenario, record: Record) -> HashedOutcome:
    """Return a `HashedOutcome` with the hash of `record` and the encoded record.

    The trace is left out of both, because it is only displayed.

    `Record.digest` would not do, because it leaves out fields that metrics read, such as the roles.
    """
    untraced = msgspec.structs.replace(record, trace=[])
    encoded = msgspec.msgpack.encode(untraced, order="deterministic")
    return HashedOutcome(hashlib.blake2b(encoded, digest_size=16).hexdigest(), record=encoded)


class WithRecordHash:
    """A `process_record` that also returns the record's hash for trials of certain seeds."""

    def __init__(self, process_record: RecordProcessor, seeds: frozenset[int]) -> None:
        self.process_record = process_record
        self.seeds = seeds

    def __call__(self, scenario: Scenario, record: Record) -> Outcome:
        if record.seed not in self.seeds:
            return self.process_record(scenario, record)
        hashed = hash_record(scenario, record)  # A user's metric might change the record.
        return HashedOutcome(
            hashed.record_hash,
            process_record_catching_failure(scenario, record, self.process_record),
        )

    def __reduce__(self) -> tuple[Any, ...]:
        from capray.ray_actors.cluster.pickle_by_value import wrap_user_function_for_pickling

        return WithRecordHash, (wrap_user_function_for_pickling(self.process_record), self.seeds)


def add_record_hashes(
    process_record: RecordProcessor | None, repeated: list[Job]
) -> RecordProcessor | None:
    """Wrap the function `process_record`, so that it also returns a hash of the trial's record.

    Only trials with the seed of a job in `repeated` get a hash, which is later compared with that
    of their run on actors. `process_record` is returned unchanged if it is None or runs its trials
    itself.
    """
    if process_record is None or isinstance(process_record, RunsWholeTrials):
        return process_record
    return WithRecordHash(process_record, frozenset(job.seed for job in repeated))


def _without_hash(result: JobResult) -> JobResult:
    is_hashed = isinstance(result.outcome, HashedOutcome)
    return result._replace(outcome=result.outcome.outcome) if is_hashed else result


def outcome_or_failure_if_runs_differ(on_actors: Outcome, in_task: Outcome) -> Outcome:
    """Return the outcome of a trial that ran twice, or a TrialFailure if the two runs disagree.

    If both runs failed, the task's failure is returned without comparing the errors.
    """
    failed_twice = isinstance(on_actors, TrialFailure) and isinstance(in_task, TrialFailure)
    if failed_twice or _are_outcomes_equal(on_actors, in_task):
        return in_task
    are_records = isinstance(on_actors, Record) and isinstance(in_task, Record)
    if are_records and (where := describe_first_record_difference(on_actors, in_task, *PLACES)):
        return TrialFailure(RECORDS_DIFFER.format(where))
    return TrialFailure(
        RESULTS_DIFFER.format(
            _digest_or_failure_reason(on_actors), _digest_or_failure_reason(in_task)
        )
    )


def _are_outcomes_equal(left: Any, right: Any) -> bool:
    """Return whether two outcomes are equal, ignoring the wall-clock columns (`wall_*`).

    As in a digest, NaN equals NaN.
    """
    if left == right:
        return True
    if isinstance(left, dict) and isinstance(right, dict):
        names = [name for name in left if not str(name).startswith("wall_")]
        return left.keys() == right.keys() and all(
            _are_outcomes_equal(left[n], right[n]) for n in names
        )
    if isinstance(left, (list, tuple)) and isinstance(right, (list, tuple)):
        return len(left) == len(right) and all(map(_are_outcomes_equal, left, right))
    if isinstance(left, Record) and isinstance(right, Record):
        return left.digest() == right.digest()
    return all(isinstance(value, float) and math.isnan(value) for value in (left, right))


def _digest_or_failure_reason(outcome: Outcome) -> str:
    """Return the digest of the outcome's record, or the reason why the trial failed."""
    if isinstance(outcome, Record):
        return outcome.digest()
    if isinstance(outcome, dict):
        return str(outcome.get("record"))
    return repr(outcome.reason[:160] if isinstance(outcome, TrialFailure) else outcome)


def _compare_runs(on_actors: Outcome, elsewhere: Outcome, job: Job | None) -> Outcome:
    """Return the outcome of a trial that ran twice, or a TrialFailure if the two runs disagree."""
    left, right = (
        {"record": run.record_hash} if isinstance(run, HashedOutcome) else run
        for run in (on_actors, elsewhere)
    )
    agreed = outcome_or_failure_if_runs_differ(left, right)
    if isinstance(elsewhere, HashedOutcome) and not isinstance(agreed, TrialFailure):
        return elsewhere.outcome
    if job and isinstance(on_actors, HashedOutcome) and isinstance(elsewhere, HashedOutcome):
        return _locate_difference(job, on_actors.record) or agreed
    return agreed


def _locate_difference(job: Job, record_on_actors: bytes) -> TrialFailure | None:
    """Return a TrialFailure that says where the actors' record first differs from a local one.

    The run without actors has kept only a hash of its record, so the trial runs once more, in this
    process. Returns None if that run fails.
    """
    again = run_trial_catching_failure(job.scenario, job.seed)
    if isinstance(again, TrialFailure):
        return None
    on_actors = msgspec.msgpack.decode(record_on_actors, type=Record)
    where = describe_first_record_difference(on_actors, again, *PLACES)
    varies = "a third run agreed with the actors, so the result depends on the process or on chance"
    return TrialFailure(RECORDS_DIFFER.format(where or varies))


def merge_results_of_repeated_jobs(
    results: Iterable[tuple[JobResult, Site]],
    repeated_keys: Iterable[int],
    jobs: Iterable[Job] = (),
) -> Iterator[tuple[JobResult, Site]]:
    """Yield `results`, with the two results of each job in `repeated_keys` merged into one.

    If the run without actors ends first, its result is yielded at once as a preliminary one
    (`Site.awaits_actors`), so that a report can show it. The merged result follows when both runs
    have ended, and is a TrialFailure if they differ. If the job is in `jobs`, that failure names
    the first operation that differs.

    A result from the actors arrives with the key `toggle_actor_copy_key(key)`. Every yielded result
    has the job's own key.
    """
    jobs_by_key = {job.key: job for job in jobs}
    first_runs: dict[int, tuple[JobResult, Site] | None] = dict.fromkeys(repeated_keys)
    for result, site in results:
        is_from_actors = result.key < 0
        key = toggle_actor_copy_key(result.key) if is_from_actors else result.key
        if key not in first_runs:
            yield _without_hash(result), site
        elif (first := first_runs[key]) is None:
            first_runs[key] = result._replace(key=key), site
            # A failure waits for the second run, so that the caller counts it only once.
            preliminary = _without_hash(result)
            if not is_from_actors and not isinstance(preliminary.outcome, TrialFailure):
                yield preliminary, site._replace(awaits_actors=True)
        else:
            del first_runs[key]
            pair = ((result, site), first) if is_from_actors else (first, (result, site))
            (on_actors, actor_site), (elsewhere, other_site) = pair
            outcome = _compare_runs(on_actors.outcome, elsewhere.outcome, jobs_by_key.get(key))
            # A trial that kept killing its actors has had its second run in a task.
            merged_site = actor_site._replace(
                machines=actor_site.machines | other_site.machines,
                cross_checked=actor_site.kind == "actors",
            )
            yield JobResult(key, outcome, on_actors.windows), merged_site
    # If Ray did not start, the failures that were held back get no second run.
    for first in first_runs.values():
        if first is not None and isinstance(_without_hash(first[0]).outcome, TrialFailure):
            yield _without_hash(first[0]), first[1]
