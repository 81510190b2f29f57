"""Check append-only logs, such as Kafka's topic partitions, for lost, duplicate and reordered
records.

A history consists of `append` and `poll` operations, and each key is one topic partition. The
verdict is the same for every consistency level. The anomalies follow jepsen.tests.kafka.

The final reads define the content of a log. These are the polls marked `final`, which read the log
from its beginning to its end:

    final read      0:a  1:b  3:d   c is lost if it was acknowledged before this read began

Without final reads, the content is the record that was read last at each offset. A record then
counts as lost only if it is absent and a consumer has read past its offset:

    consumer read   0:a  1:b  3:d   c, acknowledged at offset 2, is lost
    consumer read   0:a  1:b        the outcome of c is unknown

A consumer may lag, read a record again, or leave records to other consumers. None of these is an
anomaly. However, the verdict is unknown while an acknowledged record has not been read by anybody.
"""

from bisect import bisect_right
from collections import Counter, defaultdict
from collections.abc import Hashable, Iterable, Iterator, Mapping, Sequence
from functools import cached_property
from typing import Any, NamedTuple

from capray.measures.checkers.specs.base import Call, Model, reject_every_call
from capray.measures.checkers.value_equality import PLAIN, canonical
from capray.measures.checkers.verdict import (
    NEVER_US,
    OFFSETS,
    Verdict,
    end_of,
    evidence_of,
    verdict_on,
)
from capray.record.record import Operation

ONE_LOG = "one log"  # Verdicts on logs report this name instead of a consistency level.
# The kinds of anomaly, the most severe first. Jepsen's name for each is in parentheses.
LOST = "lost"  # The record was acknowledged but is not in the log (lost-write).
GONE = "gone"  # The record was read but is not in the log, and it was never acknowledged.
REFUSED = "refused"  # The record is in the log although its append failed (G1a).
UNSENT = "unsent"  # The record was read although no producer had sent it.
TWICE = "twice"  # The record is in the log more often than it was sent (duplicate).
MOVED = "moved"  # Another record has the acknowledged offset (inconsistent-offsets).
ORDER = "order"  # The record is out of order (nonmonotonic-send or nonmonotonic-poll).
FAULTS = (LOST, GONE, REFUSED, UNSENT, TWICE, MOVED, ORDER)
UNKNOWN = -1  # Stands for an offset that no response reported.
NOBODY = -1  # Stands for the poll of a record that no poll returned.
Ops = Sequence[Operation]


class LogAnomaly(NamedTuple):
    """An anomaly that concerns one record of a log.

    Attributes:
        how: The kind of anomaly, one of `FAULTS`.
        at: The position in the history of the record's append, or else of the poll that returned
            it.
        offset: The record's offset in the log, or the offset that its acknowledgement reported.
        other: The position of the operation that contradicts the record, or -1.
    """

    how: str
    at: int
    offset: int = UNKNOWN
    other: int = -1


class PolledRecord(NamedTuple):
    """A record of a log, with its offset and the position of the poll that returned it."""

    name: Hashable  # The record's value in the form that `canonical` returns.
    offset: int
    poll: int


