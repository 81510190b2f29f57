"""Error messages and notes about the user's input, and the parsing and formatting of durations.

Most input errors are one line of the form "FIELD: VALUE is not accepted; it takes ...", which
`invalid_value` builds. For a name that is not in a list, `unknown_name` adds the nearest names. Input
that is accepted but may be a mistake gets a note from `warn_input`.

Messages name the options of the command line. Inside a Python call, `spell_options_as` replaces
those options with the call's arguments.
"""

import errno
import json
import os
import re
import sys
import traceback
import warnings
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from pathlib import Path
from typing import Any

from capray.common.vocabulary import nearest_names

Place = tuple[str, Any]  # A file name and a line number.

# The error numbers with which writing a file fails, such as a full disk or a missing permission.
UNWRITABLE = {errno.ENOSPC, errno.EDQUOT, errno.EFBIG, errno.EIO, errno.EROFS, errno.EACCES}
UNITS_US = {
    "us": 1,
    "ms": 1_000,
    "s": 1_000_000,
    "min": 60_000_000,
    "h": 3_600_000_000,
    "d": 86_400_000_000,
}
# An error lists all accepted names if there are this few. The second limit applies if no name is
# similar to what the user typed.
FEW_NAMES, MOST_NAMES = 10, 20
NOT_ACCEPTED = "is not accepted"
NOT_UTF8 = "it is not UTF-8 text; save it as UTF-8"
HINT = "Possible cause: "  # This begins the note that `add_policy_hint` adds to an exception.
ONE_OF = "one of"  # These words introduce a list of accepted names.
_DURATION = re.compile(r"\s*([0-9]+(?:\.[0-9]+)?)\s*(us|ms|s|min|h|d)\s*")
# Matches a command-line option with its value, or quoted text, in which options stay as they are.
_OPTION = re.compile(
    r"""`[^`]*` | (?<!\w)'[^']*'
      | (?P<option>--[a-z-]+)
        (?:\ (?P<value>local|tasks|actors|real|spread|\d+|[\w,.=-]+=\w+)\b)?""",
    re.VERBOSE,
)
_spellings: ContextVar[Mapping[str, str] | None] = ContextVar("option_spellings", default=None)
_refused_options: ContextVar[frozenset[str]] = ContextVar("refused_options", default=frozenset())


class InputError(ValueError):
    """The error that capray raises for invalid input.

    The message is one line that names the field, the value and what is accepted. The command line
    prints the message and exits with code 2.

    Example:
        >>> simulate({"nodes": 0})
        Traceback (most recent call last):
        capray.errors.InputError: nodes: 0 is not accepted; it takes a whole number from 1 to 1000
    """


class TrialsFailed(Exception):
    """Raised after a run in which some trials failed. The command line exits with code 1."""


class TrialFailure(str):
    """The error text that a failed trial returns instead of a record.

    The text is either a one-line input error or the traceback of an exception from the policy.
    """

    __slots__ = ()

    @property
    def reason(self) -> str:
        """The last line of the error, followed by its place in the user's code if there is one."""
        return summarize_traceback(self)

    @property
    def refuses(self) -> bool:
        """Whether the trial failed because of invalid input that was only detected at run time."""
        return isinstance(self, InvalidTrial)


class InvalidTrial(TrialFailure):
    """The message of an InputError that a trial raised, for example for an undeclared message."""

    __slots__ = ()


def trial_failure(text: str) -> TrialFailure:
    """Return the failure for a result of `error_text`, which has one line only for an InputError."""
    return TrialFailure(text) if "\n" in text else InvalidTrial(text)


class InputWarning(UserWarning):
    """A note that an input was accepted but may not do what the user intended."""


class ClusterSizeWarning(InputWarning):
    """A note that a database's settings do not suit the number of its nodes."""


Check = tuple[str, Any, bool, str]  # Field, value, whether the value is valid, accepted values.
NOTED: list[str] = []  # The notes printed so far, which are also stored with the results.


def print_note(text: str) -> None:
    """Tell the user on standard error about something that does not stop the command."""
    print(f"capray: note: {text}", file=sys.stderr, flush=True)


def warn_input(text: str, category: type[InputWarning] = InputWarning) -> None:
    """Issue a note about the input, as an `InputWarning` that the command line prints as a line."""
    warnings.warn(respell(text), category, stacklevel=3)


