"""Describe the operations of a history as lines with a time, a request and a result.

The explanations of consistency violations are built from these lines, both in the terminal and in
the figures.
"""

import re
from collections.abc import Container, Mapping, Sequence
from typing import Any, NamedTuple

from capray.measures.inputs.timeouts import has_timed_out
from capray.record.record import Operation, Outcome

_KEYWORD = re.compile(r":[A-Za-z][\w.-]*")  # an EDN keyword
_LONGEST = 40  # characters shown of a value
_ITEMS = 6  # items shown of a list
_HOUR_US = 3_600_000_000
READS = ("read", "get")
_INVOCATION_TEMPLATES = {
    "write": "writes {key} = {value}",
    "put": "writes {key} = {value}",
    "read": "reads {key}",
    "get": "reads {key}",
    "cas": "writes {key} = {new} if {old}",
    "delete": "deletes {key}",
    "append": "appends {value} to {key}",
    "acquire": "acquires the lock {key}",
    "release": "releases the lock {key}",
    "enqueue": "enqueues {value} to {key}",
    "dequeue": "dequeues from {key}",
    "poll": "polls {key}",
    "add": "adds {value} to {key}",
    "increment": "adds {value} to {key}",
    "decrement": "subtracts {value} from {key}",
    "remove": "removes {value} from {key}",
    "contains": "looks for {value} in {key}",
    "generate": "generates an id",
    "transfer": "transfers {value}",
}
_TEMPLATES_WITHOUT_KEY = {  # These replace the templates above for histories without keys.
    "write": "writes {value}",
    "put": "writes {value}",
    "read": "reads",
    "get": "reads",
    "cas": "writes {new} if {old}",
    "delete": "deletes",
    "append": "appends {value}",
    "acquire": "acquires the lock",
    "release": "releases the lock",
    "enqueue": "enqueues {value} to the queue",
    "dequeue": "dequeues from the queue",
    "poll": "polls",
    "add": "adds {value}",
    "increment": "adds {value}",
    "decrement": "subtracts {value}",
    "remove": "removes {value}",
    "contains": "looks for {value}",
}


class RequestLine(NamedTuple):
    """One operation in the explanation of a violation: its time, its request and its result.

    `end` is None if the operation never completed. `wrong` marks a result that contradicts the
    history. For a transaction, `parts` holds its name followed by its steps. `outcome` is the
    operation's type, but `fail` also for an update that was rejected.
    """

    when: str
    invocation: str
    answer: str
    begin: int
    end: int | None
    wrong: bool = False
    parts: tuple[str, ...] = ()
    outcome: Outcome = "ok"

    @property
    def is_unknown(self) -> bool:
        """Whether the client never learned if the operation took effect."""
        return self.end is None or self.outcome == "info"


class NarratedRequest(NamedTuple):
    """The explanation of a consistency violation, with the operations that prove it.

    Attributes:
        problem: The violation, as a sentence.
        one_copy: What a correct database would have done, or "" if that is unknown.
        requests: The operations to show.
        highlighted: The index in `requests` of the highlighted operation.
        since: A time, and a fact that held from then on and that the violation contradicts.
        circle: The length of the dependency cycle, or 0 if there is none.
    """

    problem: str
    one_copy: str
    requests: list[RequestLine]
    highlighted: int
    since: tuple[int, str] | None = None
    circle: int = 0


def build_request_lines(
    ops: Sequence[Operation],
    places: Sequence[int],
    answers: Mapping[int, str],
    wrong: Container[int],
    names: Mapping[int, str],
    timed: bool,
) -> list[RequestLine]:
    """Describe the operations at the indices `places` of a history.

    `answers` overrides the result texts by index, and `wrong` holds the indices to highlight.
    """
    times = [op.invoke for op in ops]
    counted = not timed or max(times) <= 2 * len(ops)  # The times only number the events.
    clocks = format_request_times([ops[i].invoke for i in places], min(times), not counted)
    return [
        RequestLine(
            clock,
            f"{process_name(ops[i], names)} {describe_invocation(ops[i])}",
            answers.get(i, describe_response(ops[i])),
            ops[i].invoke,
            ops[i].complete,
            i in wrong,
            outcome="fail" if ops[i].type == "ok" and ops[i].result is False else ops[i].type,
        )
        for i, clock in zip(places, clocks)
    ]


