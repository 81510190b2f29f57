"""The order that a history of distinct-value registers forces: program order, reads-from, and their
consequences.

Decides: the relation and its cycles.
May not know: which consistency is asked about.
Sources: Ahamad et al. 1995 (causal order); Bouajjani, Enea, Guerraoui and Hamza, "On verifying
causal consistency", POPL 2017; vector clocks after Fidge and Mattern 1988: every process is a
chain, so an event's past is one count for each chain.

An `info` write that somebody read is a chain of its own behind what its process had done before (it
may take effect late, so what its process does next need not follow it); one that nobody read may
never have happened and is left out. A key's initial value comes first.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Hashable, Sequence
from copy import copy
from heapq import heappop, heappush
from typing import Any

import numpy as np
import numpy.typing as npt

from capray.checkers.value_equality import canonical
from capray.checkers.verdict import end_of
from capray.record.record import Operation

INITIAL = -1  # reads_from: the key's initial value
MOST_CLOCK_BYTES = 400 << 20
Clock = npt.NDArray[np.int32]
Writers = dict[tuple[str | None, Hashable], int]


class NotDistinct(ValueError):
    """The history is not one of registers whose written values are distinct; the message says
    why."""


def positions_by_invocation(ops: Sequence[Operation]) -> list[int]:
    """The positions of operations by their beginning, those that begin at once by their end: so
    each process's own are in its order."""
    times = [(op.invoke, end_of(op)) for op in ops]
    return sorted(range(len(ops)), key=times.__getitem__)


def real_time_edges(ops: Sequence[Operation], some: Sequence[int]) -> list[tuple[int, int]]:
    """Pairs of these positions of which the first had ended when the second began; those that
    follow from others are left out."""
    pairs: list[tuple[int, int]] = []
    ended: list[tuple[int, int]] = []  # that nothing has begun after and ended
    by_end = sorted((end, i) for i in some if (end := ops[i].complete) is not None)
    at = 0
    for i in sorted(some, key=lambda i: ops[i].invoke):
        begin = ops[i].invoke
        while at < len(by_end) and by_end[at][0] < begin:
            ended.append(by_end[at])
            at += 1
        newest = max((ops[one].invoke for _, one in ended), default=0)
        ended = [(end, one) for end, one in ended if end >= newest]
        pairs += [(one, i) for _, one in ended]
    return pairs


def writers(history: Sequence[Operation], initial: Any) -> Writers:
    """The position of the write of each (key, value)."""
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
    """The events of a history and the order between them.

    `ops` are the positions, in the history, of the events; everything else is by event number.
    `chain` and `place` (from 1) say where an event stands in its process; `preds` are edges into it
    beside its chain's; `reads_from` is the write event of a read, or INITIAL. `past[e]` counts, for
    each chain, the events that come before e; it is valid after `close()`.
    """

    def __init__(self, history: Sequence[Operation], initial: Any) -> None:
        """Raises NotDistinct."""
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
        """Lay the operations out in chains; returns the event of each history position that has
        one."""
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
        """The same events with edges of its own; `past` as it is."""
        twin = copy(self)
        twin.preds = [list(edges) for edges in self.preds]
        return twin

    def close(self) -> list[int]:
        """Compute `past` and a topological `order` (of what is free the earliest invoked first);
        returns the events of a cycle, empty if there is none."""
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
                row[c] = max(row[c], self.place[pred])
            for follower in after[e]:
                waits[follower] -= 1
                if not waits[follower]:
                    heappush(ready, follower)
        return [] if len(order) == count else self._cycle(waits)

    def _into(self, e: int) -> list[int]:
        return self.preds[e] if self.before[e] < 0 else [self.before[e], *self.preds[e]]

    def _cycle(self, waits: list[int]) -> list[int]:
        """Walk backwards among the events never reached until one repeats."""
        e = next(e for e, w in enumerate(waits) if w)
        walked: dict[int, int] = {}
        path: list[int] = []
        while e not in walked:
            walked[e] = len(path)
            path.append(e)
            e = next(pred for pred in self._into(e) if waits[pred])
        return path[walked[e] :][::-1]

    def precedes(self, a: int, b: int) -> bool:
        """Does a come before b?  (After `close()`.)"""
        return bool(self.past[b, self.chain[a]] >= self.place[a])

    def last_writes(self, e: int) -> list[int]:
        """Of each chain the last write to e's key in the past of e."""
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