class Partition:
    """The appends and polls of one topic partition, and the anomalies that they show.

    `places` are the positions of the partition's operations in the history. `held` gives the final
    content by offset if the caller knows it, and is used only if there is no final read. `records`
    is the content of the log by offset, and `seen` maps each value to the first poll that returned
    it.
    """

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
        # A record that was acknowledged after this time may be absent from the final reads.
        self.until = min([ops[i].invoke for i in last], default=NEVER_US)
        self.records: dict[int, PolledRecord] = {}
        self.seen: dict[Hashable, PolledRecord] = {}
        self.jumbled: list[LogAnomaly] = []
        for i in self.polls:
            self._read(i, not last or ops[i].final)
        if held is not None and not last:
            self.until = NEVER_US - 1
            self.records = {
                at: PolledRecord(canonical(value), at, NOBODY) for at, value in held.items()
            }

    def _read(self, i: int, counts: bool) -> None:
        """Add the records that the poll at position `i` of the history returned to `self.seen`.

        If their offsets do not increase, an anomaly is noted for the first offset that is out of
        order. If `counts` is true, the records also define the content of the log.
        """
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
        """Return all anomalies of this topic partition."""
        ops = self.ops
        left = Counter([record.name for record in self.records.values()])
        present = set(left)
        lost = [i for i in self._elsewhere(left) if self._is_missing(i, left)]
        accounted_for = present | {self.names[i] for i in lost}
        gone = [record for name, record in self.seen.items() if name not in accounted_for]
        missing = set(lost)
        return [
            *(LogAnomaly(LOST, i, offset_of(ops[i])) for i in lost),
            *(LogAnomaly(GONE, i, at) for _, at, i in gone if end_of(ops[i]) < self.until),
            *self._too_early(),
            *self._too_many(left),
            *self._moved([i for i in self.appends if i not in missing]),
            *self.jumbled,
            *self._out_of_order([i for i in self.appends if self.names[i] in present]),
        ]

    # ---- lost records ----------------------------------------------------------------------------
    def _elsewhere(self, left: Counter[Hashable]) -> list[int]:
        """Return the acknowledged appends whose record is not at the offset that they reported.

        Appends are given by their positions in the history. `left` counts, by value, the log's
        records that are not yet matched with an append. Each record that is found at its reported
        offset is subtracted from `left`.
        """
        others = []
        for i in self.appends:
            if self.ops[i].type == "ok":
                record = self.records.get(offset_of(self.ops[i]))
                if record is not None and record.name == self.names[i] and left[record.name] > 0:
                    left[record.name] -= 1
                else:
                    others.append(i)
        return others

    def _is_missing(self, i: int, left: Counter[Hashable]) -> bool:
        """Return whether the acknowledged append at position `i` of the history was lost.

        A record is lost if the log lacks it although a poll should have returned it. `left` counts,
        by value, the log's records that are not yet matched with an append. If this append's value
        is among them, the record is not lost, and its count is reduced by one.
        """
        op, name = self.ops[i], self.names[i]
        if left[name] > 0:
            left[name] -= 1
            return False
        if self.until < NEVER_US:
            return end_of(op) < self.until
        return self._was_passed(offset_of(op))

    def _was_passed(self, offset: int) -> bool:
        """Return whether `offset` lies within a range of offsets that consumers have read."""
        at = bisect_right(self._stretches, (offset, NEVER_US)) - 1
        return at >= 0 and offset <= self._stretches[at][1]

    @cached_property
    def _stretches(self) -> list[tuple[int, int]]:
        """Return the ranges of offsets that consumers have read through, as (first, last) pairs.

        For example, a consumer that read the offsets 0, 1 and 3 gives (0, 3). Seeking starts a new
        range. The ranges are sorted, and overlapping ranges are merged.
        """
        stands: dict[int, tuple[int, int]] = {}  # The current range of each consumer.
        walked = []
        for i in self.polls:
            op = self.ops[i]
            offsets = [offset for offset, _ in op.result or ()]
            begin, end = stands.get(client_of(op), (NEVER_US, UNKNOWN))
            if op.value is not None:  # The poll names the offset to start from.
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

    # ---- unexpected records ----------------------------------------------------------------------
    def _too_early(self) -> Iterator[LogAnomaly]:
        """Yield an anomaly for each appended record that a poll returned before the append
        began.
        """
        began: dict[Hashable, int] = {}
        for i in self.appends:
            began[self.names[i]] = min(self.ops[i].invoke, began.get(self.names[i], NEVER_US))
        for name, offset, i in self.seen.values():
            if end_of(self.ops[i]) < began.get(name, -NEVER_US):
                yield LogAnomaly(UNSENT, i, offset)

    def _too_many(self, left: Counter[Hashable]) -> Iterator[LogAnomaly]:
        """Yield an anomaly for each record in the log that no append accounts for.

        Such a record is a duplicate, comes from a failed append, or was never sent. `left` counts,
        by value, the records that were not matched with an acknowledged append.

        A record that was never sent is tolerated in two cases: it may have been in the log before
        the history began, or no poll returned it.
        """
        sent = {name: i for i, name in self.names.items()}
        for i in self.appends:
            if self.ops[i].type == "info" and left[self.names[i]] > 0:
                left[self.names[i]] -= 1
        known = [offset for offset, record in self.records.items() if record.name in sent]
        # Records below this offset were in the log before the history began.
        first = min(known, default=NEVER_US)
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
        """Yield an anomaly for each append whose acknowledged offset holds another record.

        `kept` lists the positions of the appends to check, which are those that were not lost.
        """
        by_offset = dict(self.records)
        for i in kept:
            offset = offset_of(self.ops[i])
            if offset != UNKNOWN:
                record = by_offset.setdefault(offset, PolledRecord(self.names[i], offset, i))
                if record.name != self.names[i]:
                    yield LogAnomaly(MOVED, i, offset, record.poll)

    # ---- order -----------------------------------------------------------------------------------
    def _out_of_order(self, present: Sequence[int]) -> Iterator[LogAnomaly]:
        """Yield an anomaly for each record that is in the log ahead of one that it should follow.

        Record b should follow record a if a was acknowledged before b was sent, or if one client
        sent a and then b. `present` lists the positions of the appends whose records are in the
        log. If a value is in the log several times, the most favourable offset counts.
        """
        ops, names = self.ops, self.names
        first: dict[Hashable, int] = {}
        last: dict[Hashable, int] = {}
        for name, offset, _ in self.records.values():
            first[name] = min(offset, first.get(name, offset))
            last[name] = max(offset, last.get(name, offset))
        ended = sorted(present, key=lambda i: -end_of(ops[i]))
        nothing = (UNKNOWN, -1)
        furthest, own = nothing, defaultdict[int, tuple[int, int]](lambda: nothing)
        for i in sorted(present, key=lambda i: ops[i].invoke):
            while end_of(ops[ended[-1]]) < ops[i].invoke:
                before = ended.pop()
                furthest = max(furthest, (first[names[before]], before))
            client = client_of(ops[i])
            offset, other = max(furthest, own[client])
            if last[names[i]] < offset:
                yield LogAnomaly(ORDER, i, last[names[i]], other)
            own[client] = max(own[client], (first[names[i]], i))

    def has(self, offset: int, value: Any) -> bool:
        """Return whether the log holds `value` at `offset`."""
        record = self.records.get(offset)
        return record is not None and record.name == canonical(value)

    # ---- evidence --------------------------------------------------------------------------------
    def was_read(self, append: int) -> bool:
        """Return whether any poll returned the record of the append at position `append`."""
        return self.names[append] in self.seen

    def proof(self, fault: LogAnomaly) -> list[int]:
        """Return the positions in the history of the operations that prove the anomaly `fault`."""
        if fault.how not in (LOST, GONE):
            return [fault.at] if fault.other < 0 else [fault.at, fault.other]
        behind = [offset for offset in self.records if offset >= fault.offset]
        shown = [self.records[min(behind)].poll if behind else self.polls[-1]]
        if fault.how == LOST and self.was_read(fault.at):
            shown.append(self.seen[self.names[fault.at]].poll)
        return list(dict.fromkeys([fault.at, *shown]))


