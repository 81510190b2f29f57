"""Translate status words, booleans, status codes and errors to invoke, ok, fail or info.

An operation is `fail` only if it certainly had no effect. Any other error gives `info`, because the
operation may have taken effect anyway.

Sources: the classes of HTTP status codes (RFC 9110, section 15). Processes, gRPC and MySQL use the
code 0 for success.
"""

import re
from collections.abc import Mapping, Sequence
from typing import Any

from capray.common.text_files import bare_column_name, coerce_integer
from capray.record.importers.field_aliases import LOG_LEVELS

_WORDS: Mapping[str, tuple[str, ...]] = {
    "invoke": ("invoke", "invocation", "call", "request", "start", "begin", "req"),
    "ok": (
        "ok", "success", "succeeded", "successful", "done", "complete", "completed", "response",
        "return", "reply", "end", "finish", "finished", "true", "res", "resp", "ack", "acked",
        "committed", "commit",
    ),
    "fail": (
        "fail", "failed", "failure", "rejected", "refused", "aborted", "abort", "rolledback",
        "rollback", "serializationfailure", "deadlock",
    ),
    "info": (
        "info", "timeout", "timedout", "unknown", "error", "false", "pending", "crashed",
        "indeterminate", "deadlineexceeded", "unavailable", "canceled", "cancelled",
    ),
}  # fmt: skip
OUTCOMES = {word: kind for kind, words in _WORDS.items() for word in words}
_REFUSALS = frozenset(
    ("rejected", "refused", "rolledback", "rollback", "serializationfailure", "deadlock")
)
_NO_ERROR = frozenset(("", "0", "no", "none", "null", "nil", "false"))
# The normalized names of boolean columns that say whether an operation succeeded.
FLAGS = frozenset(
    ["ok", "success", "succeeded", "successful", "acked", "acknowledged", "committed"]
)
# A transaction that did not commit certainly had no effect, whereas a request that is not `ok` may
# have had one. Each column's outcomes are those for yes and for no.
COMMIT_FLAGS = {
    **dict.fromkeys(("committed", "iscommitted"), ("ok", "fail")),
    **dict.fromkeys(("aborted", "isaborted", "rolledback"), ("fail", "ok")),
}
_YES, _NO = ("1", "1.0", "true", "t", "yes", "y"), ("0", "0.0", "false", "f", "no", "n")
_ERROR_TEXT = re.compile(
    r"(?i)[\s(:-]*+(?:err|error|fatal|fail|failed|failure|exception|timeout|timed.out|refused"
    r"|rejected|denied|aborted|unavailable|not.(?:leader|primary|master)|\w+(?:Error|Exception)"
    # the prefixes of Redis' error replies
    r"|(?-i:READONLY|MOVED|CLUSTERDOWN|LOADING|NOREPLICAS|MASTERDOWN|TRYAGAIN|WRONGTYPE|OOM))"
    r"(?![a-z0-9])"
)
CODES = frozenset(
    [
        "code",
        "statuscode",
        "httpstatus",
        "httpcode",
        "responsecode",
        "returncode",
        "resultcode",
        "exitcode",
        "rc",
    ]
)
_GRAVE = frozenset(("error", "err", "fatal", "critical", "severe", "panic"))  # log levels
_TIMED_OUT = (408, 499)  # the HTTP 4xx codes that mean a timeout


def parse_outcome(word: Any) -> str:
    """Translate a status word to invoke, ok, fail or info. Return "" if the word is unknown."""
    return OUTCOMES.get(bare_column_name(str(word)), "")


def looks_like_error(result: Any) -> bool:
    """Return whether a result is an error message, such as `ERR read only replica`."""
    if isinstance(result, dict):
        return any(
            str(name).lstrip(":").lower() in ("error", "err") and result[name] for name in result
        )
    return isinstance(result, str) and bool(_ERROR_TEXT.match(result[:200]))


def outcome_of_error(error: Any) -> str:
    """Return `fail` for an error that is a definite rejection, `info` for others, and "" for
    none.
    """
    word = bare_column_name(str(error))
    if error is None or word in _NO_ERROR or OUTCOMES.get(word) == "ok":
        return ""
    return "fail" if word in _REFUSALS else "info"


def translate_outcome_codes(name: str, cells: Sequence[Any]) -> Sequence[Any]:
    """Replace the status codes, booleans or log levels in the column `name` with outcome words."""
    bare_name, numbers = (
        bare_column_name(name),
        set(map(coerce_integer, cells)) if _are_plain(cells) else set(),
    )
    if bare_name in LOG_LEVELS:
        return ["info" if str(cell).lower() in _GRAVE else "ok" for cell in cells]
    if bare_name in COMMIT_FLAGS:
        yes, no = COMMIT_FLAGS[bare_name]
        meanings = dict.fromkeys(_YES, yes) | dict.fromkeys(_NO, no)
        return [meanings.get(str(cell).lower(), cell) for cell in cells]
    if bare_name in FLAGS and numbers <= {0, 1, None}:
        return [_of_flag(cell) for cell in cells]
    codes = [number for number in numbers if number.__class__ is int]
    is_http = bool(codes) and all(100 <= code < 600 for code in codes)
    if codes and (is_http or bare_name in CODES):
        return [
            _of_code(number) if (number := coerce_integer(cell)).__class__ is int else cell
            for cell in cells
        ]
    return cells


def _are_plain(cells: Sequence[Any]) -> bool:
    return not any(isinstance(cell, (list, dict)) for cell in cells)


def _of_flag(cell: Any) -> str | None:
    """Return the outcome for a success flag of 1 or 0, or None for an empty cell."""
    if cell is None:
        return None
    return "ok" if coerce_integer(cell) else "info"


def _of_code(code: int) -> str:
    if code == 0 or 200 <= code < 300:
        return "ok"
    return "fail" if 400 <= code < 500 and code not in _TIMED_OUT else "info"
