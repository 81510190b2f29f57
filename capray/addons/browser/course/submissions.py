"""Read the answers that students hand in, and find the exercise that each answer belongs to.

An answer is a link from the course page, a file of Python code, or a text such as an email that
contains links. The link holds the code in its fragment, deflated and in URL-safe base64, as
`web/address.js` writes it. An answer that cannot be read does not stop `capray course --grade`,
because the rest of the class still needs its grades.
"""

import base64
import re
import zlib
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple
from urllib.parse import parse_qs

from capray.addons.browser.course.exercise import Exercise
from capray.common.text_files import read_text
from capray.errors import InputError, invalid_value

LONGEST = 1_000_000  # The maximum size of the code in a link, in bytes after decompression.
SCHEME = r"(?:https?|file)://"
# Mail programs wrap long lines, so a link ends only at an empty line, a bracket or the next link.
LINK = re.compile(rf"{SCHEME}.*?(?=\n\s*\n|[<>]|{SCHEME}|\Z)", re.DOTALL)
CLASS = re.compile(r"^class (\w+) *[(:]", re.MULTILINE)


class Submission(NamedTuple):
    """Code, and the name of the exercise in its link. The name is empty for a file of code."""

    code: str
    exercise: str = ""


class StudentAnswer(NamedTuple):
    """One row of the grade book before grading.

    `source` is the file, or "link 2" for the second argument. `student` is the name in the link.
    If the answer cannot be graded, `exercise` is None and `problem` says why.
    """

    source: str
    student: str = ""
    exercise: Exercise | None = None
    code: str = ""
    problem: str = ""


class _UnreadableAnswer(Exception):
    """An answer cannot be graded. The message is a sentence for the grade book."""


def collect_answers(
    exercises: Sequence[Exercise], given: Sequence[str], skip: Path | None = None
) -> list[StudentAnswer]:
    """Return the answers in all links, files and folders of `given`, without running their code.

    A folder is searched with its subfolders, except for the file `skip` and for names that begin
    with a dot or two underscores. Raises InputError for a path that does not exist and for a folder
    without files.
    """
    answers: list[StudentAnswer] = []
    for number, argument in enumerate(given, 1):
        if _is_link(argument):
            answers += _answers_in(exercises, f"link {number}", argument)
            continue
        for file in _files_in(argument, skip):
            try:
                answers += _answers_in(exercises, str(file), read_text(file))
            except InputError:
                answers.append(StudentAnswer(str(file), problem="The file is not readable text."))
    return answers


def _files_in(argument: str, skip: Path | None) -> list[Path]:
    path = Path(argument)
    try:
        is_folder = path.is_dir()
        if not is_folder:
            path.stat()
            return [path]
    except OSError as error:
        accepts = f"a link, a file or a folder ({error.strerror})"
        raise invalid_value("grade", argument[:200], accepts) from None
    files = [
        file
        for file in sorted(path.rglob("*"))
        if file.is_file()
        and not any(part.startswith((".", "__")) for part in file.relative_to(path).parts)
        and (skip is None or file.resolve() != skip.resolve())
    ]
    if not files:
        raise invalid_value("grade", argument, "a folder that contains at least one answer")
    return files


def _answers_in(exercises: Sequence[Exercise], source: str, text: str) -> Iterator[StudentAnswer]:
    """Yield one answer for each link in `text`, or the text itself if it is code."""
    links = _link_fields(text)
    for fields in links or [{}]:
        student = fields.get("name", "")
        try:
            code = _unpack_code(fields) if links else text
            exercise = _find_exercise(exercises, code, fields.get("do", ""))
        except _UnreadableAnswer as problem:
            yield StudentAnswer(source, student, problem=str(problem))
        else:
            yield StudentAnswer(source, student, exercise, code)


def _is_link(text: str) -> bool:
    return re.match(rf"\s*<?{SCHEME}", text) is not None


def _link_fields(text: str) -> list[dict[str, str]]:
    """Return the fields in the URL fragment of each distinct link in `text` that contains code.

    If no link contains code, return the fields of the first link. A text that defines a class
    counts as Python code and gives an empty list, whatever links its comments contain.
    """
    if CLASS.search(text):
        return []
    unquoted = re.sub(r"^(?:> ?)+(?=.)|^>+$", "", text, flags=re.MULTILINE)
    links = dict.fromkeys("".join(link.split()) for link in LINK.findall(unquoted))
    fields = [
        {name: values[0] for name, values in parse_qs(link.partition("#")[2]).items()}
        for link in links
    ]
    return [link for link in fields if "code" in link] or fields[:1]


def _unpack_code(fields: dict[str, str]) -> str:
    if "code" not in fields:
        raise _UnreadableAnswer("The link contains no code, so the exercise was not changed.")
    # Words that follow the link do no harm, because the deflated data marks its own end.
    packed = re.split(r"[^A-Za-z0-9_-]", fields["code"])[0]
    if len(packed) % 4 == 1:
        packed = packed[:-1]
    unpacker = zlib.decompressobj()
    try:
        code = unpacker.decompress(base64.urlsafe_b64decode(packed + "=="), LONGEST)
        if unpacker.eof:
            return code.decode()
    except zlib.error, ValueError:
        pass
    raise _UnreadableAnswer("The link is incomplete. Ask the student to copy the link again.")


def _find_exercise(exercises: Sequence[Exercise], code: str, name: str) -> Exercise:
    """Return the exercise that a student's `code` answers, which is the exercise called `name`.

    Without a name, return the only exercise, or else the exercise that shares a class name and the
    most lines with `code`. Raise `_UnreadableAnswer` if no single exercise fits.
    """
    names = ", ".join(exercise.name for exercise in exercises)
    if name:
        for exercise in exercises:
            if exercise.name == name:
                return exercise
        raise _UnreadableAnswer(f"The link is for the exercise {name[:60]!r}, not for {names}.")
    if len(exercises) == 1:
        return exercises[0]
    classes, lines = set(CLASS.findall(code)), set(code.splitlines())
    related = [exercise for exercise in exercises if classes & set(CLASS.findall(exercise.code))]
    if not related:
        raise _UnreadableAnswer(
            f"The text has no link and no class of any exercise ({names}). "
            "An answer must be the whole file."
        )
    common = [len(lines & set(exercise.code.splitlines())) for exercise in related]
    if common.count(max(common)) > 1:
        raise _UnreadableAnswer(
            "The code fits several exercises. Grade it with the folder of its exercise."
        )
    return related[common.index(max(common))]
