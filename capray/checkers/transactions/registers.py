"""What one register shows: whose write each read found, and which writes follow one another.

Decides: the links and the anomalies of a key that is overwritten.
May not know: other keys, levels.

A write follows the version that it says it replaced. Where it says none, it follows what its
transaction had read: from snapshot isolation on nothing can come between those. No other order is
taken for known.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Hashable, Iterator, Sequence
from typing import Any

from capray.checkers.transactions.anomalies import NOBODY, RW, WR, WW, DependencyFacts, WriteChain
from capray.checkers.transactions.micro_ops import READ, Step, Use
from capray.checkers.value_equality import canonical
from capray.checkers.verdict import NEVER_US, end_of
from capray.record.record import Operation

MOST_WRITERS = 64  # of one value, that are told apart


def write_identity(step: Step) -> Hashable:
    """What tells one write of a key from the others: its value, with its version if it has one."""
    return canonical(step[2]) if len(step) == 3 else ("version", canonical(step[2:4]))


class Read:
    """A read of another's write. `writers`: whose it may be; `writer`: whose it is taken for, None
    where that is not known."""

    __slots__ = ("at", "mark", "value", "writer", "writers")

    def __init__(self, at: int, step: Step) -> None:
        self.at, self.mark, self.value = at, write_identity(step), step[2]
        self.writers: list[int] = [NOBODY] if len(step) > 3 and step[3] is None else []
        self.writer: int | None = None


class RegisterKey:
    """`last`: what each transaction left; `replaced`: whose write it says it replaced; `own`: what
    is wrong within transactions, as (anomaly, value, transaction)."""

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
        """What reads found that no other transaction wrote: null, or what was found before any
        write was over."""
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
        """Find whose write each read may have seen: one that others may see, if there is any."""
        first = canonical(initial)
        whole = {
            mark: [at for at in dict.fromkeys(all_) if self._leaves(at, mark)]
            for mark, all_ in self.written.items()
        }
        for read in self.reads:
            some = whole.get(read.mark, [])[: MOST_WRITERS + 2]
            read.writers += [NOBODY] * (read.mark == first) + [at for at in some if at != read.at]
            if not read.writers:
                read.writers = self.written.get(read.mark, [])[:1]
            read.writer = read.writers[0] if len(read.writers) == 1 else None

    def take_likeliest(self) -> None:
        """Where a read may have seen several writes, take the last that was over when it began;
        else the first."""
        ended = {
            mark: sorted((end_of(self.ops[at]), at) for at in all_ if self._leaves(at, mark))
            for mark, all_ in self.written.items()
        }
        for read in self.reads:
            if len(read.writers) > 1:
                some = ended[read.mark]
                before = bisect_left(some, (self.ops[read.at].invoke, 0))
                read.writer = some[before - 1][1] if before else read.writers[0]

    def _leaves(self, at: int, mark: Hashable) -> bool:
        """Whether a transaction may have left this write for others to see."""
        return self.last[at] == mark and self.ops[at].type != "fail"

    def sources(self) -> Iterator[tuple[int, int]]:
        """Pairs of a transaction and one that happened if it did."""
        yield from ((read.at, read.writer) for read in self.reads if read.writer is not None)
        yield from self.replaced.items()

    def tell(self, facts: DependencyFacts) -> None:
        for name, value, at in self.own:
            facts.find(name, self.key, value, at)
        readers = self._link_reads(facts)
        after = self._link_writes(readers, facts)
        followers = {at for some in after.values() for at in some}
        heads = [at for at in self.last if facts.happened[at] and at not in followers]
        runs = []
        for first in (NOBODY, *heads):
            last = first
            while last in after:
                last = after.pop(last)[0]
            runs.append(WriteChain(first, last, readers.get(last, ())))
        # what follows a read is an order from snapshot isolation on, and no ww below it
        is_told = runs[0].last == NOBODY or bool(self.replaced)
        facts.follow(self.key, runs[0], runs[1:], is_told)

    def _link_reads(self, facts: DependencyFacts) -> dict[int, list[int]]:
        """Link each reader to its writer. Returns the readers of each write."""
        key, readers = self.key, defaultdict(list)
        for read in self.reads:
            writer = read.writer
            if not read.writers:
                facts.find("garbage read", key, read.value, read.at)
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
        """Link the readers of each write to who replaced it. Returns those, of each write."""
        key, former = self.key, dict[int, int]()
        for writer, some in readers.items():
            changers = [at for at in dict.fromkeys(some) if at in self.last]
            former |= dict.fromkeys(changers, writer)
            if len(changers) > 1:
                facts.find("lost update", key, None, *changers)
        found = dict(former)
        for at, writer in self.replaced.items():
            if facts.happened[at] and writer != at:
                former[at] = writer
                facts.link(writer, at, WW, key)
                if facts.is_refused(writer):
                    facts.find("dirty update", key, None, writer, at)
        after = defaultdict(list)
        for at, writer in former.items():
            after[writer].append(at)
        for writer, some in after.items():
            if len(some) > 1 and any(found.get(at) != writer for at in some):
                facts.find("lost update", key, None, *some)
            for reader in readers.get(writer, ()):
                facts.link(reader, some[0], RW, key)
        return dict(after)
