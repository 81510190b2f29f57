"""Compute the causal order of a history of registers with distinct written values.

`Precedence` starts with program order and reads-from edges. The causal and sequential checkers add
further edges and look for cycles. The operations of each process form a chain, so a vector clock
with one count per chain represents everything that precedes an operation.

A write with an unknown outcome that some read returned forms a chain of its own. It follows the
earlier operations of its process, but later operations need not follow it, because it may take
effect late. If no read returned such a write, the write is left out.

Sources: Ahamad et al. 1995 (causal order); Bouajjani, Enea, Guerraoui and Hamza, "On verifying
causal consistency", POPL 2017; Fidge and Mattern 1988 (vector clocks).
"""

from bisect import bisect_right
from collections.abc import Hashable, Sequence
from copy import copy
from heapq import heappop, heappush
from typing import Any

import numpy as np
import numpy.typing as npt

from capray.measures.checkers.value_equality import canonical
from capray.measures.checkers.verdict import end_of
from capray.record.record import Operation

INITIAL = -1  # In `reads_from`, this marks a read of the key's initial value.
MOST_CLOCK_BYTES = 400 << 20
Clock = npt.NDArray[np.int32]
Writers = dict[tuple[str | None, Hashable], int]


class NotDistinct(ValueError):
    """The error for a history that does not consist of reads and writes of distinct values."""


def positions_by_invocation(ops: Sequence[Operation]) -> list[int]:
    """Return the indexes of `ops`, sorted by the operations' invocation times.

    Ties are broken by completion time, so that the operations of each process keep their order.
    """
    times = [(op.invoke, end_of(op)) for op in ops]
    return sorted(range(len(ops)), key=times.__getitem__)


def real_time_edges(ops: Sequence[Operation], some: Sequence[int]) -> list[tuple[int, int]]:
    """Return the pairs (a, b) in which operation a completed before operation b began.

    Operations are given by their indexes in `ops`, and only those listed in `some` are considered.
    Implied pairs are left out: if the result has (a, b) and (b, c), it omits (a, c).
    """
    pairs: list[tuple[int, int]] = []
    # The completed operations that no other completed operation follows in real time.
    ended: list[tuple[int, int]] = []
    by_end = sorted((end, i) for i in some if (end := ops[i].complete) is not None)
    at = 0
    for i in sorted(some, key=lambda i: ops[i].invoke):
        begin = ops[i].invoke
        while at < len(by_end) and by_end[at][0] < begin:
            ended.append(by_end[at])
            at += 1
        newest = max((ops[earlier].invoke for _, earlier in ended), default=0)
        ended = [(end, earlier) for end, earlier in ended if end >= newest]
        pairs += [(earlier, i) for _, earlier in ended]
    return pairs


def writers(history: Sequence[Operation], initial: Any) -> Writers:
    """Map each written (key, value) to the position of its write, ignoring failed writes.

    Raise NotDistinct if a value repeats, the initial value is written, or an operation is neither a
    read nor a write.
    """
    start = canonical(initial)
    writer: Writers = {}
    for i, op in enumerate(history):
        if op.f not in ("read", "write"):
            raise NotDistinct(
                f"the history has {op.f!r} operations, and only reads and writes are supported"
            )
        if op.f == "write" and op.type != "fail":
            value = canonical(op.value)
            if value == start or (op.key, value) in writer:
                raise NotDistinct(
                    f"{op.value!r} is written twice, so a read does not identify its writer"
                    if value != start
                    else f"the initial value {op.value!r} is written again"
                )
            writer[op.key, value] = i
    return writer