def offset_of(op: Operation) -> int:
    """Return the offset that the acknowledgement of an append reported, or `UNKNOWN`."""
    return op.result if op.type == "ok" and op.result.__class__ is int else UNKNOWN


def client_of(op: Operation) -> int:
    """Return the number of the client that sent `op`.

    This is the operation's session if it has one, and otherwise its process. A client with
    concurrent requests appears as several processes, but has only one session.
    """
    return op.process if op.session is None else op.session


def partitions(
    ops: Ops, held: Mapping[str | None, Mapping[int, Any]] = {}
) -> dict[str | None, Partition]:
    """Split a history into its topic partitions, by key.

    `held` optionally gives each partition's final content by offset.
    """
    places: dict[str | None, list[int]] = defaultdict(list)
    for i, op in enumerate(ops):
        places[op.key].append(i)
    return {key: Partition(ops, own, held.get(key)) for key, own in places.items()}


# ---- the verdict ---------------------------------------------------------------------------------
ANOMALY_TEMPLATES = {  # The description of each anomaly, in the singular and the plural.
    LOST: ("an acknowledged record was lost", "{records} acknowledged records were lost"),
    GONE: ("a record that had been read is gone", "{records} records that had been read are gone"),
    REFUSED: ("a refused record was written", "{records} refused records were written"),
    UNSENT: (
        "a record was read that nobody had sent",
        "{records} records were read that nobody had sent",
    ),
    TWICE: ("a record was written twice", "{records} records were written twice"),
    MOVED: (
        "two records were told one place",
        "{records} records were told a place that another has",
    ),
    ORDER: ("a record is out of order", "{records} records are out of order"),
}
AFTER_A_READ = "after somebody had read"  # These words qualify the description of lost records.
_UNREAD = (
    "No poll returned {:,} of the {:,} acknowledged records. They may be lost, although no anomaly "
    "was found. End the test with polls that read every log to its end."
)


