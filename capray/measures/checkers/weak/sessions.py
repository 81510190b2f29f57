"""Check registers with distinct written values for the four session guarantees.

The source is Terry et al., "Session guarantees for weakly consistent replicated data", PDIS 1994. A
session is a process. One write overwrites another if it was invoked after the other completed. If
the database's own version order is given, that order decides instead.

A read that returned the write w violates a guarantee if a write that must be visible overwrites w:

- Read your writes: the session's own earlier acknowledged writes must be visible.
- Monotonic reads: the writes that the session read earlier must be visible.
- Monotonic writes: if the session read a write v earlier, the acknowledged writes that v's session
  made before v must be visible. If that session wrote w and later v to the same key, v overwrites
  w.
- Writes follow reads: if the session read a write v earlier, the writes that v's session read
  before writing v must be visible. If that session read w and later wrote v to the same key, v
  overwrites w.

The last two checks assume that the reading session stays with one server, so that everything the
server had when it returned v is still there. With a version order, a write also violates them if it
is ordered before a write to its key that its session made or read earlier.
"""

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Mapping, Sequence
from collections.abc import Set as AbstractSet
from typing import Any

from capray.measures.checkers import problem_templates as templates
from capray.measures.checkers.value_equality import canonical
from capray.measures.checkers.verdict import LONG_AGO_US, NEVER_US, Evidence, Verdict, verdict_on
from capray.measures.checkers.weak.precedence import NotDistinct, positions_by_invocation, writers
from capray.record.record import Operation

GUARANTEES = ("read_your_writes", "monotonic_reads", "monotonic_writes", "writes_follow_reads")
# Indexes within a session, and the highest rank up to each index.
_Line = tuple[list[int], list[int]]
_Lines = defaultdict[str | None, defaultdict[int, _Line]]  # Indexed by key and then by session.


def session_violations(
    ops: Sequence[Operation],
    initial: Any = None,
    orders: Mapping[tuple[str | None, Any], Any] | None = None,
    among: AbstractSet[int] | None = None,
) -> dict[str, int] | None:
    """Count the violations of each session guarantee, as `{"read_your_writes_violations": n, ...}`.

    Return None unless the history consists of reads and writes of distinct values.

    `orders` gives the database's version of each written (key, value). Writes without a version are
    not compared with other writes. `among` restricts the check to the reads at those positions, if
    the other reads are known to be correct.
    """
    offences = session_offences(ops, initial, orders, among)
    return (
        None
        if offences is None
        else {f"{name}_violations": len(offences[name]) for name in GUARANTEES}
    )


def session_offences(
    ops: Sequence[Operation],
    initial: Any = None,
    orders: Mapping[tuple[str | None, Any], Any] | None = None,
    among: AbstractSet[int] | None = None,
) -> dict[str, list[int]] | None:
    """Return a map from each session guarantee to the operations that violate it.

    The operations are given as sorted positions in the history. The result is None unless the
    history consists of reads and writes of distinct values.

    `orders` optionally gives the database's version of each written (key, value). If `among` is
    given, only the reads at those positions are checked.
    """
    try:
        sessions = _Sessions(ops, initial, orders)
    except NotDistinct:
        return None
    for positions in sessions.of.values():
        if among is None or not among.isdisjoint(positions):
            _check_session(sessions, positions, among)
    return {name: sorted(set(sessions.broken[name])) for name in GUARANTEES}


def sessions_verdicts(ops: Sequence[Operation], initial: Any = None) -> list[Verdict]:
    """Return a verdict for each of the four session guarantees. All are `unknown` if written values
    repeat.
    """
    offences = session_offences(ops, initial)
    return [
        _verdict(ops, name, None if offences is None else offences[name]) for name in GUARANTEES
    ]


