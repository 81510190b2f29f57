"""Logs, such as Kafka's partitions: what was acknowledged stays in them, once, and in order.

Decides: what is wrong with a history of `append` and `poll`; its verdict, the same at every
consistency.
May not know: files, budgets, words.
Source: jepsen.tests.kafka, whose names for these faults stand beside them.

What is in a log say its last readings: polls with `final`, from the beginning to the end.

    the last reading   0:a  1:b  3:d   c is lost, if it was acknowledged before that

Without them it is what was read last at each offset. There a record is lost only where a reader had
one before it and one behind it, and nobody ever got it:

    a reader had       0:a  1:b  3:d   c, acknowledged at 2, is lost
    a reader had       0:a  1:b        nobody knows

Readers may be late, read again, and leave records to others: that is no fault.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import Counter, defaultdict
from collections.abc import Hashable, Iterable, Iterator, Mapping, Sequence
from functools import cached_property
from typing import Any, NamedTuple

from capray.checkers.specs.base import Call, Model, reject_every_call
from capray.checkers.value_equality import PLAIN, canonical
from capray.checkers.verdict import NEVER_US, OFFSETS, Verdict, end_of, evidence_of, verdict_on
from capray.record.record import Operation

ONE_LOG = "one log"  # in place of a consistency
# What can be wrong with a record, the worst first; behind it Jepsen's name.
LOST = "lost"  # acknowledged, and not there: lost-write
GONE = "gone"  # read, and not there; nobody was told that it had been written
REFUSED = "refused"  # there, though its sender was told that it had failed: G1a
UNSENT = "unsent"  # read, and nobody had sent it
TWICE = "twice"  # there more often than it was sent: duplicate
MOVED = "moved"  # its place is another one's: inconsistent-offsets
ORDER = "order"  # before what had been acknowledged when it was sent: nonmonotonic-send, or -poll
FAULTS = (LOST, GONE, REFUSED, UNSENT, TWICE, MOVED, ORDER)
UNKNOWN = -1  # an offset that nobody was told
NOBODY = -1  # in place of a poll
Ops = Sequence[Operation]


class LogAnomaly(NamedTuple):
    """What is wrong with a record. `at`: its append; where that is not known, the poll that gave
    it. `offset`: its place, or the one that it was told. `other`: the operation that contradicts
    it, where that is known (else -1)."""

    how: str
    at: int
    offset: int = UNKNOWN
    other: int = -1


class PolledRecord(NamedTuple):
    """A record as a poll gave it."""

    name: Hashable  # its value, as value_equality.py compares it
    offset: int
    poll: int


class Partition:
    """What clients were told of one partition. `places`: of its operations in the history.
    `held`: what is in it at the end, by offset, where that is known though nobody read it then.

    `records`: what is in it, by offset. `seen`: by value the first poll that gave it."""

    def __init__(
        self, ops: Ops, places: Sequence[int], held: Mapping[int, Any] | None = None
    ) -> None:
        self.ops = ops
        appends = [i for i in places if ops[i].f == "append"]
        self.appends = [i for i in appends if ops[i].type != "fail"]
        self.refused = {canonical(ops[i].value): i for i in appends if ops[i].type == "fail"}
        self.names = {i: canonical(ops[i].value) for i in self.appends}
        polls = [i for i in places if ops[i].f == "poll" and ops[i].type == "ok"]
        self.polls = sorted(polls, key=lambda i: end_of(ops[i]))
        last = [i for i in polls if ops[i].final]
        # what was answered later need not be in the last readings
        self.until = min([ops[i].invoke for i in last], default=NEVER_US)
        self.records: dict[int, PolledRecord] = {}
        self.seen: dict[Hashable, PolledRecord] = {}
        self.jumbled: list[LogAnomaly] = []
        for i in self.polls:
            self._read(i, not last or ops[i].final)
        if held is not None and not last:
            self.until = NEVER_US - 1
            self.records = {
                at: PolledRecord(canonical(one), at, NOBODY) for at, one in held.items()
            }

    def _read(self, i: int, counts: bool) -> None:
        """Note the records of a poll. `counts`: they tell what is in the log."""
        before, in_order = UNKNOWN, True
        for offset, value in self.ops[i].result or ():
            name = value if value.__class__ in PLAIN else canonical(value)
            reading = PolledRecord(name, offset, i)
            self.seen.setdefault(name, reading)
            if counts:
                self.records[offset] = reading
            if offset <= before and in_order:
                self.jumbled.append(LogAnomaly(ORDER, i, offset))
                in_order = False
            before = offset

    @cached_property
    def faults(self) -> list[LogAnomaly]:
        """All that is wrong."""
        ops = self.ops
        left = Counter([one.name for one in self.records.values()])
        there = set(left)
        lost = [i for i in self._elsewhere(left) if self._is_missing(i, left)]
        told = there | {self.names[i] for i in lost}
        gone = [one for name, one in self.seen.items() if name not in told]
        missing = set(lost)
        return [
            *(LogAnomaly(LOST, i, offset_of(ops[i])) for i in lost),
            *(LogAnomaly(GONE, i, at) for _, at, i in gone if end_of(ops[i]) < self.until),
            *self._too_early(),
            *self._too_many(left),
            *self._moved([i for i in self.appends if i not in missing]),
            *self.jumbled,
            *self._out_of_order([i for i in self.appends if self.names[i] in there]),
        ]

    # ---- lost ------------------------------------------------------------------------------------
    def _elsewhere(self, left: Counter[Hashable]) -> list[int]:
        """The acknowledged appends, but those that are where their senders were told. These are
        taken from what is `left`."""
        others = []
        for i in self.appends:
            if self.ops[i].type == "ok":
                there = self.records.get(offset_of(self.ops[i]))
                if there is not None and there.name == self.names[i] and left[there.name] > 0:
                    left[there.name] -= 1
                else:
                    others.append(i)
        return others

    def _is_missing(self, i: int, left: Counter[Hashable]) -> bool:
        """Whether an acknowledged record would have been read, and was not; else it is taken from
        what is `left`."""
        op, name = self.ops[i], self.names[i]
        if left[name] > 0:
            left[name] -= 1
            return False
        if self.until < NEVER_US:
            return end_of(op) < self.until
        return self._was_passed(offset_of(op))

    def _was_passed(self, offset: int) -> bool:
        """Whether some reader had a record before this offset, and one there or behind it."""
        at = bisect_right(self._stretches, (offset, NEVER_US)) - 1
        return at >= 0 and offset <= self._stretches[at][1]

    @cached_property
    def _stretches(self) -> list[tuple[int, int]]:
        """The offsets over which readers went without going back, from and to, joined where they
        overlap."""
        stands: dict[int, tuple[int, int]] = {}  # reader -> the stretch that it is on
        walked = []
        for i in self.polls:
            op = self.ops[i]
            offsets = [offset for offset, _ in op.result or ()]
            begin, end = stands.get(client_of(op), (NEVER_US, UNKNOWN))
            if op.value is not None:  # where it was told to read from
                begin, end = op.value, op.value - 1
            if offsets:
                begin = min(begin, offsets[0]) if offsets[0] > end else offsets[0]
                end = max(offsets)
                walked.append((begin, end))
            stands[client_of(op)] = begin, end
        joined: list[tuple[int, int]] = []
        for begin, end in sorted(walked):
            if joined and begin <= joined[-1][1]:
                joined[-1] = joined[-1][0], max(end, joined[-1][1])
            else:
                joined.append((begin, end))
        return joined

    # ---- too much --------------------------------------------------------------------------------
    def _too_early(self) -> Iterator[LogAnomaly]:
        """What was read before anybody sent it."""
        began: dict[Hashable, int] = {}
        for i in self.appends:
            began[self.names[i]] = min(self.ops[i].invoke, began.get(self.names[i], NEVER_US))
        for name, offset, i in self.seen.values():
            if end_of(self.ops[i]) < began.get(name, -NEVER_US):
                yield LogAnomaly(UNSENT, i, offset)

    def _too_many(self, left: Counter[Hashable]) -> Iterator[LogAnomaly]:
        """What is in the log, and no append explains. `left`: what no acknowledged one does."""
        sent = {name: i for i, name in self.names.items()}
        for i in self.appends:
            if self.ops[i].type == "info" and left[self.names[i]] > 0:
                left[self.names[i]] -= 1
        known = [offset for offset, one in self.records.items() if one.name in sent]
        first = min(known, default=NEVER_US)  # what is before all that was sent was there at first
        for name, offset, poll in self.records.values():
            if left[name] > 0:
                left[name] -= 1
                if name in sent:
                    yield LogAnomaly(TWICE, sent[name], offset, poll)
                elif name in self.refused:
                    yield LogAnomaly(REFUSED, self.refused[name], offset, poll)
                elif offset > first and poll != NOBODY:
                    yield LogAnomaly(UNSENT, poll, offset)

    def _moved(self, kept: Iterable[int]) -> Iterator[LogAnomaly]:
        """Records whose senders were told a place that another one has."""
        told = dict(self.records)
        for i in kept:
            offset = offset_of(self.ops[i])
            if offset != UNKNOWN:
                there = told.setdefault(offset, PolledRecord(self.names[i], offset, i))
                if there.name != self.names[i]:
                    yield LogAnomaly(MOVED, i, offset, there.poll)

    # ---- order -----------------------------------------------------------------------------------
    def _out_of_order(self, there: Sequence[int]) -> Iterator[LogAnomaly]:
        """Records that stand before one that had been acknowledged, or that their own client had
        sent, when they were sent. Equal ones stand wherever that is right."""
        ops, names = self.ops, self.names
        first: dict[Hashable, int] = {}
        last: dict[Hashable, int] = {}
        for name, offset, _ in self.records.values():
            first[name] = min(offset, first.get(name, offset))
            last[name] = max(offset, last.get(name, offset))
        ended = sorted(there, key=lambda i: -end_of(ops[i]))
        nothing = (UNKNOWN, -1)
        furthest, own = nothing, defaultdict[int, tuple[int, int]](lambda: nothing)
        for i in sorted(there, key=lambda i: ops[i].invoke):
            while end_of(ops[ended[-1]]) < ops[i].invoke:
                before = ended.pop()
                furthest = max(furthest, (first[names[before]], before))
            client = client_of(ops[i])
            offset, other = max(furthest, own[client])
            if last[names[i]] < offset:
                yield LogAnomaly(ORDER, i, last[names[i]], other)
            own[client] = max(own[client], (first[names[i]], i))

    def has(self, offset: int, value: Any) -> bool:
        """Whether this record is in the log, and there."""
        there = self.records.get(offset)
        return there is not None and there.name == canonical(value)

    # ---- evidence --------------------------------------------------------------------------------
    def was_read(self, append: int) -> bool:
        """Whether some reader had the record."""
        return self.names[append] in self.seen

    def proof(self, fault: LogAnomaly) -> list[int]:
        """The operations that contradict each other."""
        if fault.how not in (LOST, GONE):
            return [fault.at] if fault.other < 0 else [fault.at, fault.other]
        behind = [offset for offset in self.records if offset >= fault.offset]
        shown = [self.records[min(behind)].poll if behind else self.polls[-1]]
        if fault.how == LOST and self.was_read(fault.at):
            shown.append(self.seen[self.names[fault.at]].poll)
        return list(dict.fromkeys([fault.at, *shown]))


def offset_of(op: Operation) -> int:
    """The place that an append's sender was told; UNKNOWN where it was told none."""
    return op.result if op.type == "ok" and op.result.__class__ is int else UNKNOWN


