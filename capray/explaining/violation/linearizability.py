"""Explain in words why a history is not linearizable.

`narrate_violation` picks the operation that contradicts the others and the few operations that show
the contradiction. To find what a linearizable store would have returned, it substitutes candidate
results for the recorded one and checks the history again up to that operation.
"""

from bisect import bisect
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from itertools import islice
from operator import attrgetter
from typing import Any, NamedTuple

from msgspec.structs import replace

from capray.explaining.violation.requests import (
    READS,
    NarratedRequest,
    RequestLine,
    build_request_lines,
    describe_invocation,
    describe_response,
    describe_value,
    quote_value,
)
from capray.explaining.violation.weak_levels import describe_weak_violation
from capray.measures.checkers.linearizability.evidence import substitute_process_names
from capray.measures.checkers.linearizability.excerpt import fails_near
from capray.measures.checkers.specs.base import REGISTERS
from capray.measures.checkers.value_equality import canonical
from capray.measures.checkers.verdict import NEVER_US, Evidence
from capray.record.operation_kinds import OVERWRITES
from capray.record.record import Operation

__all__ = [
    "NarratedRequest",
    "RequestLine",
    "build_request_lines",
    "describe_invocation",
    "describe_response",
    "describe_value",
    "narrate_violation",
]

MOST_SHOWN = 8  # requests
MOST_TRIED = 8  # alternative results that are checked
Judge = Callable[[Sequence[Operation]], bool]  # returns whether a history is valid


class Explanation(NamedTuple):
    """A model-specific explanation of a violation.

    `problem`, `one_copy` and `since` are as in `NarratedRequest`. `answers` overrides result texts
    by index in the history, and `beside` lists further operations to show. `highlighted` highlights
    another operation than the one that was examined.
    """

    problem: str
    one_copy: str = ""
    answers: Mapping[int, str] = {}
    beside: Iterable[int] = ()
    since: tuple[int, str] | None = None
    highlighted: int | None = None


@dataclass(frozen=True)
class ViolationContext:
    """An operation whose result contradicts its history, with the context needed to explain it.

    `at` is the operation's index in `ops`. `before` lists the operations on the same key that began
    before it completed and did not fail. `start` is the key's initial value.
    """

    ops: Sequence[Operation]
    before: Sequence[int]
    at: int
    start: Any
    judge: Judge
    is_start_known: bool = False
    is_register: bool = False

    @cached_property
    def known(self) -> list[Operation]:
        """The operations in `before` as they were known when the bad operation completed."""
        end = self.bad.complete or 0
        known = (operation_as_of(self.ops[i], end) for i in self.before)
        return sorted(known, key=attrgetter("invoke"))

    @property
    def bad(self) -> Operation:
        return self.ops[self.at]

    def done(self, *functions: str) -> list[int]:
        """Return the successful calls of `functions` that completed before the bad operation began.

        The result holds indices into `ops`, in order of completion.
        """
        ops, bad = self.ops, self.bad
        places = [i for i in self.before if ops[i].f in functions and ops[i].type == "ok"]
        ended = [i for i in places if (ops[i].complete or 0) < bad.invoke]
        return sorted(ended, key=lambda i: ops[i].complete or 0)

    def fits(self, answer: Any) -> bool:
        """Return whether the history would be valid so far if the bad operation had returned
        `answer`.

        A compare-and-set is checked as a read that found `answer`.
        """
        bad = self.bad
        if bad.f == "cas":
            bad = replace(bad, f="read", value=None)
        history = list(self.known)
        position = bisect(history, bad.invoke, key=attrgetter("invoke"))
        history.insert(position, replace(bad, result=answer))
        is_refuted = self.is_register and fails_near(history, position, self.start)
        return not is_refuted and self.judge(history)


def operation_as_of(op: Operation, end: int) -> Operation:
    """Return `op` as it was known at time `end`, with an unknown outcome if it was still
    pending.
    """
    if op.complete is None or op.complete <= end:
        return op
    return replace(op, type="info", complete=None, result=None)