@contextmanager
def spell_options_as(spellings: Mapping[str, str]) -> Iterator[None]:
    """Make the errors and notes of a Python call name its arguments instead of options.

    `spellings` maps each option to the argument that replaces it, so that `--engine local` becomes
    `engine="local"`. An argument's bare name also replaces the field with which a message begins.
    Only the outermost call counts, so the command line keeps its options by passing no spellings.
    This function is also a decorator.

    >>> with spell_options_as({"--out": "directory", "--fresh": "fresh=True"}):
    ...     raise InputError("out: 'mine' is not empty. Pass --fresh to replace it.")
    Traceback (most recent call last):
    capray.errors.InputError: directory: 'mine' is not empty. Pass fresh=True to replace it.
    """
    outer = _spellings.get()
    token = _spellings.set(spellings if outer is None else outer)
    try:
        yield
    except InputError as error:
        if outer is None:
            error.args = (respell(str(error)),)
        raise
    finally:
        _spellings.reset(token)


@contextmanager
def refusing_options(flags: Iterable[str]) -> Iterator[None]:
    """Keep the messages inside the block from recommending options that the command refuses."""
    token = _refused_options.set(frozenset(flags))
    try:
        yield
    finally:
        _refused_options.reset(token)


def can_recommend(flag: str) -> bool:
    """Return whether a remedy may rely on an option such as `--set` (see `refusing_options`)."""
    return flag not in _refused_options.get()


def respell(message: str) -> str:
    """Replace the options in a message with the arguments of the current Python call."""
    spellings = _spellings.get() or {}

    def replace(match: re.Match[str]) -> str:
        argument, value = spellings.get(match["option"]), match["value"]
        if argument is None or value is None:
            return argument or match[0]
        if "=" in value:
            pairs = {
                name: given for name, _, given in (it.partition("=") for it in value.split(","))
            }
            return f"{argument}={json.dumps(pairs)}"
        return f"{argument}={value if value.isdecimal() else json.dumps(value)}"

    field, colon, rest = _OPTION.sub(replace, message).partition(": ")
    argument = spellings.get(f"--{field}", "")
    return (argument if argument.isidentifier() else field) + colon + rest


def install_warning_printer() -> None:
    """Print each distinct `InputWarning` once from now on, as one line on standard error."""
    plain = warnings.showwarning

    def show(message: Warning | str, category: type[Warning], *place: Any, **more: Any) -> None:
        if not issubclass(category, InputWarning):
            plain(message, category, *place, **more)
        elif str(message) not in NOTED:
            NOTED.append(str(message))
            print_note(str(message))

    warnings.simplefilter("always", InputWarning)
    warnings.showwarning = show


def quote(value: object) -> str:
    """Return `repr(value)` for a message, but without doubling the backslashes of a Windows path."""
    return repr(value).replace("\\\\", "\\")


def describe_error(error: Exception) -> str:
    """Return `str(error)`, but with the file name of an OSError as `quote` shows it."""
    name = getattr(error, "filename", None)
    return str(error).replace(repr(name), quote(name))


def describe_write_error(error: OSError) -> str:
    """Return a one-line message for a failed file write, or "" for any other kind of OSError."""
    if error.errno not in UNWRITABLE:
        return ""
    return (
        f"file: {quote(str(error.filename or 'standard output, or a file'))} cannot be written "
        f"({error.strerror}); the work that was already finished is kept"
    )


def invalid_value(field: str, value: object, accepts: str) -> InputError:
    """Build the InputError "FIELD: VALUE is not accepted; it takes ACCEPTS".

    A field in microseconds, such as `at_us`, is shown as users write it: `at`, with a unit.
    """
    if field.endswith("_us") and isinstance(value, int):
        field, value = field.removesuffix("_us"), show_us(value) if value else "0s"
    return InputError(f"{field}: {quote(value)} {NOT_ACCEPTED}; it takes {accepts}")


def refused_because(field: str, value: object, reason: str) -> InputError:
    """Build the InputError for a value whose fault is not that it has the wrong form.

    >>> print(refused_because("seeds", 5, "real servers do not repeat a seed"))
    seeds: 5 is not accepted, because real servers do not repeat a seed
    """
    return InputError(f"{field}: {quote(value)} {NOT_ACCEPTED}, because {reason}")


