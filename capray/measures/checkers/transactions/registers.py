"""Derive the transaction dependencies and anomalies of a key that holds a register.

A read identifies its writer by the value, or by the version if the history has versions. The order
of the writes is only partly known. A write directly follows the version that it says it replaced.
Otherwise it follows the version that its transaction read, because snapshot isolation and stronger
levels allow no write in between. `version_order_search.py` orders the remaining writes.
"""

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Hashable, Iterator, Sequence
from typing import Any

from capray.measures.checkers.transactions.anomalies import (
    NOBODY,
    RW,
    WR,
    WW,
    DependencyFacts,
    WriteChain,
)
from capray.measures.checkers.transactions.micro_ops import READ, Step, Use
from capray.measures.checkers.value_equality import canonical
from capray.measures.checkers.verdict import GARBAGE_READ, LOST_UPDATE, NEVER_US, end_of
from capray.record.record import Operation

MOST_WRITERS = 64  # The largest number of writers of one value that are tried individually.


def write_identity(step: Step) -> Hashable:
    """Return a value that identifies the write that `step` made or read.

    This is the step's value, together with its version if the step has one.
    """
    return canonical(step[2]) if len(step) == 3 else ("version", canonical(step[2:4]))


class Read:
    """A transaction's read of a register value that the transaction had not written itself.

    `at` is the transaction and `mark` is the identity of the write. `writers` lists the possible
    writers, and `writer` is the assumed writer, or None if that is undecided.
    """

    __slots__ = ("at", "mark", "value", "writer", "writers")

    def __init__(self, at: int, step: Step) -> None:
        self.at, self.mark, self.value = at, write_identity(step), step[2]
        self.writers: list[int] = [NOBODY] if len(step) > 3 and step[3] is None else []
        self.writer: int | None = None