def narrate_violation(
    ops: Sequence[Operation],
    evidence: Evidence,
    model: str,
    start: Any,
    judge: Judge,
    names: Mapping[int, str] = {},
    timed: bool = True,
    is_start_known: bool = False,
) -> NarratedRequest:
    """Explain why a history is invalid, and choose the operations to show.

    Args:
        ops: The history.
        evidence: The checker's evidence for the violation.
        model: The model's name, or "" if a weaker level than linearizability was checked.
        start: The initial value of a key.
        judge: A function that returns whether a modified history is valid.
        names: The names of the processes, by number.
        timed: Whether the history has real timestamps, and not only an order of events.
        is_start_known: Whether `start` was specified rather than inferred.
    """
    at = _find_offender(ops, evidence)
    end = ops[at].complete or 0
    same = [i for i, op in enumerate(ops) if op.key == ops[at].key and i != at]
    before = [i for i in same if ops[i].invoke <= end and ops[i].type != "fail"]
    case = ViolationContext(ops, before, at, start, judge, is_start_known, model in REGISTERS)
    explain = _EXPLAINED.get(model, _any_order)
    cause = explain(case) or _any_order(case) if model else _explain_weak_level(ops, evidence)
    if cause.problem == "":
        count = len(evidence.operations) or len(evidence.offending)
        these = f"these {count} operations" if count <= MOST_SHOWN else f"{count:,} operations"
        these = these if count > 1 else "the operations"
        cause = cause._replace(problem=f"No valid order of {these} produces these results.")
    highlighted = at if cause.highlighted is None else cause.highlighted
    first = {highlighted, at, *evidence.offending, *cause.answers}
    rest = sorted({*evidence.operations, *cause.beside} - first, key=lambda i: -ops[i].invoke)
    shown = [*sorted(first, key=lambda i: (i != highlighted, i != at, -ops[i].invoke)), *rest]
    order = sorted(shown[:MOST_SHOWN], key=lambda i: (ops[i].invoke, i))
    wrong = {highlighted, at, *cause.answers}
    requests = build_request_lines(ops, order, cause.answers, wrong, names, timed)
    return NarratedRequest(
        substitute_process_names(cause.problem, names),
        cause.one_copy,
        requests,
        order.index(highlighted),
        cause.since,
    )


def _find_offender(ops: Sequence[Operation], evidence: Evidence) -> int:
    """Return the index of the offending operation that completed last, preferring observations.

    An observation is a read, a dequeue, a lock acquisition or a membership test.
    """
    offending = evidence.offending or evidence.operations
    telling = [i for i in offending if ops[i].f in (*READS, "dequeue", "acquire", "contains")]
    return max(telling or offending, key=lambda i: (ops[i].complete or 0, i))


# ---- explanations for each model -----------------------------------------------------------------


def _explain_weak_level(ops: Sequence[Operation], evidence: Evidence) -> Explanation:
    """Explain a violation of a level below linearizability from the checker's description.

    If the evidence has only writes, the reads of one client that observed these writes are shown
    too.
    """
    places = evidence.operations or evidence.offending
    written = {(ops[i].key, canonical(_written(ops[i]))) for i in places}
    readers: dict[int, dict[Any, int]] = {}
    for i, op in enumerate(ops if all(ops[i].f == "write" for i in places) else ()):
        if op.f in READS and op.type == "ok" and (op.key, canonical(op.result)) in written:
            readers.setdefault(op.process, {}).setdefault((op.key, canonical(op.result)), i)
    reads = max(readers.values(), key=len, default={})
    return Explanation(describe_weak_violation(evidence.problem), beside=reads.values())


def _any_order(case: ViolationContext) -> Explanation:
    """Return the fallback explanation, which has a remark only if the history up to the offending
    operation is valid without that operation.
    """
    return Explanation(
        "", "Without the marked operation, a valid order exists." if case.judge(case.known) else ""
    )


