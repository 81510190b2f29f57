"""Grade a student's code against the checks of an exercise and against hidden schedules.

An answer passes if it passes the checks on the page, the checks from `hidden_checks.py` and a
schedule search. Each answer runs in its own process, so an answer that hangs or ends Python does
not affect the others. `sandbox.py` keeps that process away from the teacher's data.
"""

import os
import subprocess
import sys
import tempfile
import tomllib
from functools import lru_cache

import msgspec

from capray.addons.browser.course.exercise import Exercise
from capray.addons.browser.course.hidden_checks import generate_hidden_checks
from capray.addons.browser.course.sandbox import run_python, why_sandbox_cannot_import
from capray.addons.browser.runtime.counterexample_story import (
    first_complaint,
    search_counterexample,
)
from capray.addons.browser.runtime.user_policy import (
    UserCodeError,
    guard_user_code,
    load_policy_from_code,
)
from capray.errors import InputError

LONGEST_S = 600  # The time limit for grading one answer.

# All students get the same hidden checks, so the checks are generated only once.
_generate_once = lru_cache(maxsize=32)(generate_hidden_checks)


class Grade(msgspec.Struct, kw_only=True):
    """The result of grading a student's answer to an exercise.

    `survived` is the number of visible checks that the answer passed. `says` describes the answer's
    failure, and is empty if the answer passed.
    """

    survived: int = 0
    says: str = ""


class _Job(msgspec.Struct):
    """What the grading process receives. `searched` is the number of schedules to search."""

    exercise: Exercise
    code: str
    seed: int
    hidden_checks: list[str]
    searched: int


def require_sandbox() -> None:
    """Raise InputError if the grading process cannot start in the sandbox on this machine."""
    if reason := why_sandbox_cannot_import(__name__):
        raise InputError(
            f"grade: the students' code needs a sandbox, but {reason}. To run the code with "
            "access to your files and network, add --no-sandbox"
        )


def grade(
    exercise: Exercise, code: str, seed: int, schedules: int, is_sandboxed: bool = True
) -> Grade:
    """Grade a student's `code` in a new process.

    Each check of the exercise's page runs with its own seed and with `seed`. If the code passes all
    of these checks, it also runs under up to `schedules` hidden fault schedules, which are
    generated from `seed`.
    """
    job = msgspec.json.encode(_plan_job(exercise, code, seed, schedules))
    # A pipe would stay open for as long as any process that the answer has started.
    with tempfile.TemporaryFile() as result:
        try:
            done = run_python(
                ["-m", __name__],
                is_sandboxed,
                input=job,
                stdout=result,
                stderr=subprocess.DEVNULL,
                timeout=LONGEST_S,
            )
            result.seek(0)
            return msgspec.json.decode(result.read(), type=Grade)
        except subprocess.TimeoutExpired:
            return Grade(says=f"The code did not finish within {LONGEST_S} s")
        except msgspec.DecodeError:
            return Grade(says=f"The code ended Python with exit code {done.returncode}")


def _plan_job(exercise: Exercise, code: str, seed: int, schedules: int) -> _Job:
    """Prepare the input for grading one answer, without the exercise's solution.

    Up to half of the `schedules` become hidden checks, and the rest are left to a random search.
    """
    hidden = []
    if exercise.solution and schedules > 1:
        about = tuple(exercise.claims), tuple(exercise.faults), tuple(exercise.sizes)
        hidden = _generate_once(exercise.solution, *about, seed, schedules // 2)
    return _Job(exercise.without_solution(), code, seed, hidden, schedules - len(hidden))


def _run_job(job: _Job) -> Grade:
    claims, result = job.exercise.claims, Grade()
    try:
        with guard_user_code():
            policy = load_policy_from_code(job.code)
            for check in job.exercise.checks:
                complaint = first_complaint(policy, check, claims, technical=True)
                if not complaint:
                    complaint = first_complaint(policy, check, claims, job.seed, technical=True)
                result.survived += not complaint
                result.says = result.says or complaint
            result.says = result.says or _first_hidden_failure(policy, job)
    except UserCodeError as error:
        result.says = error.with_line().partition("\n")[0]
    except InputError as error:
        result.says = str(error)
    return result


def _first_hidden_failure(policy: str, job: _Job) -> str:
    """Describe the first hidden schedule that `policy` fails. Return "" if it passes them all."""
    exercise = job.exercise
    for check in job.hidden_checks:
        if complaint := first_complaint(policy, check, exercise.claims, technical=True):
            story = tomllib.loads(check)
            return (
                f'The hidden check "{story["story"]}" failed on {story["nodes"]} nodes. {complaint}'
            )
    for number, nodes in enumerate(exercise.sizes):
        share = len(range(number, job.searched, len(exercise.sizes)))
        how = {"schedules": share, "faults": exercise.faults, "seed": job.seed}
        if share and (
            counterexample := search_counterexample(policy, exercise.claims, nodes, **how)
        ):
            complaint = first_complaint(
                policy, counterexample.story, exercise.claims, technical=True
            )
            return (
                f"A schedule search found a counterexample. {complaint or counterexample.complaint}"
            )
    return ""


if __name__ == "__main__":
    # The answer may print anything at any time, so only the grade gets the original output.
    grade_output = os.dup(sys.stdout.fileno())
    os.dup2(sys.stderr.fileno(), sys.stdout.fileno())
    graded = _run_job(msgspec.json.decode(sys.stdin.buffer.read(), type=_Job))
    os.write(grade_output, msgspec.json.encode(graded))
    os._exit(0)  # The answer's threads and exit handlers must not delay the next student.
