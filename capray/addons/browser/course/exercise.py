"""Read and validate an exercise, which is a folder with these files:

    task.md         The task. Its first line is the title.
    policy.py       A policy in which students replace the lines that end with `# your turn`.
    answers.toml    The right answer and some wrong answers.
    checks/*.toml   Stories that an answer must pass.

The right answer must pass every check, and each wrong answer must fail at least one. If a wrong
answer passes them all, `read_exercise` searches for a new check. The policy as it is handed out
counts as a wrong answer.
"""

import re
import textwrap
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from itertools import count
from pathlib import Path

import msgspec

from capray.addons.browser.course.hidden_checks import generate_hidden_checks
from capray.addons.browser.runtime.counterexample_story import (
    first_complaint,
    search_counterexample,
)
from capray.addons.browser.runtime.user_policy import (
    UserCodeError,
    claims_of,
    guard_user_code,
    load_policy_from_code,
)
from capray.addons.searching.claims import CLAIMS
from capray.addons.searching.generate import FAULTS, WHERE_NAMED, parse_fault_kinds
from capray.common import stored_names
from capray.common.atomic_write import (
    make_generated_folder,
    make_write_error,
    replace_generated_file,
)
from capray.common.text_files import read_text
from capray.errors import InputError, invalid_value, translate_msgspec_error, warn_input
from capray.scenario.toml_format import read_toml

OURS = Path(__file__).parents[1] / "exercises"
HOLE = re.compile(r"^(?P<indent> *).*# your turn *\n(?:.*# your turn *\n)*", re.MULTILINE)
SIZES = (3, 4, 5)  # Cluster sizes for grading, in addition to those that wrong answers name.
SCHEDULES = 500  # The number of schedules that are searched to break a wrong answer.
FURTHER_SCHEDULES = 60  # The number for each further kind of check, if that search finds nothing.


