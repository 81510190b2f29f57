"""Keep track of the trials that the engine `mixed` runs twice, and compare their two results.

The first run, without actors, gives a preliminary result and a prediction of the trial's arrivals,
with which the node actors need far fewer turns (`simulation/arrival_recorder.py`). This module must
not import Ray, because the first runs begin before Ray starts.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from capray.engines.trial_jobs import (
    JobResult,
    Site,
    outcome_or_failure_if_runs_differ,
    toggle_actor_copy_key,
)
from capray.errors import TrialFailure
from capray.simulation.arrival_recorder import PredictedWindow, Prediction, prediction_size_in_bytes

# Trials beyond this many bytes of predictions run in lookahead windows, to bound the driver's
# memory.
MOST_STORED_BYTES = 400_000_000


class PredictionStore:
    """The predictions that the driver holds between the two runs of each trial."""

    def __init__(self, wanted: Iterable[int] = ()) -> None:
        """`wanted` has the keys of the jobs whose first run should record a prediction."""
        self.wanted = set(wanted)
        self.predictions: dict[int, Prediction] = {}
        # The trials of a family begin with equal windows, of which one copy is enough.
        self.distinct_windows: dict[PredictedWindow, PredictedWindow] = {}
        self.stored_bytes = 0

    def add(self, key: int, prediction: Prediction) -> None:
        """Store the prediction of the job `key`, unless it is empty or the store is full."""
        distinct = self.distinct_windows
        size = prediction_size_in_bytes([window for window in prediction if window not in distinct])
        if prediction and self.stored_bytes + size <= MOST_STORED_BYTES:
            self.stored_bytes += size
            self.predictions[key] = [distinct.setdefault(window, window) for window in prediction]

    def pop_all(self) -> dict[int, Prediction]:
        """Remove and return all predictions, and ask for no further ones."""
        predictions, self.predictions = self.predictions, {}
        self.wanted.clear()
        self.distinct_windows.clear()
        return predictions


def merge_results_of_repeated_jobs(
    results: Iterable[tuple[JobResult, Site]], repeated_keys: Iterable[int]
) -> Iterator[tuple[JobResult, Site]]:
    """Pass on `results`, and merge the two results of each job in `repeated_keys`.

    A result from the actors comes under `toggle_actor_copy_key(key)`, and leaves under the job's own key. The
    first result of a pair is passed on at once with `Site.awaits_actors`, so that a report can show
    it. The second result replaces it, and is a TrialFailure if the two differ.
    """
    first_runs: dict[int, tuple[JobResult, Site] | None] = dict.fromkeys(repeated_keys)
    for result, site in results:
        is_from_actors = result.key < 0
        key = toggle_actor_copy_key(result.key) if is_from_actors else result.key
        if key not in first_runs:
            yield result, site
        elif (first := first_runs[key]) is None:
            first_runs[key] = result._replace(key=key), site
            # A failure waits for the second run, so that the caller counts it only once.
            if not isinstance(result.outcome, TrialFailure):
                yield result._replace(key=key), site._replace(awaits_actors=True)
        else:
            del first_runs[key]
            pair = ((result, site), first) if is_from_actors else (first, (result, site))
            (on_actors, actor_site), (elsewhere, other_site) = pair
            outcome = outcome_or_failure_if_runs_differ(on_actors.outcome, elsewhere.outcome)
            # A trial that kept killing its actors has had its second run in a task.
            merged_site = actor_site._replace(
                machines=actor_site.machines | other_site.machines,
                cross_checked=actor_site.kind == "actors",
            )
            yield JobResult(key, outcome, on_actors.windows), merged_site
    # If Ray did not start, the failures that were held back get no second run.
    for first in first_runs.values():
        if first is not None and isinstance(first[0].outcome, TrialFailure):
            yield first
