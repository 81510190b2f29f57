"""The process pool as `capray.choose.trials` offered it, with that module's metrics as the default."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from capray.choose.trials import measure_candidate_trial
from capray.engines import process_pool
from capray.engines.trial_jobs import JobResult, JobTuple, Then


def run_in_process_pool(
    jobs: Sequence[JobTuple], reduce: Then = measure_candidate_trial
) -> Iterator[JobResult]:
    """Run jobs on all CPU cores of this machine, and yield their results as they finish."""
    return process_pool.run_in_process_pool(jobs, reduce)
