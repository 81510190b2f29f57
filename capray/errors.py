"""What a user asked that cannot be done, or is read in a way worth saying, in one line; and how
durations are written."""

from __future__ import annotations

import errno
import os
import re
import sys
import traceback
import warnings
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any

Place = tuple[str, Any]  # a file, and the line

# a full disk, a quota, a disk that fails
UNWRITABLE = {errno.ENOSPC, errno.EDQUOT, errno.EFBIG, errno.EIO, errno.EROFS, errno.EACCES}
UNITS_US = {
    "us": 1,
    "ms": 1_000,
    "s": 1_000_000,
    "min": 60_000_000,
    "h": 3_600_000_000,
    "d": 86_400_000_000,
}
_DURATION = re.compile(r"\s*([0-9]+(?:\.[0-9]+)?)\s*(us|ms|s|min|h|d)\s*")


class InputError(ValueError):
    """The request was wrong: one line naming field, value and what is accepted. The command line
    exits with status 2.

    >>> simulate({"nodes": 0})
    Traceback (most recent call last):
    capray.errors.InputError: nodes: 0 is not accepted; it takes a whole number from 1 to 1000
    """


class TrialsFailed(Exception):
    """What was asked was done as far as it could be, and trials failed by themselves. The command
    line exits with status 1: the answer is "no"."""


class TrialFailure(str):
    """What a trial that failed by itself ended with, in place of its record: a complaint of ours in
    its one line, or the traceback of what its policy raised. In a row or a file it is plain text."""

    __slots__ = ()

    @property
    def reason(self) -> str:
        """Its last line, with the place in the user's own code where there is one."""
        return summarize_traceback(self)

    @property
    def refuses(self) -> bool:
        """Whether the request was wrong, which shows only as the trial runs: a complaint in the one
        form that `invalid_value` has."""
        return "is not accepted" in self and "\n" not in self


class InputWarning(UserWarning):
    """How something that a user wrote is read, where it may have been meant otherwise."""


Check = tuple[str, Any, bool, str]  # a field, its value, whether it is fine, what it takes
NOTED: list[str] = []  # what this command has said so far; its results say it again


def warn_input(text: str) -> None:
    """Say how something is read: a warning to who calls capray, one line to who types a command."""
    warnings.warn(text, InputWarning, stacklevel=3)


def install_warning_printer() -> None:
    """From now on a note is one line on standard error, each said once."""
    plain = warnings.showwarning

    def show(message: Warning | str, category: type[Warning], *place: Any, **more: Any) -> None:
        if not issubclass(category, InputWarning):
            plain(message, category, *place, **more)
        elif str(message) not in NOTED:
            NOTED.append(str(message))
            print(f"capray: note: {message}", file=sys.stderr)

    warnings.simplefilter("always", InputWarning)
    warnings.showwarning = show


def warn_unitless_duration(field: str, value: int) -> None:
    """Say how a duration without a unit is read; 0 needs none."""
    if not value:
        return
    bare, read = abs(value), show_us(abs(value))
    said = f"{field} {value} is read as {read}, since a duration without a unit is in microseconds"
    if bare < 1_000_000:
        meant = show_us(bare * 1000)
        said += f"; {bare}ms is {'a thousand times that' if meant == f'{bare}ms' else meant}"
    warn_input(said)


def describe_write_error(error: OSError) -> str:
    """One line for a file that cannot be written; empty where the error is another."""
    if error.errno not in UNWRITABLE:
        return ""
    return (
        f"file: {str(error.filename or 'standard output, or a file')!r} cannot be written "
        f"({error.strerror}); what was finished is kept"
    )


def invalid_value(field: str, value: object, accepts: str) -> InputError:
    """The one form of complaint: field, value, what it takes. A time in microseconds (`at_us`) is
    said as it is written: `at`, with a unit."""
    if field.endswith("_us") and isinstance(value, int):
        field, value = field.removesuffix("_us"), show_us(value) if value else "0s"
    return InputError(f"{field}: {value!r} is not accepted; it takes {accepts}")


def describe_failed_checks(checks: Iterable[Check], place: str = "") -> list[str]:
    """What is wrong with the fields of `place` (`link.`): of each its name, its value, whether that
    is fine, and what it takes."""
    return [
        str(invalid_value(place + name, value, accepts))
        for name, value, fine, accepts in checks
        if not fine
    ]


def require_writable(**files: Path | str | None) -> None:
    """Raise InputError for a file (its option's name is the field) that could not be written,
    before work is done for it."""
    for field, name in files.items():
        if name is None or str(name) in ("/dev/stdout", "/dev/stderr"):
            continue
        path, there = Path(name), Path(name).parent
        if path.is_dir():
            raise invalid_value(field, str(name), "a file, and this is a directory")
        if not there.is_dir():
            raise invalid_value(
                field, str(name), f"a file in a directory that exists ({there} does not)"
            )
        if not os.access(path if path.exists() else there, os.W_OK):
            raise invalid_value(field, str(name), "a file that can be written")


_TYPES = {
    "int": "a whole number",
    "float": "a number",
    "bool": "true or false",
    "str": "text",
    "array": "a list",
    "object": "a table",
    "null": "nothing",
}