class RegisterKey:
    """The reads and writes that transactions made on one register.

    `last` maps each transaction to its final write. `replaced` maps a transaction to the writer of
    the version that it says it replaced. `own` lists anomalies within single transactions as
    (anomaly, value, transaction).
    """

    def __init__(self, key: Hashable, uses: Sequence[Use], ops: Sequence[Operation]) -> None:
        self.key, self.ops = key, ops
        self.last: dict[int, Hashable] = {}
        self.written: dict[Hashable, list[int]] = defaultdict(list)
        self.reads: list[Read] = []
        self.own: list[tuple[str, Any, int]] = []
        versions, replaced = {None: NOBODY}, dict[int, Any]()
        for at, verb, step in uses:
            if verb == READ:
                self._read(at, step)
                continue
            if len(step) > 3 and step[3] is not None:
                versions[canonical(step[3])] = at  # type: ignore[index]
            if len(step) > 4 and at not in self.last:
                replaced[at] = canonical(step[4])
            self.last[at] = write_identity(step)
            self.written[self.last[at]].append(at)
        self.replaced = {at: versions[old] for at, old in replaced.items() if old in versions}

    def _read(self, at: int, step: Step) -> None:
        read = Read(at, step)
        if at in self.last:
            if read.mark == self.last[at]:
                return
            self.own.append(("missed own write", read.value, at))
            if self.written.get(read.mark, [NOBODY])[-1] == at:
                return
        elif self.reads and self.reads[-1].at == at:
            if read.mark == self.reads[-1].mark:
                return
            self.own.append(("non-repeatable read", read.value, at))
        self.reads.append(read)

    def found_first(self) -> list[Any]:
        """Return the candidates for the register's initial value.

        A candidate is a value that some transaction read and no other transaction wrote. It must
        also be null, or have been read before any write of the register completed.
        """
        over = min((end_of(self.ops[at]) for at in self.last), default=NEVER_US)
        early = [
            read.value
            for read in self.unwritten_reads()
            if read.value is None or self.ops[read.at].invoke <= over
        ]
        # A read of "7" after a write of 7 is a logging mistake, and shows no initial value.
        texts = {str(mark) for mark in self.written} if early else set()
        return [
            value
            for value in early
            if value is None or canonical(value) in self.written or str(value) not in texts
        ]

    def unwritten_reads(self) -> list[Read]:
        """Return the reads of values that no other transaction wrote."""
        return [
            read
            for read in self.reads
            if not read.writers and all(at == read.at for at in self.written.get(read.mark, ()))
        ]

    def begin_with(self, initial: Any) -> None:
        """Find and store the possible writers of each read, given the register's initial value.

        Aborted and intermediate writes are considered only if nothing else explains the read.
        """
        first = canonical(initial)
        whole = {
            mark: [at for at in dict.fromkeys(transactions) if self._leaves(at, mark)]
            for mark, transactions in self.written.items()
        }
        for read in self.reads:
            candidates = whole.get(read.mark, [])[: MOST_WRITERS + 2]
            if read.mark == first:
                read.writers.append(NOBODY)
            read.writers += [at for at in candidates if at != read.at]
            if not read.writers:
                read.writers = self.written.get(read.mark, [])[:1]
            read.writer = read.writers[0] if len(read.writers) == 1 else None

    def take_likeliest(self) -> None:
        """Guess the writer of each read whose value was written by several transactions.

        The guess is the last of these transactions that completed before the reading transaction
        began. If none had completed, it is the first possible writer. The guess is stored in
        `Read.writer`.
        """
        ended = {
            mark: sorted(
                (end_of(self.ops[at]), at) for at in transactions if self._leaves(at, mark)
            )
            for mark, transactions in self.written.items()
        }
        for read in self.reads:
            if len(read.writers) > 1:
                candidates = ended[read.mark]
                before = bisect_left(candidates, (self.ops[read.at].invoke, 0))
                read.writer = candidates[before - 1][1] if before else read.writers[0]

    def _leaves(self, at: int, mark: Hashable) -> bool:
        """Return whether a transaction's final write to this register is the write `mark`.

        `at` is the transaction's position in the history. `mark` is the written value, together
        with its version if it has one. The result is false if the transaction failed.
        """
        return self.last[at] == mark and self.ops[at].type != "fail"

    def sources(self) -> Iterator[tuple[int, int]]:
        """Yield pairs (a, b) in which transaction a read or replaced a write of transaction b."""
        yield from ((read.at, read.writer) for read in self.reads if read.writer is not None)
        yield from self.replaced.items()

    def tell(self, facts: DependencyFacts) -> None:
        for name, value, at in self.own:
            facts.find(name, self.key, value, at)
        readers = self._link_reads(facts)
        after = self._link_writes(readers, facts)
        followers = {at for successors in after.values() for at in successors}
        heads = [at for at in self.last if facts.happened[at] and at not in followers]
        runs = []
        for first in (NOBODY, *heads):
            last = first
            while last in after:
                last = after.pop(last)[0]
            runs.append(WriteChain(first, last, readers.get(last, ())))
        # An order inferred from reads holds only at snapshot isolation and above, so it gives no ww
        # edges.
        is_order_known = runs[0].last == NOBODY or bool(self.replaced)
        facts.follow(self.key, runs[0], runs[1:], is_order_known)

    def _link_reads(self, facts: DependencyFacts) -> dict[int, list[int]]:
        """Add to `facts` a wr edge from each read's writer to its reader, and any anomalies.

        Returns a map from each writer to the transactions that read its write.
        """
        key, readers = self.key, defaultdict(list)
        for read in self.reads:
            writer = read.writer
            if not read.writers:
                facts.find(GARBAGE_READ, key, read.value, read.at)
            elif writer is None:
                continue
            elif writer == read.at:
                facts.find("future read", key, read.value, read.at)
            elif facts.is_refused(writer):
                facts.find("aborted read", key, read.value, writer, read.at)
            else:
                if writer != NOBODY and self.last[writer] != read.mark:
                    facts.find("intermediate read", key, read.value, writer, read.at)
                facts.link(writer, read.at, WR, key)
                readers[writer].append(read.at)
        return readers

    def _link_writes(
        self, readers: dict[int, list[int]], facts: DependencyFacts
    ) -> dict[int, list[int]]:
        """Add to `facts` the dependencies and lost updates that follow from overwritten values.

        If transaction b overwrote the value of transaction a, the readers of that value precede b
        (rw edges). A ww edge from a to b is added only if the history states which version b
        replaced.

        `readers` maps each writer to the transactions that read its value. Returns a map from each
        writer to the transactions that overwrote its value.
        """
        key, former = self.key, dict[int, int]()
        for writer, transactions in readers.items():
            changers = [at for at in dict.fromkeys(transactions) if at in self.last]
            former |= dict.fromkeys(changers, writer)
            if len(changers) > 1:
                facts.find(LOST_UPDATE, key, None, *changers)
        read_from = dict(former)
        for at, writer in self.replaced.items():
            if facts.happened[at] and writer != at:
                former[at] = writer
                facts.link(writer, at, WW, key)
                if facts.is_refused(writer):
                    facts.find("dirty update", key, None, writer, at)
        after = defaultdict(list)
        for at, writer in former.items():
            after[writer].append(at)
        for writer, transactions in after.items():
            if len(transactions) > 1 and any(read_from.get(at) != writer for at in transactions):
                facts.find(LOST_UPDATE, key, None, *transactions)
            for reader in readers.get(writer, ()):
                facts.link(reader, transactions[0], RW, key)
        return dict(after)