class Precedence:
    """A partial order on the reads and writes of a history, which are numbered as events.

    Attributes:
        ops: The position in the history of each event.
        chain: The chain (normally the process) of each event.
        place: The index of each event in its chain, starting at 1.
        before: The previous event of the same process, or -1.
        preds: The direct predecessors of each event apart from `before`.
        reads_from: For each read, the write that it returned, or `INITIAL`.
        thin: The history positions of reads of values that were never written.
        past: `past[e, c]` counts the events of chain c that precede event e. `close` computes it.
    """

    def __init__(self, history: Sequence[Operation], initial: Any) -> None:
        """Build program order and reads-from. Raise NotDistinct if a read could not identify its
        writer.
        """
        self.ops: list[int] = []
        self.chain: list[int] = []
        self.place: list[int] = []
        self.before: list[int] = []
        self.preds: list[list[int]] = []
        self.reads_from: list[int] = []
        self.is_write: list[bool] = []
        self.key: list[str | None] = []
        self.thin: list[int] = []
        self.chains = 0
        self.past: Clock = np.zeros((0, 0), np.int32)
        self.order: list[int] = []
        writer = writers(history, initial)
        seen = {
            writer.get((op.key, canonical(op.result)))
            for op in history
            if op.f == "read" and op.type == "ok"
        }
        event = self._events(history, seen)
        self._read_from(history, canonical(initial), writer, event)
        self.writes: dict[str | None, dict[int, list[int]]] = {}
        self.readers: dict[int, list[int]] = {}
        for e in range(len(self.ops)):
            if self.is_write[e]:
                self.writes.setdefault(self.key[e], {}).setdefault(self.chain[e], []).append(e)
            elif self.reads_from[e] >= 0:
                self.readers.setdefault(self.reads_from[e], []).append(e)

    def _events(self, history: Sequence[Operation], seen: set[int | None]) -> dict[int, int]:
        """Number the operations that took effect, and return a map from history position to number.

        The numbered operations are called events, and each is also assigned to a chain. Failed
        operations are left out. An operation with an unknown outcome is included only if it is a
        write that some read returned. `seen` holds the positions of the writes that were read.
        """
        last: dict[int, int] = {}
        chains: dict[int, int] = {}
        event: dict[int, int] = {}
        for i in positions_by_invocation(history):
            op = history[i]
            if op.type == "fail" or (op.type == "info" and i not in seen):
                continue
            e = event[i] = len(self.ops)
            former = last.get(op.process, -1)
            self.ops.append(i)
            self.before.append(former)
            self.preds.append([])
            self.reads_from.append(-2)
            self.is_write.append(op.f == "write")
            self.key.append(op.key)
            if op.type == "info" or op.process not in chains:
                self.chain.append(self.chains)
                self.place.append(1)
                if op.type != "info":
                    chains[op.process] = self.chains
                self.chains += 1
            else:
                self.chain.append(chains[op.process])
                self.place.append(self.place[former] + 1)
            if op.type != "info":
                last[op.process] = e
        return event

    def _read_from(
        self, history: Sequence[Operation], start: Hashable, writer: Writers, event: dict[int, int]
    ) -> None:
        for e, i in enumerate(self.ops):
            if self.is_write[e]:
                continue
            op = history[i]
            value = canonical(op.result)
            source = writer.get((op.key, value))
            if value == start:
                self.reads_from[e] = INITIAL
            elif source is None:
                self.thin.append(i)
            else:
                self.reads_from[e] = event[source]
                self.preds[e].append(event[source])

    def copy(self) -> Precedence:
        """Return a copy to which edges can be added without changing this order."""
        twin = copy(self)
        twin.preds = [list(edges) for edges in self.preds]
        return twin

    def close(self) -> list[int]:
        """Compute which events precede which, and return a cycle's events, or [] if none exists.

        This sets the vector clocks `self.past` and the topological order `self.order`, which
        prefers earlier invocations. Raises MemoryError if the clocks would exceed
        `MOST_CLOCK_BYTES`.
        """
        count = len(self.ops)
        if count * self.chains * 4 > MOST_CLOCK_BYTES:
            raise MemoryError("the history has too many events and processes for vector clocks")
        after: list[list[int]] = [[] for _ in range(count)]
        waits = [0] * count
        for e in range(count):
            for pred in self._into(e):
                after[pred].append(e)
                waits[e] += 1
        self.past = past = np.zeros((count, self.chains), np.int32)
        ready = [e for e in range(count) if not waits[e]]
        self.order = order = []
        while ready:
            e = heappop(ready)
            order.append(e)
            row = past[e]
            for pred in self._into(e):
                np.maximum(row, past[pred], out=row)
                c = self.chain[pred]
                row[c] = max(int(row[c]), self.place[pred])
            for follower in after[e]:
                waits[follower] -= 1
                if not waits[follower]:
                    heappush(ready, follower)
        return [] if len(order) == count else self._cycle(waits)

    def _into(self, e: int) -> list[int]:
        return self.preds[e] if self.before[e] < 0 else [self.before[e], *self.preds[e]]

    def _cycle(self, waits: list[int]) -> list[int]:
        """Return the events of one cycle, after a topological sort has failed.

        `waits` counts, for each event, the predecessors that the sort could not place. The cycle is
        found by walking backwards through the events whose count is not zero.
        """
        e = next(e for e, w in enumerate(waits) if w)
        walked: dict[int, int] = {}
        path: list[int] = []
        while e not in walked:
            walked[e] = len(path)
            path.append(e)
            e = next(pred for pred in self._into(e) if waits[pred])
        return path[walked[e] :][::-1]

    def precedes(self, a: int, b: int) -> bool:
        """Return whether event `a` precedes event `b`. `close` must have been called."""
        return bool(self.past[b, self.chain[a]] >= self.place[a])

    def last_writes(self, e: int) -> list[int]:
        """Return the latest writes to the key of event `e` that precede `e` in this order.

        The result has at most one write for each chain, which normally means one for each process.
        """
        last = []
        row = self.past[e]
        place = self.place
        for c, writes in self.writes.get(self.key[e], {}).items():
            k = int(row[c])
            if k:
                n = bisect_right(writes, k, key=lambda w: place[w])
                if n:
                    last.append(writes[n - 1])
        return last