def client_of(op: Operation) -> int:
    """Who asked: a client may have several requests under way, each a process."""
    return op.process if op.session is None else op.session


def partitions(
    ops: Ops, held: Mapping[str | None, Mapping[int, Any]] = {}
) -> dict[str | None, Partition]:
    """The partitions of a history, by their names. `held`: as a Partition has it."""
    places: dict[str | None, list[int]] = defaultdict(list)
    for i, op in enumerate(ops):
        places[op.key].append(i)
    return {key: Partition(ops, own, held.get(key)) for key, own in places.items()}


# ---- the verdict ---------------------------------------------------------------------------------
_SAID = {  # of one record, and of several
    LOST: ("an acknowledged record was lost", "{} acknowledged records were lost"),
    GONE: ("a record that had been read is gone", "{} records that had been read are gone"),
    REFUSED: ("a refused record was written", "{} refused records were written"),
    UNSENT: ("a record was read that nobody had sent", "{} records were read that nobody had sent"),
    TWICE: ("a record was written twice", "{} records were written twice"),
    MOVED: ("two records were told one place", "{} records were told a place that another has"),
    ORDER: ("a record is out of order", "{} records are out of order"),
}


class LogViolation(NamedTuple):
    """A log that did not keep what it should: how in words, and the worst fault, the first of its
    kind."""

    problem: str
    partition: Partition
    fault: LogAnomaly