def _register(case: ViolationContext) -> Explanation | None:
    """Explain a wrong read or compare-and-set of a register, such as a stale read or a lost
    write.
    """
    ops, bad = case.ops, case.bad
    if bad.f not in (*READS, "cas"):
        return None
    writes = [i for i in case.before if ops[i].f in OVERWRITES]
    if of_another_type := _of_another_type(case, writes):
        return of_another_type
    newest = sorted(writes, key=lambda i: (ops[i].complete or ops[i].invoke, i), reverse=True)
    values = {
        canonical(value): value for value in (*map(_written, (ops[i] for i in newest)), case.start)
    }
    values.pop(canonical(bad.result), None)
    tried = list(values.values())[:MOST_TRIED]
    # The text is the same for three or more values, and each of them costs a check of the history.
    fitting = list(islice(filter(case.fits, tried), 3))
    if not fitting:
        return None
    if bad.f == "cas":
        return _explain_cas(case, fitting)
    instead, expected = fitting[0], f"A linearizable store would have returned {_either(fitting)}."
    sources = [i for i, op in enumerate(ops) if op.key == bad.key and _writes(op, bad.result)]
    problem = _describe_impossible_read(case, sources)
    old = [i for i in sources if problem or i in case.before][-1:]
    witnesses = [i for i in case.done(*READS, *OVERWRITES) if _shows_value(ops[i], instead)]
    if old:  # Ignore observations from before the stale value was written.
        witnesses = [
            i for i in witnesses if (ops[i].complete or 0) > ops[old[0]].invoke
        ] or witnesses[-1:]
    is_sure = bool(witnesses) and len(fitting) == 1
    since = (
        (ops[witnesses[0]].complete or 0, f"{_key(bad)} is {describe_value(instead)}")
        if is_sure
        else None
    )
    if problem:
        return Explanation(problem, expected, {}, [*old, *witnesses[-1:]], since)
    if lost := _find_lost_write(case, instead, witnesses):
        write, reads = lost
        answers = {i: f"{describe_value(ops[i].result)} (stale)" for i in reads[: MOST_SHOWN - 3]}
        sentence = f"An acknowledged write was lost: no read returned {describe_value(instead)}."
        return Explanation(
            sentence, expected, {**answers, write: "ok, but lost"}, old, since, highlighted=write
        )
    sentence, result = _describe_outdated_read(case, bool(sources))
    return Explanation(sentence, expected, {case.at: result}, [*old, *witnesses[:1]], since)


def _describe_outdated_read(case: ViolationContext, was_written: bool) -> tuple[str, str]:
    """Return the sentence and the result text for a read of an overwritten or initial value."""
    value = describe_value(case.bad.result)
    if was_written or case.bad.result is None:
        return f"A stale read returned {value}.", f"{value} (stale)"
    if case.is_start_known:
        return f"A stale read returned the initial value {value}.", f"{value} (stale)"
    # The checker only inferred that this value was the initial value.
    result = f"{value}, which was never written"
    return f"A read returned {result}.", result


def _of_another_type(case: ViolationContext, writes: Sequence[int]) -> Explanation | None:
    """Explain a read that returned the string "7" after the number 7 was written, or the
    reverse.
    """
    result = case.bad.result
    alike = [i for i in writes if str(_written(case.ops[i])) == str(result)]
    if not alike or result is None or any(_writes(case.ops[i], result) for i in alike):
        return None
    read, wrote = (
        f"the {'string' if isinstance(value, str) else 'number'} {quote_value(value)}"
        for value in (result, _written(case.ops[alike[-1]]))
    )
    advice = "A string never equals a number, so log written and read values with the same type."
    return Explanation(
        f"A read returned {read}, but {wrote} was written.", advice, {case.at: read}, alike[-1:]
    )


