"""Find common recording mistakes that would explain why a history is invalid.

Examples are a timeout recorded as a failure, a number logged as a string, clock skew between
clients and a wrong initial value. Each correction is tried separately, first on the key with the
violation and then on the whole history. A suggestion is made only if the corrected history is
valid. Each suggestion is a clause that states the condition under which the history is valid.

Sources: Knossos' register models (a read of nil carries no information) and jepsen.client (a
timeout is `:info`, and a `:fail` certainly had no effect).
"""

import json
import re
from collections.abc import Callable, Iterator, Sequence
from functools import cache
from operator import attrgetter
from typing import Any
from unicodedata import normalize

import msgspec

from capray.errors import show_us
from capray.measures.checkers.specs.base import REGISTERS, Call, Model
from capray.measures.checkers.transactions.micro_ops import READ, steps_of, verb_of
from capray.measures.checkers.value_equality import canonical
from capray.measures.checkers.verdict import (
    GARBAGE_READ,
    LONG_AGO_US,
    NEVER_US,
    Evidence,
    end_of,
)
from capray.measures.checkers.weak.jepsen_checks import weaker_guarantee_met
from capray.record.operation_kinds import Effect, operations_that
from capray.record.record import Operation

Ops = Sequence[Operation]
# Takes the operations and the initial value, and returns whether the history is valid.
Judge = Callable[[Ops, Any], bool]
_CLOCKS_MS = (1, 2, 5, 10, 20, 50)
_MOST_INITIAL = 4
_MOST_FAILED = 12
_MOST_OPERATIONS = 100_000
_ADDING = operations_that(Effect.ADD, Effect.COUNT)
_FAIL = (
    "Use the type fail only for an operation that certainly had no effect, and the "
    "type info for a timeout"
)
_NUMBER = re.compile(r"-?(?:0|[1-9][0-9]*)(?:\.[0-9]+)?")


def suggest_history_fixes(
    ops: Ops,
    model: Model,
    initial: Any,
    key: str | None,
    judge: Judge,
    real_time: bool = True,
    is_exact: bool = False,
) -> list[str]:
    """Return a suggestion for each correction that would make the invalid history `ops` valid.

    `key` is the key with the violation, and `judge` tests whether a corrected history is valid.
    Clock skew is tried only if `real_time` says that the consistency level depends on timestamps.
    `is_exact` says that `judge` needs no search, so that it cannot run out of budget.

    If the history passes a weaker check of Jepsen or Maelstrom, a last suggestion names that check.
    Nothing is tried for a history of more than `_MOST_OPERATIONS` operations.
    """
    if len(ops) > _MOST_OPERATIONS:
        return []
    key_ops = [op for op in ops if op.key == key]

    def helps(change: Callable[[Ops], Ops], start: Any = initial) -> bool:
        return judge(change(key_ops), start) and (
            len(key_ops) == len(ops) or judge(change(ops), start)
        )

    changes = [
        *_suggest_numeric_strings(key_ops, helps),
        *_suggest_normalization(key_ops, helps),
        *_suggest_failed_updates(key_ops, model, helps),
    ]
    if real_time:
        changes += _suggest_clock_skew(ops, helps, is_exact)
    if model.name in REGISTERS:
        changes += [
            *_suggest_initial_value(key_ops, initial, helps),
            *_suggest_nil_unknown(key_ops, helps),
        ]
    else:
        changes += _suggest_retry(key_ops, max(op.process for op in ops) + 1, helps)
    weaker_check = weaker_guarantee_met(ops, model.name)
    return [*changes, f"it only had to pass {weaker_check}"] if weaker_check else changes


def suggest_transaction_fixes(
    ops: Ops, initial: Any, evidence: Evidence, judge: Judge
) -> list[str]:
    """Suggest a recording mistake that would explain why a history of transactions is invalid.

    The result is a list with at most one suggestion. It is empty unless `evidence` shows a read of
    a value that no transaction wrote. Two mistakes are considered: a number was logged as a string,
    or the value that was read is the initial value. `judge` tests whether the corrected history is
    valid.
    """
    if len(ops) > _MOST_OPERATIONS or evidence.anomaly != GARBAGE_READ:
        return []
    read = evidence.value
    twins = [
        step[2]
        for op in ops
        for step in steps_of(op)
        if verb_of(step) not in ("", READ) and str(canonical(step[1])) == evidence.key
        if _numeric(step[2]) == _numeric(read) and step[2] != read
    ]
    if twins:
        as_numbers = [
            msgspec.structs.replace(op, f="txn", value=_numeric(steps_of(op)), result=None)
            for op in ops
        ]
        return [_describe_type_mismatch(twins[0], read)] if judge(as_numbers, initial) else []
    if not isinstance(read, tuple) and judge(ops, read):
        return [f"the initial value of every key were {json.dumps(read)} (--initial)"]
    return []