def _verdict(ops: Sequence[Operation], guarantee: str, broken: list[int] | None) -> Verdict:
    """Build the verdict on one session guarantee.

    `broken` lists the positions of the violating operations. It is None if the guarantee cannot be
    decided, and the verdict is then unknown.
    """
    name = guarantee.replace("_", "-")
    if broken is None:
        note = (
            "Session guarantees can be decided only for registers whose written values "
            "are distinct."
        )
        return verdict_on(ops, name, "sessions", status="unknown", note=note)
    if not broken:
        return verdict_on(ops, name, "sessions")
    first = ops[broken[0]]
    shown = first.result if first.f == "read" else first.value
    proof = Evidence(
        problem=templates.SESSION_VIOLATION.format(
            count=len(broken),
            guarantee=guarantee.replace("_", " "),
            operation=f"process {first.process} {first.f} {shown!r}",
            time=first.invoke,
        ),
        key=first.key,
        operations=broken[:20],
        offending=broken[:20],
        start_us=first.invoke,
        end_us=first.complete,
    )
    return verdict_on(ops, name, "sessions", proof)


class _Sessions:
    """An index of the writes that each session made (`wrote`) and read (`saw`), by key.

    A write a overwrites a write b exactly if `rank[a] > bound[b]`. The rank is the invocation time
    and the bound is the completion time, unless a version order supplies both.
    """

    def __init__(
        self,
        ops: Sequence[Operation],
        initial: Any,
        orders: Mapping[tuple[str | None, Any], Any] | None,
    ) -> None:
        self.ops = ops
        self.writer = writers(ops, initial)
        self.start = canonical(initial)
        self.rank, self.bound = _ranks(ops, orders)
        self.ordered = orders is not None
        self.broken: dict[str, list[int]] = {name: [] for name in GUARANTEES}
        self.of: dict[int, list[int]] = {}
        self.place: dict[int, int] = {}
        self.wrote: _Lines = defaultdict(lambda: defaultdict(lambda: ([], [])))
        self.saw: _Lines = defaultdict(lambda: defaultdict(lambda: ([], [])))
        self.first_seen: dict[tuple[int, int], int] = {}
        # The position of the write that each read returned. It is -1 for the initial value and None
        # for a value that was never written.
        self.source: dict[int, int | None] = {}
        for i in positions_by_invocation(ops):
            op = ops[i]
            if op.type != "fail" and (op.type == "ok" or op.f == "write"):
                self._add(i, op)

    def _add(self, i: int, op: Operation) -> None:
        """Append the operation at position `i` to its session, and index the write that it made or
        read.
        """
        process = op.process
        line = self.of.get(process)
        if line is None:
            line = self.of[process] = []
        place = self.place[i] = len(line)
        line.append(i)
        if op.f == "write":
            if op.type == "ok":
                _extend(self.wrote[op.key][process], place, self.rank[i])
            return
        value = canonical(op.result)
        source = self.source[i] = -1 if value == self.start else self.writer.get((op.key, value))
        if source is not None and source >= 0:
            self.first_seen.setdefault((process, source), place)
            _extend(self.saw[op.key][process], place, self.rank[source])


def _ranks(
    ops: Sequence[Operation], orders: Mapping[tuple[str | None, Any], Any] | None
) -> tuple[list[int], list[int]]:
    if orders is None:
        return [op.invoke for op in ops], [
            NEVER_US if op.complete is None else op.complete for op in ops
        ]
    named = sorted(
        {orders[op.key, op.value] for op in ops if op.f == "write" and (op.key, op.value) in orders}
    )
    number = {order: n for n, order in enumerate(named)}
    places = [
        number[orders[op.key, op.value]]
        if op.f == "write" and (op.key, op.value) in orders
        else None
        for op in ops
    ]
    return [LONG_AGO_US if n is None else n for n in places], [
        NEVER_US if n is None else n for n in places
    ]


def _extend(line: _Line, place: int, rank: int) -> None:
    line[0].append(place)
    line[1].append(max(rank, line[1][-1]) if line[1] else rank)