def _text(case: ViolationContext) -> Explanation | None:
    """Explain a read of a string that misses or repeats an appended part."""
    ops, bad = case.ops, case.bad
    appended = case.done("append")
    if bad.f != "get" or not appended:
        return _register(case)
    puts = case.done("put")
    since = ops[puts[-1]].invoke if puts else -1
    missing = [
        i for i in appended if ops[i].invoke > since and str(ops[i].value) not in str(bad.result)
    ]
    if not missing:
        return _explain_duplicate(case, appended, str(bad.result))
    lacks = describe_value(ops[missing[0]].value)
    known = (ops[missing[0]].complete or 0, f"the value contains {lacks}")
    return Explanation(
        f"A read missed {lacks}.",
        "A linearizable store would have included that append.",
        {},
        missing[:3],
        known,
    )


def _explain_duplicate(
    case: ViolationContext, appended: Sequence[int], answer: str | list[Any]
) -> Explanation | None:
    """Explain a read that contains an element twice, although the element was appended once."""
    values = [case.ops[i].value for i in case.before if case.ops[i].f not in READS]
    written: Any = "\0".join(map(str, values)) if isinstance(answer, str) else values
    for i in appended[-MOST_TRIED:]:
        value = str(case.ops[i].value) if isinstance(answer, str) else case.ops[i].value
        if (written.count(value), answer.count(value)) == (1, 2):
            sentence = (
                f"A read returned {describe_value(value)} twice, although it was appended once."
            )
            return Explanation(
                sentence, "A linearizable store would have returned it once.", {}, [i]
            )
    return None


def _explain_cas(case: ViolationContext, fitting: Sequence[Any]) -> Explanation | None:
    """Explain a compare-and-set that succeeded although the register held another value."""
    bad = case.bad
    if bad.result is False or not isinstance(bad.value, (list, tuple)):
        return None
    needed, knew = bad.value[0], case.done(*READS, *OVERWRITES)
    problem = (
        f"A compare-and-set that expected {describe_value(needed)} succeeded, although "
        f"{_key(bad)} was {_either(fitting)}."
    )
    return Explanation(
        problem, "A linearizable store would have rejected the compare-and-set.", {}, knew[-2:]
    )


def _either(values: Sequence[Any]) -> str:
    """Describe the possible values as `1` or `1 or 2`. Of more than two, name only the first."""
    if len(values) > 2:
        return f"another value, such as {describe_value(values[0])}"
    return " or ".join(map(describe_value, values))


def _key(op: Operation) -> str:
    return "the value" if op.key is None else describe_value(op.key)


def _written(op: Operation) -> Any:
    """Return the value that a write, a compare-and-set or a delete leaves in its key."""
    if op.f == "cas":
        return op.value[1] if isinstance(op.value, (list, tuple)) and len(op.value) == 2 else None
    return None if op.f == "delete" else op.value


def _writes(op: Operation, value: Any) -> bool:
    """Return whether `op` stores `value` if the operation takes effect."""
    writes = op.f in OVERWRITES and op.result is not False
    return writes and canonical(_written(op)) == canonical(value)


def _shows_value(op: Operation, value: Any) -> bool:
    """Return whether `op` shows that its key held `value`, by reading or by writing that value."""
    if op.f in READS:
        return canonical(op.result) == canonical(value)
    return _writes(op, value)


def _describe_impossible_read(case: ViolationContext, sources: Sequence[int]) -> str:
    """Describe a read of a value whose write is missing, failed or came later.

    Return "" for any other read, and for a read of the initial value.
    """
    value = describe_value(case.bad.result)
    if canonical(case.bad.result) == canonical(case.start):
        return ""
    if not sources:
        return f"A read returned {value}, which was never written."
    if all(case.ops[i].type == "fail" for i in sources):
        return f"A read returned {value}, although the write of {value} had failed."
    if all(case.ops[i].invoke > (case.bad.complete or 0) for i in sources):
        return f"A read returned {value} before it was written."
    return ""