def unknown_name(
    field: str,
    value: str,
    names: Iterable[str],
    what: str = "",
    *,
    also: str = "",
    typed: str | None = None,
) -> InputError:
    """Build the InputError for a name that is not among `names`, with the nearest names.

    `what` describes the names if they are too many to list, and `also` describes other accepted
    input. `typed` is the unknown name if that is only a part of `value`.

    >>> print(unknown_name("disk", "sdd", ["memory", "ssd"]))
    disk: 'sdd' is not accepted; it takes one of memory, ssd. Did you mean ssd?
    """
    accepts = describe_names(value if typed is None else typed, names, what, also)
    return invalid_value(field, value, accepts)


def describe_names(typed: str, names: Iterable[str], what: str = "", also: str = "") -> str:
    """Return the words after "it takes" in an error of `unknown_name`."""
    names = list(names)
    near = nearest_names(str(typed), names)
    if len(names) <= (FEW_NAMES if near else MOST_NAMES):
        lead = f"{what}:" if what.startswith(ONE_OF) else ONE_OF
        accepts = f"{lead} {', '.join(names)}"
    else:
        accepts = what or f"one of {len(names)} names"
        accepts += "" if near else f", such as {', '.join(names[:5])}"
    return accepts + (f", or {also}" if also else "") + ask_if_meant(near)


def ask_if_meant(names: Sequence[str]) -> str:
    """Return the end of an error message that suggests `names`, or "" if there are none."""
    listed = " or ".join(filter(None, (", ".join(names[:-1]), *names[-1:])))
    return f". Did you mean {listed}?" if names else ""


def describe_failed_checks(checks: Iterable[Check], place: str = "") -> list[str]:
    """Return an error message for each failed check. `place` is a field prefix such as `link.`."""
    return [
        str(invalid_value(place + name, value, accepts))
        for name, value, fine, accepts in checks
        if not fine
    ]


def require_writable(**files: Path | str | None) -> None:
    """Raise InputError if an output file cannot be written, so that a command fails early.

    Each keyword is the name of the option that the error message mentions.
    """
    for field, name in files.items():
        if name is None or str(name) in ("/dev/stdout", "/dev/stderr"):
            continue
        path, folder = Path(name), Path(name).parent
        if path.is_dir():
            raise invalid_value(field, str(name), "a file, but this path is a directory")
        if not folder.is_dir():
            raise invalid_value(
                field, str(name), f"a file in a directory that exists ({folder} does not)"
            )
        if not os.access(path if path.exists() else folder, os.W_OK):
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
    """Convert the text of a msgspec validation error into an InputError that shows the value.

    `plain` is the data that was validated, and `what` is its name in the message. `known` lists the
    fields of each table, and `choices` lists the accepted words of each field.
    """
    problem, _, path = error.partition(" - at ")
    field, value = path.strip("`").removeprefix("$").lstrip("."), plain
    for name, index in re.findall(r"([A-Za-z_]+)|\[(\d+)\]", field):
        try:
            value = value[name] if name else value[int(index)]  # type: ignore[index]
        except KeyError, IndexError, TypeError:
            break
    where = f"{what}{'.' if field else ''}{field}"
    if problem.startswith("Object contains unknown field"):
        name, fields = problem.split("`")[1], known.get(field.partition("[")[0], ())
        near = nearest_names(name, fields)
        listed_fields = "" if near and len(fields) > FEW_NAMES else ", ".join(fields)
        accepts = (listed_fields or "its own fields") + ask_if_meant(near)
        return InputError(f"{where}: unknown field {name!r} {NOT_ACCEPTED}; it takes {accepts}")
    listed = choices.get(field.rpartition(".")[2])
    accepts = (
        describe_names(str(value), listed)
        if listed and problem.startswith("Invalid")
        else _describe_expected_type(problem)
    )
    return invalid_value(where, sorted(value) if isinstance(value, dict) else value, accepts)


def _describe_expected_type(problem: str) -> str:
    """Describe in plain English the type that a msgspec error expected, such as "a list"."""
    if missing := re.fullmatch(r"Object missing required field `(\w+)`", problem):
        return f"a table with {missing[1].removesuffix('_us')}, which is missing here"
    wanted = re.match(r"Expected `([^`]+)`([^,`]*)", problem)
    if wanted is None:
        return problem.replace("`", "")
    return (
        " or ".join(
            _TYPES.get(type_name.strip(), type_name.strip()) for type_name in wanted[1].split("|")
        )
        + wanted[2].rstrip()
    )


def extract_violated_bound(error: Exception) -> str:
    """Return the numeric bound in a msgspec error, such as " >= 1", or "" if there is none."""
    match = re.search(r"([<>]=?) ?(-?[0-9.]+)", str(error))
    return f" {match[1]} {match[2]}" if match else ""