def describe_value(value: Any) -> str:
    """Describe a value of a history for a reader, and truncate long texts and lists."""
    if value is None:
        return "nothing"
    if isinstance(value, dict):
        return describe_value(
            [f"{str(name).lstrip(':')} {describe_value(item)}" for name, item in value.items()]
        )
    if isinstance(value, (list, tuple)):
        shown = ", ".join(map(describe_value, value[:_ITEMS])) or "nothing"
        return shown + (f" and {len(value) - _ITEMS:,} more" if len(value) > _ITEMS else "")
    text = " ".join(str(value).split()) or '""'
    text = text[1:] if _KEYWORD.fullmatch(text) else text
    return text if len(text) <= _LONGEST else text[: _LONGEST - 1] + "\u2026"


def quote_value(value: Any) -> str:
    """Describe a value for the start of a sentence, with quotes if the value is a string."""
    return f'"{describe_value(value)}"' if isinstance(value, str) else describe_value(value)


def describe_invocation(op: Operation) -> str:
    """Describe a request as a phrase that follows the client's name, such as `writes x = 1`."""
    if isinstance(op.value, dict) and op.f == "transfer":
        parts = {str(name).lstrip(":"): describe_value(item) for name, item in op.value.items()}
        if parts.keys() == {"from", "to", "amount"}:
            return "transfers {amount} from {from} to {to}".format(**parts)
    pair = op.value if isinstance(op.value, (list, tuple)) and len(op.value) == 2 else (None, None)
    form = _INVOCATION_TEMPLATES.get(
        op.f, f"calls {op.f}" + ("" if op.value is None else " {value}")
    )
    if op.key is None:
        form = _TEMPLATES_WITHOUT_KEY.get(op.f, form)
    return form.format(
        key=describe_value(op.key),
        value=describe_value(op.value),
        old=describe_value(pair[0]),
        new=describe_value(pair[1]),
    )


def describe_response(op: Operation) -> str:
    """Describe the result of an operation: the returned value, `ok`, or how the operation
    failed.
    """
    if op.type == "info" or op.complete is None:
        return "outcome unknown"
    if op.result is False:
        return "rejected"
    if op.type == "fail":
        # A checker's evidence has no declarations, and "failed" is true of any other timeout too.
        return "timed out" if has_timed_out(op, frozenset()) else "failed"
    return (
        "ok"
        if op.result is None and op.f not in (*READS, "dequeue") or op.result is True
        else describe_value(op.result)
    )


def process_name(op: Operation, names: Mapping[int, str]) -> str:
    return names.get(op.process, f"client {op.process}")


def format_request_times(times: Sequence[int], first: int, timed: bool) -> list[str]:
    """Format invocation times with enough decimals to distinguish them, but at most three.

    `first` is the time of the history's first request. If it is later than one hour, as with
    wall-clock timestamps, it is subtracted from every time. If `timed` is false, the history has no
    clock, so `times` holds positions in the history, which are formatted as in `event 3`.
    """
    if not timed and len(times) > 1 and not any(times):  # The history has no times at all.
        return [""] * len(times)
    if not timed:
        return [f"event {time}" for time in times]
    since = [time - first for time in times] if first > _HOUR_US else list(times)
    longest = max(since)
    unit, size = next(
        (u, s) for u, s in (("s", 1e6), ("ms", 1e3), ("us", 1)) if longest >= s or s == 1
    )
    for digits in range(4):
        texts = [f"{time / size:.{digits}f} {unit}" for time in since]
        if len(set(texts)) == len(set(since)):
            break
    return texts