class LogViolation(NamedTuple):
    """A summary of all anomalies in some logs (`problem`), with the first anomaly of the most
    severe kind.
    """

    problem: str
    partition: Partition
    fault: LogAnomaly


def find_worst_violation(parts: Iterable[Partition]) -> LogViolation | None:
    """Summarize the anomalies of some topic partitions, or return None if they have none."""
    anomalies = [(part, fault) for part in parts for fault in part.faults]
    if not anomalies:
        return None
    count = Counter([fault.how for _, fault in anomalies])
    phrases = [
        ANOMALY_TEMPLATES[how][count[how] > 1].format(records=f"{count[how]:,}")
        for how in FAULTS
        if count[how]
    ]
    read = sum(fault.how == LOST and part.was_read(fault.at) for part, fault in anomalies)
    if read:
        if read != count[LOST]:
            which = f"{read:,} "
        elif read > 1:
            which = "all "
        else:
            which = ""
        phrases[0] += f", {which}{AFTER_A_READ} {'it' if read == 1 else 'them'}"
    part, worst = min(anomalies, key=lambda pair: (FAULTS.index(pair[1].how), pair[1].at))
    return LogViolation("; ".join(phrases), part, worst)


def judge_log(ops: Ops, initial: Any = None, consistency: str = "") -> Verdict:
    """Check a history of appends and polls for anomalies such as lost records.

    The returned verdict is unknown if there is no anomaly but some acknowledged record was never
    read. `initial` and `consistency` have no effect.
    """
    logs = partitions(ops).values()
    judged = find_worst_violation(logs)
    if judged is None:
        acknowledged = [(log, i) for log in logs for i in log.appends if ops[i].type == "ok"]
        if unread := sum(not log.was_read(i) for log, i in acknowledged):
            note = _UNREAD.format(unread, len(acknowledged))
            return verdict_on(ops, ONE_LOG, OFFSETS, status="unknown", note=note)
        return verdict_on(ops, ONE_LOG, OFFSETS)
    proof = evidence_of(ops, judged.partition.proof(judged.fault), judged.problem)
    return verdict_on(ops, ONE_LOG, OFFSETS, proof)


def _problem(call: Call) -> str:
    """Return an error message if a poll has a malformed result or start offset, and ""
    otherwise.
    """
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
            record.__class__ is list and len(record) == 2 and record[0].__class__ is int
            for record in answer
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