def describe_user_exception(error: BaseException) -> str:
    """Describe an exception from the user's code in one line, with its file and line number."""
    frames = traceback.extract_tb(error.__traceback__)
    places = [(frame.filename, frame.lineno) for frame in frames]
    place, line = (_user_code_places(places) or places)[-1]
    message = str(error)
    if isinstance(error, SyntaxError):
        message, place, line = error.msg, error.filename or place, error.lineno
    if re.match(r"source code.* null bytes|Non-UTF-8 code", message):
        # Python names no file if the source has null bytes, as UTF-16 has.
        if file := getattr(error, "filename", None):
            return f"{file}: {NOT_UTF8}"
        return "it or a file that it imports is not UTF-8 text; save it as UTF-8"
    return f"{type(error).__name__}: {message}, {place}:{line}"


def summarize_traceback(text: str) -> str:
    """Return the last line of a traceback, followed by the last place in the user's code."""
    places: list[tuple[str, str]] = re.findall(r'File "([^"]+)", line (\d+)', text)
    user_places = [f", {file}:{line}" for file, line in _user_code_places(places)]
    *_, previous, last = f"\n{text.rstrip()}".split("\n")
    place = "".join(user_places[-1:])
    return f"{previous}{place}. {last}" if last.startswith(HINT) else last + place


def _user_code_places(places: Sequence[Place]) -> Sequence[Place]:
    """Return the traceback places outside capray, preferring those that are not in a library."""
    import sysconfig  # Imported here because the import is slow.

    others = [place for place in places if Path(__file__).parent not in Path(place[0]).parents]
    libraries = {Path(sysconfig.get_path(name)) for name in ("stdlib", "purelib", "platlib")}
    return [place for place in others if libraries.isdisjoint(Path(place[0]).parents)] or others


def add_policy_hint(error: BaseException) -> None:
    """Add a note to an exception if the replica that raised it has a `likely_cause_of_errors`.

    The replica is found in the traceback, so that the event loops need no exception handlers.
    """
    for frame, _ in traceback.walk_tb(error.__traceback__):
        owner = frame.f_locals.get("self")
        if hasattr(type(owner), "on_restart"):  # Other objects may compute any attribute.
            cause = getattr(owner, "likely_cause_of_errors", "")
            if cause and HINT + cause not in getattr(error, "__notes__", ()):
                error.add_note(HINT + cause)


def error_text(error: BaseException) -> str:
    """Return the message of an InputError, or the full traceback of any other exception."""
    add_policy_hint(error)
    return (
        str(error) if isinstance(error, InputError) else "".join(traceback.format_exception(error))
    )


def duration_us(text: object, field: str = "duration") -> int:
    """Parse a duration such as `200ms`, `10s` or `5min` into microseconds, without rounding.

    Args:
        text: A duration with a unit, or an integer, which is taken as microseconds.
        field: The name that an error message gives to the value.

    Returns:
        The number of microseconds.

    Raises:
        InputError: The value is not a duration, or not a whole number of microseconds.

    Example:
        >>> duration_us("1.5s")
        1500000
    """
    if isinstance(text, int) and not isinstance(text, bool) and text >= 0:
        return text
    match = _DURATION.fullmatch(text) if isinstance(text, str) else None
    if match is None:
        if text == "0":
            return 0
        least = "of 0 or more " if str(text).startswith("-") else ""
        units = "200ms, 10s, 5min, 1h (units: us, ms, s, min, h, d)"
        raise invalid_value(field, text, f"a duration {least}with a unit, such as {units}")
    whole, _, fraction = match[1].partition(".")
    scale = UNITS_US[match[2]]
    micros, rest = divmod(int(whole + fraction) * scale, int(10 ** len(fraction)))
    if rest:
        raise invalid_value(field, text, "a duration that is a whole number of microseconds")
    return micros


def show_us(us: int) -> str:
    """Format microseconds as a short duration, such as `10s`, `1.5s`, `200ms` or `40us`."""
    for unit in ("h", "min", "s", "ms"):
        scale = UNITS_US[unit]
        if us and us % scale == 0 and us < 1000 * scale:
            return f"{us // scale}{unit}"
    if us >= 1_000_000:
        return f"{us // 1_000_000}s" if us % 1_000_000 == 0 else f"{us / 1_000_000:g}s"
    return f"{us / 1000:g}ms" if us >= 1000 else f"{us}us"
