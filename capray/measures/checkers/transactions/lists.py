"""Derive the transaction dependencies and anomalies of a key that holds an append-only list.

Each element is appended only once, so it identifies its writer. The longest read of the list
reveals the order of the appends, and every other read must be a prefix of that read. Appends that
the longest read lacks came later, in an unknown order.
"""

from collections import defaultdict
from collections.abc import Hashable, Iterator, Sequence
from itertools import groupby, pairwise
from operator import itemgetter
from typing import Any

from capray.measures.checkers.transactions.anomalies import (
    NOBODY,
    RW,
    WR,
    WW,
    DependencyFacts,
    WriteChain,
)
from capray.measures.checkers.transactions.micro_ops import APPEND, READ, BadStep, Use
from capray.measures.checkers.value_equality import canonical
from capray.measures.checkers.verdict import GARBAGE_READ, LOST_UPDATE
from capray.record.record import Operation


class ListKey:
    """The appends and reads that transactions made on one list.

    `writers` maps each element to the transaction that appended it, and `before` to the element
    that the same transaction appended just before. `order` is the longest read, and `teller` is the
    transaction that made that read.
    """

    def __init__(self, key: Hashable, uses: Sequence[Use], ops: Sequence[Operation]) -> None:
        """Index the steps on `key`. Raise BadStep if a step is neither an append nor a read of a
        list.
        """
        self.key, self.uses, self.ops = key, uses, ops
        self.writers: dict[Hashable, int] = {}
        self.before: dict[Hashable, Hashable] = {}
        self.order: list[Any] = []
        self.teller = NOBODY
        last, former = NOBODY, None
        for at, verb, step in uses:
            if verb == APPEND:
                element = canonical(step[2])
                if self._is_new(element, at) and last == at:
                    self.before[element] = former
                last, former = at, element
            elif verb != READ or not isinstance(step[2], (list, type(None))):
                takes = (
                    f"an append or a read that returns a list, because the key {step[1]} is a list"
                )
                raise BadStep(at, f"step: {str(step)[:80]} is not accepted; it takes {takes}")
            elif step[2] and len(step[2]) > len(self.order):
                self.order, self.teller = step[2], at

    def _is_new(self, element: Hashable, at: int) -> bool:
        """Try to record a transaction as the writer of `element`, and return whether it worked.

        `at` is the transaction's position in the history. The transaction is recorded if the
        element has no writer yet, or only a writer that failed. Otherwise the append is a
        duplicate. A duplicate is ignored if its transaction failed, and raises BadStep if not.
        """
        other = self.writers.get(element)
        if other is None or self.ops[other].type == "fail":
            self.writers[element] = at
            self.before.pop(element, None)
            return True
        if self.ops[at].type != "fail":
            why = "so a read cannot identify its writer. Append each value to a key only once."
            raise BadStep(at, f"{element!r} is appended to {self.key} a second time, {why}")
        return False

    def sources(self) -> Iterator[tuple[int, int]]:
        """Yield pairs (reader, writer) in which the reader saw an element that the writer appended.

        The pairs show which transactions with an unknown outcome took effect. Nothing is yielded if
        this list has no such writer.
        """
        if any(self.ops[writer].type == "info" for writer in self.writers.values()):
            for at, verb, step in self.uses:
                if verb == READ and step[2] and (at == self.teller or not self._fits(step[2])):
                    yield from ((at, self._writer(element)) for element in step[2])

    def _writer(self, element: Any) -> int:
        return self.writers.get(canonical(element), NOBODY)

    def _fits(self, read: list[Any]) -> bool:
        return self.order[: len(read)] == read

    def tell(self, facts: DependencyFacts) -> None:
        elements = [canonical(element) for element in self.order]
        owners = [self.writers.get(element, NOBODY) for element in elements]
        self._doubt(self.teller, self.order, facts)
        for earlier, later in pairwise(owners):
            facts.link(earlier, later, WW, self.key)
        readers = self._link_reads(elements, owners, facts)
        seen = set(elements)
        unseen = [
            at
            for appended, at in self.writers.items()
            if appended not in seen and facts.happened[at]
        ]
        known = WriteChain(NOBODY, owners[-1] if owners else NOBODY, readers)
        facts.follow(self.key, known, [WriteChain(at, at, ()) for at in dict.fromkeys(unseen)])
        # Transactions that read the list and then appended to it, grouped by what they read.
        changers = defaultdict(list)
        for at, group in groupby(self.uses, itemgetter(0)):
            own = list(group)
            if len(own) > 1 and self.ops[at].type == "ok":
                self._within(own, facts)
                if own[0][1] == READ and any(verb == APPEND for _, verb, _ in own):
                    changers[canonical(own[0][2][2] or [])].append(at)
        for seen_list, transactions in changers.items():
            if len(transactions) > 1:
                facts.find(LOST_UPDATE, self.key, seen_list, *transactions)

    def _doubt(self, reader: int, read: Sequence[Any], facts: DependencyFacts) -> None:
        """Add to `facts` an anomaly for each suspect element in the list `read`.

        An element is suspect if, for example, nobody appended it, it appears twice, or its
        transaction aborted. `reader` is the position in the history of the transaction that read
        the list.
        """
        seen: set[Hashable] = set()
        refused = NOBODY
        for element in map(canonical, read):
            writer = self.writers.get(element, NOBODY)
            if writer == NOBODY:
                facts.find(GARBAGE_READ, self.key, element, reader)
            elif element in seen:
                facts.find("duplicate write", self.key, element, writer, reader)
            elif facts.is_refused(writer):
                refused = writer
                facts.find("aborted read", self.key, element, writer, reader)
            elif refused != NOBODY:
                facts.find("dirty update", self.key, element, refused, writer)
                refused = NOBODY
            elif element in self.before and self.before[element] not in seen:
                facts.find("two orders", self.key, element, writer, reader)
            seen.add(element)

    def _link_reads(
        self, elements: Sequence[Hashable], owners: Sequence[int], facts: DependencyFacts
    ) -> list[int]:
        """Add the dependency edges of each read of the list to `facts`.

        For example, if the longest read is [1, 2, 3], a transaction that read [1, 2] follows the
        writer of 2 (wr) and precedes the writer of 3 (rw). `elements` is the longest read, and
        `owners` has the writer of each of its elements.

        Returns the transactions whose read reached the end of `elements`.
        """
        key, whole = self.key, []
        unfinished = set(self.before.values())
        places = {element: place for place, element in enumerate(elements, 1)}
        for at, verb, step in self.uses:
            if verb != READ:
                continue
            read = step[2] or []
            place: int | None = len(read)
            if read:
                last = canonical(read[-1])
                writer = self.writers.get(last, NOBODY)
                facts.link(writer, at, WR, key)
                if last in unfinished and writer != at:
                    facts.find("intermediate read", key, last, writer, at)
                if not self._fits(read):
                    facts.find("two orders", key, None, self.teller, at)
                    self._doubt(at, read, facts)
                    place = places.get(last)
            if place == len(owners):
                whole.append(at)
            elif place is not None:
                facts.link(at, owners[place], RW, key)
        return list(dict.fromkeys(whole))

    def _within(self, own: Sequence[Use], facts: DependencyFacts) -> None:
        """Add an anomaly to `facts` for each read that contradicts its own transaction.

        `own` holds one transaction's steps on this list. For example, a transaction that appends 3
        and then reads [1, 2] has missed its own write.
        """
        known: list[Any] | None = None
        appended: list[Any] = []  # The transaction's appends since its last read.
        for number, (at, verb, step) in enumerate(own):
            if verb == APPEND:
                appended.append(step[2])
                continue
            read = step[2] or []
            early = [
                later_step[2]
                for _, verb, later_step in own[number:]
                if verb == APPEND and later_step[2] in read
            ]
            if early:
                facts.find("future read", self.key, early[0], at)
            elif any(element not in read for element in appended):
                facts.find("missed own write", self.key, appended[0], at)
            elif read != (read[: len(read) - len(appended)] if known is None else known) + appended:
                facts.find("non-repeatable read", self.key, None, at)
            known, appended = read, []