def _describe_type_mismatch(written: Any, read: Any) -> str:
    return (
        f"numbers and numeric strings counted as equal ({written!r} was written, but {read!r} "
        "was read)"
    )


Helps = Callable[..., bool]


def _suggest_numeric_strings(ops: Ops, helps: Helps) -> Iterator[str]:
    """Yield a suggestion if the history is valid once numeric strings are converted to numbers."""
    if not _may_have_strings(ops):
        return
    written = {
        (_numeric(item), isinstance(item, str)): item for op in ops for item in _scalars(op.value)
    }
    read = [item for op in ops if op.type == "ok" for item in _scalars(op.result)]
    pair = next(
        (
            (written[other], item)
            for item in read
            if (other := (_numeric(item), not isinstance(item, str))) in written
        ),
        None,
    )
    if pair is not None and helps(lambda some: [_numbers(op) for op in some]):
        yield _describe_type_mismatch(*pair)


def _may_have_strings(ops: Ops) -> bool:
    kinds = {type(op.value) for op in ops} | {type(op.result) for op in ops}
    return not kinds <= {int, float, type(None)}


def _scalars(value: Any) -> Iterator[Any]:
    if isinstance(value, (list, tuple)):
        for item in value:
            yield from _scalars(item)
    elif isinstance(value, (str, int, float)) and not isinstance(value, bool):
        yield value


def _numeric(value: Any) -> Any:
    if isinstance(value, (list, tuple)):
        return [_numeric(item) for item in value]
    if isinstance(value, str) and _NUMBER.fullmatch(value):
        return canonical(float(value) if "." in value else int(value))
    return canonical(value) if isinstance(value, float) else value


def _numbers(op: Operation) -> Operation:
    return msgspec.structs.replace(op, value=_numeric(op.value), result=_numeric(op.result))


def _suggest_normalization(ops: Ops, helps: Helps) -> Iterator[str]:
    """Yield a suggestion if the history is valid after Unicode normalization of its strings.

    Some file systems and keyboards encode an accent separately from its letter.
    """

    def plain(value: Any) -> Any:
        if isinstance(value, (list, tuple)):
            return [plain(item) for item in value]
        return normalize("NFC", value) if isinstance(value, str) else value

    def change(some: Ops) -> Ops:
        return [
            msgspec.structs.replace(op, value=plain(op.value), result=plain(op.result))
            for op in some
        ]

    if not _may_have_strings(ops):
        return
    texts = {
        item for op in ops for item in _scalars([op.value, op.result]) if isinstance(item, str)
    }
    if len(set(map(plain, texts))) < len(texts) and helps(change):
        yield (
            "strings were compared after Unicode normalization, which makes composed and "
            "decomposed accents equal"
        )


def _suggest_failed_updates(ops: Ops, model: Model, helps: Helps) -> Iterator[str]:
    """Yield a suggestion if the history is valid once failed updates are treated as timeouts."""
    failed = [op for op in ops if op.type == "fail" and _updates(op, model)]
    if not failed or not helps(lambda some: _with_unknown_outcome(some, None)):
        return
    for op in failed[:_MOST_FAILED]:
        if helps(lambda some, op=op: _with_unknown_outcome(some, op)):
            argument_text = "" if op.value is None else f" {op.value!r}"
            why = f" ({op.error})" if op.error else ""
            yield (
                f"the {op.f}{argument_text} by process {op.process} at time {op.invoke}, which is "
                f"recorded as failed{why}, had taken effect. {_FAIL}"
            )
            return
    yield (
        f"some of the {len(failed)} updates that are recorded as failed had taken effect. {_FAIL}"
    )


def _suggest_retry(ops: Ops, process: int, helps: Helps) -> Iterator[str]:
    """Yield a suggestion if the history becomes valid when one update is applied twice.

    A client's unrecorded retry has that effect. A retry takes time, so only the slowest updates are
    tried. `process` is an unused process number for the second attempt. `helps` tests whether a
    correction makes the history valid.
    """
    updates = [op for op in ops if op.type == "ok" and op.f in _ADDING]
    for op in sorted(updates, key=lambda op: op.invoke - (op.complete or 0))[:_MOST_FAILED]:
        again = msgspec.structs.replace(op, process=process, result=None)
        if helps(lambda some, again=again: sorted([*some, again], key=attrgetter("invoke"))):
            argument_text = "" if op.value is None else f" {op.value!r}"
            yield (
                f"the {op.f}{argument_text} at time {op.invoke} had taken effect twice. If a client "
                "retries a request, record each attempt as an operation, and give an attempt "
                "without a response the type info"
            )
            return