def _find_lost_write(
    case: ViolationContext, value: Any, knew: Sequence[int]
) -> tuple[int, list[int]] | None:
    """Find a lost write of `value`: no read returned the value, and at least two reads missed it.

    Return the indices of the write and of these reads, or None.
    """
    ops, key = case.ops, case.bad.key
    writes = [i for i in knew if ops[i].f in ("write", "put")]
    reads = [i for i, op in enumerate(ops) if op.key == key and op.f in READS and op.type == "ok"]
    if not writes or any(canonical(ops[i].result) == canonical(value) for i in reads):
        return None
    end = ops[writes[-1]].complete or 0
    others = [op.invoke for op in ops if op.key == key and op.f not in READS and op.invoke > end]
    missed = [
        i
        for i in reads
        if end < ops[i].invoke and (ops[i].complete or 0) < min(others, default=NEVER_US)
    ]
    return (writes[-1], missed) if len(missed) > 1 else None


def _lock(case: ViolationContext) -> Explanation | None:
    """Explain a lock that was acquired while another client held it."""
    ops, bad = case.ops, case.bad
    held = case.done("acquire", "release")
    if bad.f != "acquire" or not held or ops[held[-1]].f != "acquire":
        return None
    holder = held[-1]
    lock = "the lock" if bad.key is None else f"the lock {describe_value(bad.key)}"
    since = (ops[holder].complete or 0, f"process {ops[holder].process} holds the lock")
    waiting = "A linearizable lock would have made the second client wait."
    return Explanation(
        f"Two clients held {lock} at the same time.",
        waiting,
        {case.at: "ok (conflict)"},
        [holder],
        since,
    )


def _queue(case: ViolationContext) -> Explanation | None:
    """Explain a dequeue that found nothing, or returned a duplicate, unknown or misordered
    element.
    """
    ops, bad = case.ops, case.bad
    if bad.f != "dequeue":
        return None
    put, taken = case.done("enqueue"), case.done("dequeue")
    gone = {canonical(ops[i].result) for i in taken}
    left = [i for i in put if canonical(ops[i].value) not in gone]
    options = [*(ops[i].value for i in left[:MOST_TRIED]), None]
    instead = next((value for value in options if case.fits(value)), bad.result)
    copy = (
        ""
        if instead == bad.result
        else f"A linearizable queue would have returned {describe_value(instead)}."
    )
    value, twice = quote_value(bad.result), [i for i in taken if ops[i].result == bad.result]
    if bad.result is None:
        missed = f"{describe_value(ops[left[0]].value)} was" if left else "an element was"
        return Explanation(
            f"A dequeue found the queue empty, although {missed} still in the queue.",
            copy,
            {},
            left[:3],
        )
    if twice:
        since = (ops[twice[0]].complete or 0, f"{describe_value(bad.result)} has been dequeued")
        answer = {case.at: f"{describe_value(bad.result)} (duplicate)"}
        return Explanation(
            f"{value} was dequeued twice.", copy, answer, [*put[-4:], twice[0]], since
        )
    if not any(op.f == "enqueue" and op.key == bad.key and op.value == bad.result for op in ops):
        return Explanation(f"{value} was dequeued but never enqueued.", copy, {}, left[:3])
    return Explanation(f"{value} was dequeued out of order.", copy, {}, left[:4])