def find_worst_violation(parts: Iterable[Partition]) -> LogViolation | None:
    """What is wrong with some logs; None where nothing is."""
    found = [(part, fault) for part in parts for fault in part.faults]
    if not found:
        return None
    count = Counter([fault.how for _, fault in found])
    said = [_SAID[how][count[how] > 1].format(f"{count[how]:,}") for how in FAULTS if count[how]]
    read = sum(fault.how == LOST and part.was_read(fault.at) for part, fault in found)
    if read:
        which = "" if read == count[LOST] == 1 else "all " if read == count[LOST] else f"{read:,} "
        said[0] += f", {which}after somebody had read {'it' if read == 1 else 'them'}"
    part, worst = min(found, key=lambda one: (FAULTS.index(one[1].how), one[1].at))
    return LogViolation("; ".join(said), part, worst)


def judge_log(ops: Ops, initial: Any = None, consistency: str = "") -> Verdict:
    """The verdict on a whole history, the same whatever consistency is asked for."""
    judged = find_worst_violation(partitions(ops).values())
    if judged is None:
        return verdict_on(ops, ONE_LOG, OFFSETS)
    proof = evidence_of(ops, judged.partition.proof(judged.fault), judged.problem)
    return verdict_on(ops, ONE_LOG, OFFSETS, proof)


def _problem(call: Call) -> str:
    """Why a poll is none: it gives pairs."""
    if call.f == "poll" and call.known and not _are_records(call.result):
        return f"result: {call.result!r} is not accepted; a poll gives [offset, value] pairs"
    if call.f == "poll" and call.value.__class__ not in (int, type(None)):
        return (
            f"value: {call.value!r} is not accepted; a poll takes an offset to read from, or null"
        )
    return ""


def _are_records(answer: Any) -> bool:
    return answer is None or (
        isinstance(answer, list)
        and all(
            one.__class__ is list and len(one) == 2 and one[0].__class__ is int for one in answer
        )
    )


LOG = Model(
    "log",
    ("append", "poll"),
    None,
    reject_every_call,
    pure=lambda call: call.f == "poll",
    problem=_problem,
    judge=judge_log,
)
