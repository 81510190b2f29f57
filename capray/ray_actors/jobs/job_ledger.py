"""Check that every job that goes into an engine comes out exactly once.

An engine ends when it has no pending Ray call, so a fault in its scheduling would otherwise look
like success. A sweep would then be marked complete although trials are missing.
"""

from collections import Counter
from collections.abc import Iterable, Iterator

from capray.common.theme import format_count
from capray.errors import TrialsFailed
from capray.ray_actors.jobs.trial_jobs import JobResult, JobTuple

ADVICE = "This is a bug in capray's engine, which --engine local avoids"


class JobLedger:
    """The jobs that an engine has received and not returned yet."""

    def __init__(self, jobs: Iterable[JobTuple]) -> None:
        self.unfinished = Counter(key for key, _, _ in jobs)
        self.planned = self.unfinished.total()

    def enter_result(self, key: int) -> None:
        """Note a result of the job `key`. Raises TrialsFailed if that job has already ended."""
        if not self.unfinished[key]:
            raise TrialsFailed(f"a trial ended twice or was never planned (job {key}). {ADVICE}")
        self.unfinished[key] -= 1

    def require_all_results(self) -> None:
        """Raise TrialsFailed if a job has neither a result nor a failure."""
        if missing := self.unfinished.total():
            raise TrialsFailed(
                f"{missing:,} of {format_count(self.planned, 'trial')} ended with neither a result nor a failure. "
                f"{ADVICE}"
            )


def require_each_job_once(
    jobs: Iterable[JobTuple], results: Iterable[JobResult]
) -> Iterator[JobResult]:
    """Yield `results` unchanged, and raise TrialsFailed unless each job has exactly one result."""
    ledger = JobLedger(jobs)
    for result in results:
        ledger.enter_result(result.key)
        yield result
    ledger.require_all_results()