def translate_msgspec_error(
    what: str,
    plain: object,
    error: str,
    known: Mapping[str, Sequence[str]] = {},
    choices: Mapping[str, Sequence[str]] = {},
) -> InputError:
    """msgspec's complaint (`Expected `int`, got `str` - at `$.faults[0].at_us``) in the one form,
    with the value that it is about. `known`: the fields of each table, `choices`: the words that a
    field takes."""
    said, _, path = error.partition(" - at ")
    field, value = path.strip("`").removeprefix("$").lstrip("."), plain
    for name, index in re.findall(r"([A-Za-z_]+)|\[(\d+)\]", field):
        try:
            value = value[name] if name else value[int(index)]  # type: ignore[index]
        except (KeyError, IndexError, TypeError):
            break
    where = f"{what}{'.' if field else ''}{field}"
    if said.startswith("Object contains unknown field"):
        fields = ", ".join(known.get(field.partition("[")[0], ())) or "its own fields"
        return InputError(
            f"{where}: unknown field {said.split('`')[1]!r} is not accepted; it takes {fields}"
        )
    listed = choices.get(field.rpartition(".")[2])
    accepts = (
        "one of " + ", ".join(listed) if listed and said.startswith("Invalid") else _plainly(said)
    )
    return invalid_value(where, sorted(value) if isinstance(value, dict) else value, accepts)


def _plainly(said: str) -> str:
    """What msgspec asked for, in plain English: `Expected `array` of length 2` is a list of length
    2."""
    if missing := re.fullmatch(r"Object missing required field `(\w+)`", said):
        return f"a table with {missing[1].removesuffix('_us')}"
    wanted = re.match(r"Expected `([^`]+)`([^,`]*)", said)
    if wanted is None:
        return said.replace("`", "")
    return (
        " or ".join(_TYPES.get(one.strip(), one.strip()) for one in wanted[1].split("|"))
        + wanted[2].rstrip()
    )


def extract_violated_bound(error: Exception) -> str:
    """msgspec's complaint about a number that is too small or too large."""
    found = re.search(r"([<>]=?) ?(-?[0-9.]+)", str(error))
    return f" {found[1]} {found[2]}" if found else ""


def describe_user_exception(error: BaseException) -> str:
    """What a user's own code raised, in one line with its file and line."""
    frames = traceback.extract_tb(error.__traceback__)
    places = [(frame.filename, frame.lineno) for frame in frames]
    place, line = (_own(places) or places)[-1]
    said = str(error)
    if isinstance(error, SyntaxError):
        said, place, line = error.msg, error.filename or place, error.lineno
    return f"{type(error).__name__}: {said}, {place}:{line}"


def summarize_traceback(text: str) -> str:
    """The last line of a traceback, with the place in the user's own code where there is one."""
    places: list[tuple[str, str]] = re.findall(r'File "([^"]+)", line (\d+)', text)
    own = [f", {file}:{line}" for file, line in _own(places)]
    return text.rstrip().rpartition("\n")[2] + "".join(own[-1:])


def _own(places: Sequence[Place]) -> Sequence[Place]:
    """The places in a traceback that are not capray's: those in no library either, if there are any."""
    import sysconfig  # which takes time

    others = [one for one in places if Path(__file__).parent not in Path(one[0]).parents]
    libraries = {Path(sysconfig.get_path(name)) for name in ("stdlib", "purelib", "platlib")}
    return [one for one in others if libraries.isdisjoint(Path(one[0]).parents)] or others


def error_text(error: BaseException) -> str:
    """What a trial ended with, for its reader: a complaint of ours in its one line, whatever else a
    policy raised with its traceback, since its code is the user's."""
    return (
        str(error) if isinstance(error, InputError) else "".join(traceback.format_exception(error))
    )


def duration_us(text: object, field: str = "duration") -> int:
    """Microseconds from `200ms`, `10s`, `5min`, `0s`, ... ; an integer is taken as microseconds.
    Exact: decimal, never through a float."""
    if isinstance(text, int) and not isinstance(text, bool) and text >= 0:
        return text
    match = _DURATION.fullmatch(text) if isinstance(text, str) else None
    if match is None:
        if text == "0":
            return 0
        least = "from 0 up, " if str(text).startswith("-") else ""
        units = "200ms, 10s, 5min, 1h (units: us, ms, s, min, h, d)"
        raise invalid_value(field, text, f"a duration {least}with a unit: {units}")
    whole, _, fraction = match[1].partition(".")
    scale = UNITS_US[match[2]]
    micros, rest = divmod(int(whole + fraction) * scale, int(10 ** len(fraction)))
    if rest:
        raise invalid_value(field, text, "a duration that is a whole number of microseconds")
    return micros


def show_us(us: int) -> str:
    """A duration as a person writes it: 10s, 1.5s, 200ms, 40us."""
    for unit in ("h", "min", "s", "ms"):
        scale = UNITS_US[unit]
        if us and us % scale == 0 and us < 1000 * scale:
            return f"{us // scale}{unit}"
    if us >= 1_000_000:
        return f"{us // 1_000_000}s" if us % 1_000_000 == 0 else f"{us / 1_000_000:g}s"
    return f"{us / 1000:g}ms" if us >= 1000 else f"{us}us"
