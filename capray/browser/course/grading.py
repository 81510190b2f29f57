"""What a student has handed in, held to an exercise's checks and to schedules that no page knows.

Decides: what counts as passed, and how a link holds code.
May not know: how a grade is printed.

Each answer runs in a process of its own, so that one that never ends or ends Python spoils no
other. That process is no sandbox: it may do all that its user may.
"""

from __future__ import annotations

import base64
import binascii
import os
import subprocess
import sys
import tempfile
import zlib
from contextlib import redirect_stdout
from pathlib import Path
from typing import NamedTuple
from urllib.parse import parse_qs

import msgspec

from capray.browser.course.exercise import Exercise
from capray.browser.runtime.counterexample_story import first_complaint, search_counterexample
from capray.browser.runtime.user_policy import UserCodeError, guard_user_code, load_policy_from_code
from capray.errors import InputError, invalid_value
from capray.text_files import read_text

LONGEST = 1_000_000  # bytes of the code in a link
LONGEST_S = 600  # of one answer


class Submission(NamedTuple):
    """Code, and the exercise that its link names; "" where it came as a file."""

    code: str
    exercise: str = ""


class Grade(msgspec.Struct, kw_only=True):
    """How many of the checks were `survived`; `says`: the first thing that went wrong, if any."""

    survived: int = 0
    says: str = ""


class _Job(msgspec.Struct):
    exercise: Exercise
    code: str
    seed: int
    schedules: int


def read_submission(given: str) -> Submission:
    """From a link, a file that holds one, or a file of code. Raises InputError."""
    text = given if _is_link(given) else read_text(given)
    if not _is_link(text):
        return Submission(text)
    words = parse_qs("".join(text.split()).strip("<>").partition("#")[2])  # as mail breaks it
    if "code" not in words:
        raise invalid_value(
            "grade", _short(given), "a link that holds code; this has the task as it was"
        )
    unpacker = zlib.decompressobj()
    try:
        code = unpacker.decompress(base64.urlsafe_b64decode(words["code"][0] + "=="), LONGEST)
        if unpacker.eof:
            return Submission(code.decode(), words.get("do", [""])[0])
    except (binascii.Error, zlib.error, ValueError):
        pass
    raise invalid_value("grade", _short(given), "a link that is whole, as “Copy link” gives it")


def _is_link(text: str) -> bool:
    return text.strip().lstrip("<").startswith(("http://", "https://", "file://"))


def _short(given: str) -> str:
    return given if len(given) <= 60 or not _is_link(given) else f"{given[:60]}…"


def grade(exercise: Exercise, code: str, seed: int, schedules: int) -> Grade:
    """Every check as the page has it and under `seed`, then so many schedules drawn from `seed`."""
    job = msgspec.json.encode(_Job(exercise, code, seed, schedules))
    found_by = os.pathsep.join([str(Path(__file__).parents[3]), os.environ.get("PYTHONPATH", "")])
    with tempfile.TemporaryDirectory() as empty:
        try:
            done = subprocess.run(
                [sys.executable, "-m", __name__],
                input=job,
                capture_output=True,
                cwd=empty,
                env={**os.environ, "PYTHONPATH": found_by},
                timeout=LONGEST_S,
                check=False,
            )
            return msgspec.json.decode(done.stdout.rpartition(b"\n")[2], type=Grade)
        except subprocess.TimeoutExpired:
            return Grade(says=f"it did not end within {LONGEST_S} s")
        except msgspec.DecodeError:
            return Grade(says=f"it ended Python (exit status {done.returncode})")


def grade_in_process(exercise: Exercise, code: str, seed: int, schedules: int) -> Grade:
    """The same, in this process."""
    claims, found = exercise.claims, Grade()
    try:
        with guard_user_code():
            policy = load_policy_from_code(code)
            for check in exercise.checks:
                says = first_complaint(policy, check, claims) or first_complaint(
                    policy, check, claims, seed
                )
                found.survived += not says
                found.says = found.says or says
            for number, nodes in enumerate(exercise.sizes):
                share = len(range(number, schedules, len(exercise.sizes)))
                how = {"schedules": share, "faults": exercise.faults, "seed": seed}
                if (
                    share
                    and not found.says
                    and (breach := search_counterexample(policy, claims, nodes, **how))
                ):
                    found.says = f"in a schedule that the page does not know: {breach.says}"
    except UserCodeError as slip:
        found.says = slip.with_line().partition("\n")[0]
    except InputError as error:
        found.says = str(error)
    return found


if __name__ == "__main__":
    asked = msgspec.json.decode(sys.stdin.buffer.read(), type=_Job)
    with open(os.devnull, "w", encoding="utf-8") as nowhere, redirect_stdout(nowhere):
        graded = grade_in_process(asked.exercise, asked.code, asked.seed, asked.schedules)
    sys.stdout.buffer.write(b"\n" + msgspec.json.encode(graded))