def _updates(op: Operation, model: Model) -> bool:
    call = Call(op.f, op.value, None, False)
    return not model.problem(call) and not model.pure(model.prepare(call))


def _with_unknown_outcome(ops: Ops, failed: Operation | None) -> Ops:
    """Return a copy of `ops` in which the operation `failed` has an unknown outcome (type info).

    If `failed` is None, every failed operation is changed in this way.
    """
    return [
        msgspec.structs.replace(op, type="info", complete=None, result=None)
        if op.type == "fail" and (failed is None or failed is op)
        else op
        for op in ops
    ]


def _suggest_clock_skew(ops: Ops, helps: Helps, is_exact: bool) -> Iterator[str]:
    """Yield a suggestion if the history is valid once the clients' clocks may differ slightly.

    The suggestion names the smallest sufficient skew in `_CLOCKS_MS`. A skew of more than a quarter
    of the history's duration is not tried. `helps` tests whether a correction makes the history
    valid.
    """
    span = max((op.complete or op.invoke for op in ops), default=0) - min(
        (op.invoke for op in ops), default=0
    )
    skews_ms = [apart_ms for apart_ms in _CLOCKS_MS if apart_ms * 4000 <= span]

    @cache
    def suffices(apart_ms: int) -> bool:
        return helps(lambda some: widen_intervals(some, apart_ms * 500))

    # A larger skew only allows more orders. A search may run out of budget among them, however.
    if is_exact and skews_ms and not suffices(skews_ms[-1]):
        return
    if apart_ms := next(filter(suffices, skews_ms), 0):
        yield f"the clients' clocks were up to {show_us(apart_ms * 1000)} apart (clock skew)"


def widen_intervals(ops: Ops, by_us: int) -> Ops:
    """Return a copy of `ops` in which each operation begins earlier and completes later.

    Both times move by `by_us` microseconds. They move less where two operations of one process
    would otherwise overlap.
    """
    last: dict[int, int] = {}
    out = list(ops)
    for i in sorted(range(len(ops)), key=lambda i: (ops[i].invoke, ops[i].complete or 0)):
        op = ops[i]
        begin = op.invoke - by_us
        before = last.get(op.process)
        if before is not None and (end := out[before].complete) is not None:
            middle = ((ops[before].complete or 0) + op.invoke) // 2
            out[before] = msgspec.structs.replace(out[before], complete=min(end, middle))
            begin = max(begin, min(middle + 1, op.invoke))
        complete = None if op.complete is None else op.complete + by_us
        out[i] = msgspec.structs.replace(op, invoke=begin, complete=complete)
        last[op.process] = i
    return out


def _suggest_initial_value(ops: Ops, initial: Any, helps: Helps) -> Iterator[str]:
    """Yield a suggestion for each other initial value that makes a register's history valid.

    The candidates are the first `_MOST_INITIAL` values that were read before they were written.
    """
    begun = {canonical(op.value): op.invoke for op in reversed(ops) if op.f == "write"}
    begun[canonical(initial)] = LONG_AGO_US
    reads = [op for op in ops if op.f == "read" and op.type == "ok"]
    early = [op for op in reads if end_of(op) < begun.get(canonical(op.result), NEVER_US)]
    others = list({canonical(op.result): op.result for op in early}.values())
    for value in others[:_MOST_INITIAL]:
        if helps(lambda some: some, value):
            yield (
                f"the initial value were {json.dumps(value)}, not {json.dumps(initial)} (--initial)"
            )


def _suggest_nil_unknown(ops: Ops, helps: Helps) -> Iterator[str]:
    if any(_reads_nothing(op) for op in ops) and helps(without_nil):
        yield (
            "a read of nil meant that the value is unknown, as in Knossos, instead of that "
            "the key had no value (--nil-unknown)"
        )


def _reads_nothing(op: Operation) -> bool:
    return op.f == "read" and op.type == "ok" and op.result is None


def without_nil(ops: Ops) -> list[Operation]:
    """Return `ops` without the successful reads that returned nil."""
    return [op for op in ops if not _reads_nothing(op)]