def _highest(line: _Line | None, place: int) -> int:
    """Return the rank of the newest write that a session had made or read by a given operation.

    A write's rank is its invocation time, or its index in the database's version order. `place` is
    the operation's index within the session. `line` holds two parallel lists for one key: indexes
    of the session's operations, and the highest rank up to each. The result is `LONG_AGO_US` if
    there is no such write.
    """
    if line is None:
        return LONG_AGO_US
    n = bisect_right(line[0], place)
    return line[1][n - 1] if n else LONG_AGO_US


def _check_session(
    sessions: _Sessions, positions: list[int], among: AbstractSet[int] | None
) -> None:
    """Check one session for all four guarantees, and add its violations to `sessions.broken`.

    `positions` lists the session's operations by their positions in the history. If `among` is
    given, reads whose positions are not in it are not checked.
    """
    ops, broken = sessions.ops, sessions.broken
    read: dict[str | None, int] = {}
    shown: dict[int, int] = {}
    for i in positions:
        op = ops[i]
        if op.f == "write":
            _writes_in_order(sessions, i)
            continue
        source = sessions.source[i]
        if source is None:
            continue
        if among is None or i in among:
            bound = LONG_AGO_US if source < 0 else sessions.bound[source]
            if _highest(sessions.wrote[op.key].get(op.process), sessions.place[i]) > bound:
                broken["read_your_writes"].append(i)
            if read.get(op.key, LONG_AGO_US) > bound:
                broken["monotonic_reads"].append(i)
            _check_other_sessions(sessions, i, source, bound, shown)
        if source >= 0:
            read[op.key] = max(read.get(op.key, LONG_AGO_US), sessions.rank[source])
            writer = ops[source].process
            if writer != op.process:
                shown[writer] = max(shown.get(writer, -1), sessions.place[source])


def _check_other_sessions(
    sessions: _Sessions, i: int, source: int, bound: int, shown: dict[int, int]
) -> None:
    """Check one read for monotonic writes and writes follow reads.

    Violations are added to `sessions.broken`. `i` is the read's position in the history, and
    `source` is that of the write that it returned. `bound` is that write's completion time or
    version, so any write that ranks higher overwrites it. `shown` maps each other session to the
    index of its latest write that the reader has seen.
    """
    key = sessions.ops[i].key
    wrote, saw = sessions.wrote[key], sessions.saw[key]
    for other, upto in shown.items():
        line = wrote.get(other)
        back = (
            source >= 0
            and line is not None
            and sessions.ops[source].process == other
            and _wrote_within(line, sessions.place[source], upto)
        )
        if _highest(line, upto - 1) > bound or back:
            sessions.broken["monotonic_writes"].append(i)
        seen_at = sessions.first_seen.get((other, source))
        if _highest(saw.get(other), upto - 1) > bound or (
            seen_at is not None and line is not None and _wrote_within(line, seen_at, upto)
        ):
            sessions.broken["writes_follow_reads"].append(i)


def _wrote_within(line: _Line, after: int, upto: int) -> bool:
    n = bisect_right(line[0], upto)
    return n > 0 and line[0][n - 1] > after


def _writes_in_order(sessions: _Sessions, i: int) -> None:
    """Record a violation if the database ordered a write before one that it should follow.

    The write at position `i` of the history should follow every write to its key that its session
    made or read earlier. Nothing is checked if the write's version is unknown.
    """
    if not sessions.ordered or sessions.bound[i] == NEVER_US:
        return
    op, before = sessions.ops[i], sessions.place[i] - 1
    if _highest(sessions.wrote[op.key].get(op.process), before) > sessions.bound[i]:
        sessions.broken["monotonic_writes"].append(i)
    if _highest(sessions.saw[op.key].get(op.process), before) > sessions.bound[i]:
        sessions.broken["writes_follow_reads"].append(i)