class WrongAnswer(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A wrong answer to an exercise, and the cluster size at which it fails."""

    answer: str
    nodes: int = 3


class AnswerKey(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The contents of an exercise's answers.toml. `faults` lists the kinds of fault that an answer
    must tolerate, with the names that `capray search` uses.
    """

    right: str
    wrong: tuple[WrongAnswer, ...] = ()
    faults: tuple[str, ...] = ("partition",)


class Exercise(msgspec.Struct, frozen=True, kw_only=True):
    """An exercise. `checks` are stories in TOML, and `sizes` are the cluster sizes for grading.

    `solution` is the code with the right answer. Students may see all other fields.
    """

    name: str
    title: str
    task: str
    code: str
    claims: list[str]
    faults: list[str]
    sizes: list[int]
    checks: list[str]
    solution: str = ""

    def without_solution(self) -> Exercise:
        """Return the exercise as students may see it."""
        return msgspec.structs.replace(self, solution="")


def folders_in(folder: Path) -> list[Path]:
    """Return `folder` if it is an exercise, and otherwise its exercise subfolders sorted by name.
    Raise InputError if there is no exercise.
    """
    folders = [folder] if (folder / "task.md").is_file() else []
    folders = folders or sorted(task.parent for task in folder.glob("*/task.md"))
    if not folders:
        accepts = "an exercise (task.md, policy.py, answers.toml), or a folder of exercises"
        raise invalid_value("folder", str(folder), f"{accepts}; --new begins one")
    return folders


def name_of(folder: Path) -> str:
    """Return an exercise's name in URLs, which is its folder's name without a leading number."""
    return re.sub(r"^\d+[-_](?=.)", "", folder.resolve().name)


def read_exercise(folder: Path, made: Callable[[Path], object] | None = None) -> Exercise:
    """Read an exercise, and validate its checks by running the right and the wrong answers.

    If `made` is given, newly found checks are saved in the folder and `made` is called with the
    path of each. Raise InputError if the exercise is invalid.
    """
    title, _, task = read_text(folder / "task.md").strip().partition("\n")
    if not title.strip("# "):
        raise invalid_value(
            "task", str(folder / "task.md"), "a text with its title in the first line"
        )
    code = read_text(folder / "policy.py").rstrip() + "\n"
    if len(HOLE.findall(code)) != 1:
        accepts = "a policy with one hole: lines one after the other that end with  # your turn"
        raise invalid_value("policy", str(folder / "policy.py"), accepts)
    answers = _read_answer_key(folder / "answers.toml")
    with _errors_prefixed_with(str(folder / "policy.py")):
        claims = claims_of(load_policy_from_code(code))
    if not claims:
        accepts = (
            f"a policy whose `claims` lists, with commas, at least one of {', '.join(CLAIMS)}, "
            'or a limit on a metric such as "write_outage < 3s"'
        )
        raise invalid_value("policy", str(folder / "policy.py"), accepts)
    checks = []
    for file in sorted(folder.glob("checks/*.toml")):
        read_toml(file)  # This reports the position of a TOML syntax error.
        checks.append(read_text(file))
        _require_pass(
            checks[-1],
            f"{file}, with the right answer",
            fill_in_answer(code, answers.right),
            claims,
        )
    new_checks = _against_wrong_answers(folder, code, answers, claims, checks)
    if made is not None:
        for check in new_checks:
            made(_save_check(folder / "checks", check))
    return Exercise(
        name=name_of(folder),
        title=title.strip("# "),
        task=task.strip(),
        code=code,
        claims=claims,
        faults=list(answers.faults),
        sizes=sorted({*SIZES, *(wrong.nodes for wrong in answers.wrong)}),
        checks=[*checks, *new_checks],
        solution=fill_in_answer(code, answers.right),
    )


def fill_in_answer(code: str, answer: str) -> str:
    """Return `code` with its `# your turn` lines replaced by `answer`."""
    lines = textwrap.dedent(answer).strip("\n") + "\n"
    return HOLE.sub(lambda hole: textwrap.indent(lines, hole["indent"]), code)


def _read_answer_key(file: Path) -> AnswerKey:
    raw = read_toml(file)
    try:
        answers = msgspec.convert(raw, AnswerKey)
    except msgspec.ValidationError as error:
        known = {"": AnswerKey.__struct_fields__, "wrong": WrongAnswer.__struct_fields__}
        raise InputError(
            f"{file}: {translate_msgspec_error('answers', raw, str(error), known)}"
        ) from None
    names = [stored_names.FAULTS.get(name, name) for name in answers.faults]
    kinds = parse_fault_kinds(names, f"{file}: faults")
    return msgspec.structs.replace(answers, faults=kinds)


def _against_wrong_answers(
    folder: Path, code: str, answers: AnswerKey, claims: list[str], checks: list[str]
) -> list[str]:
    """Search for a new check for each wrong answer to an exercise that passes all checks so far,
    and return the new checks. The policy as it is handed out counts as a wrong answer.
    """
    tried = [(f"{folder / 'policy.py'} as it is", code, 3)]
    for wrong in answers.wrong:
        called = f"{folder / 'answers.toml'}, wrong answer {wrong.answer.strip()!r}"
        tried.append((called, fill_in_answer(code, wrong.answer), wrong.nodes))
    solution = fill_in_answer(code, answers.right)
    new_checks: list[str] = []
    for called, mistaken, nodes in tried:
        with _errors_prefixed_with(called):
            if _fails_any(mistaken, [*checks, *new_checks], claims):
                continue
            check = _search_check(mistaken, claims, nodes, answers.faults, SCHEDULES)
            unlisted = ""
            if not check:
                check, unlisted = _search_further(mistaken, solution, claims, nodes, answers.faults)
        _require_pass(check, f"{folder / 'answers.toml'}, the right answer", solution, claims)
        if unlisted:
            warn_input(
                f'{called} fails only under the fault "{unlisted}". Add that fault to `faults` in '
                "answers.toml, so that grading injects it too."
            )
        new_checks.append(check)
    return new_checks


def _fails_any(code: str, checks: Sequence[str], claims: list[str]) -> bool:
    policy = load_policy_from_code(code)
    return any(first_complaint(policy, check, claims) for check in checks)


def _search_check(
    code: str, claims: list[str], nodes: int, faults: Sequence[str], schedules: int
) -> str:
    """Return a story that the policy in `code` fails, or "" if the search finds none."""
    policy = load_policy_from_code(code)
    counterexample = search_counterexample(
        policy, claims, nodes, schedules=schedules, faults=faults
    )
    return (
        counterexample.story
        if counterexample and first_complaint(policy, counterexample.story, claims)
        else ""
    )


def _search_further(
    mistaken: str, solution: str, claims: list[str], nodes: int, faults: Sequence[str]
) -> tuple[str, str]:
    """Find a check that the wrong code `mistaken` fails and the right code `solution` passes.

    The search tries hidden checks and further kinds of faults, because the ordinary schedule search
    found nothing. Return the check as a story, and the kind of fault that it needs if `faults` does
    not list that kind. Raise InputError if no such check is found.
    """
    for check in generate_hidden_checks(solution, claims, faults, [nodes], 0, FURTHER_SCHEDULES):
        if _fails_any(mistaken, [check], claims):
            return check, ""
    for kind in FAULTS:
        if kind not in (*faults, *WHERE_NAMED):
            check = _search_check(mistaken, claims, nodes, [kind], FURTHER_SCHEDULES)
            if check and not _fails_any(solution, [check], claims):
                return check, kind
    raise InputError(
        f"{SCHEDULES} schedules on {nodes} nodes did not break it, and neither did slow links, "
        "slow disks or other kinds of faults. Set other `nodes` for the answer, or write a check "
        "against it in checks/."
    )


def _save_check(folder: Path, check: str) -> Path:
    """Save a check as `found-N.toml` with the first unused number, and return its path."""
    names = (folder / f"found-{number}.toml" for number in count(1))
    file = next(name for name in names if not name.exists())
    try:
        make_generated_folder(folder.parent, folder.name)
        replace_generated_file(file, check)
    except OSError as error:
        raise make_write_error("folder", error) from None
    return file


def _require_pass(check: str, called: str, code: str, claims: list[str]) -> None:
    """Raise InputError, prefixed with `called`, if the policy in `code` fails `check`."""
    with _errors_prefixed_with(called):
        if complaint := first_complaint(load_policy_from_code(code), check, claims, technical=True):
            raise InputError(complaint)


@contextmanager
def _errors_prefixed_with(called: str) -> Iterator[None]:
    """Guard user code, and re-raise any error in the block as an InputError prefixed with
    `called`.
    """
    try:
        with guard_user_code():
            yield
    except UserCodeError as slip:
        raise InputError(f"{called}: {slip.with_line()}".replace("\n", "; ")) from None
    except InputError as error:
        raise InputError(f"{called}: {error}") from None