def _items(case: ViolationContext) -> Explanation | None:
    """Explain a read of a set or a list that misses elements or has extra elements."""
    ops, bad = case.ops, case.bad
    if bad.f != "read" or not isinstance(bad.result, (list, type(None))):
        return None
    answer = bad.result or []
    adds, removed = case.done("add", "append"), case.done("remove")
    gone = {canonical(ops[i].value) for i in removed}
    present = [ops[i].value for i in adds if canonical(ops[i].value) not in gone]
    seen = set(map(canonical, answer))
    missing = [i for i in adds if canonical(ops[i].value) not in {*seen, *gone}]
    expected = (
        f"A linearizable store would have returned {describe_value(present)}."
        if case.fits(present)
        else ""
    )
    if not missing:
        known = {canonical(ops[i].value) for i in case.before if ops[i].f in ("add", "append")}
        unexpected = [element for element in answer if canonical(element) not in known - gone]
        if not unexpected:
            return _explain_duplicate(case, case.done("append"), answer)
        why = (
            "which had been removed"
            if canonical(unexpected[0]) in gone
            else "which was never added"
        )
        return Explanation(
            f"A read returned {describe_value(unexpected[0])}, {why}.",
            expected,
            {},
            [*adds[-3:], *removed[-3:]],
        )
    lacks = describe_value([ops[i].value for i in missing])
    since = (ops[missing[0]].complete or 0, f"{describe_value(ops[missing[0]].value)} is present")
    answers = {
        case.at: f"{describe_value(answer)}; {lacks} {'is' if len(missing) == 1 else 'are'} missing"
    }
    better = [
        i for i in case.done("read") if ops[i].result and ops[missing[0]].value in ops[i].result
    ]
    return Explanation(
        f"A read missed {lacks}.", expected, answers, [*adds[-4:], missing[0], *better[-1:]], since
    )


def _counter(case: ViolationContext) -> Explanation | None:
    """Explain a read of a counter that differs from the sum of the completed updates."""
    ops, bad = case.ops, case.bad
    if bad.f != "read":
        return None
    signs = {"add": 1, "increment": 1, "decrement": -1}
    updates = case.done(*signs)
    total = case.start or 0
    for i in updates:
        total += signs[ops[i].f] * (1 if ops[i].value is None else ops[i].value)
    if total == bad.result or not case.fits(total):
        return None
    return Explanation(
        f"A read of the counter returned the wrong total, {describe_value(bad.result)}.",
        f"A linearizable counter would have returned {total}.",
        {},
        updates[-4:],
    )


def _bank(case: ViolationContext) -> Explanation | None:
    """Explain a read of bank accounts that has a negative balance or a changed total."""
    ops = case.ops
    reads = [i for i in (case.at, *reversed(case.before)) if isinstance(ops[i].result, dict)]
    for i in reads:
        below = [(name, balance) for name, balance in _balances(ops[i].result) if balance < 0]
        if below:
            name, amount = below[0]
            sentence = f"A balance was negative: account {name} had {amount}."
            moves = case.done("transfer")[-3:]
            return Explanation(
                sentence, "A correct bank would have rejected a transfer.", {}, moves, highlighted=i
            )
    totals = {i: sum(balance for _, balance in _balances(ops[i].result)) for i in reversed(reads)}
    first = next(iter(totals.values()), 0)
    if reads[:1] == [case.at] and totals[case.at] != first:
        return Explanation(
            (
                f"A read returned balances that total {totals[case.at]}, but the first read's "
                f"total was {first}."
            ),
            "",
            {},
            reads[-1:],
        )
    return None


def _balances(accounts: Mapping[Any, Any]) -> Iterator[tuple[str, float]]:
    for name, amount in accounts.items():
        if isinstance(amount, (int, float)):
            yield str(name).lstrip(":"), amount


def _unique_ids(case: ViolationContext) -> Explanation | None:
    """Explain an id that was generated twice."""
    same = [i for i in case.before if case.ops[i].result == case.bad.result]
    return (
        Explanation(
            f"The id {describe_value(case.bad.result)} was generated twice.", "", {}, same[:1]
        )
        if same
        else None
    )


_EXPLAINED: Mapping[str, Callable[[ViolationContext], Explanation | None]] = {
    "register": _register,
    "cas-register": _register,
    "kv": _text,
    "kv-append": _text,
    "lock": _lock,
    "queue": _queue,
    "set": _items,
    "list-append": _items,
    "counter": _counter,
    "bank": _bank,
    "unique-ids": _unique_ids,
}
