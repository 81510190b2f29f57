"""The order of writes that nobody saw: is there one without a circle?

Decides: whether a level holds where the known links have no circle, within a budget.
May not know: values; how a circle is told.
Sources: Papadimitriou, JACM 1979 (the question is NP-complete); Pearce and Kelly, "A dynamic
topological sort algorithm", JEA 2006; Ginsberg, "Dynamic backtracking", JAIR 1993.

All nodes stand in one order that keeps the links, at first near to that of time. Where two runs of
one key overlap in it, one is put before the other. That is a guess, unless the other way makes a
circle. Where both ways do, the latest guess that they rest on is taken back.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Hashable, Iterator, Mapping, Sequence
from heapq import heapify, heappop, heappush
from itertools import pairwise
from typing import NamedTuple

from capray.checkers.transactions.anomalies import NOBODY, RW, WW, Edge, WriteChain
from capray.checkers.transactions.cycles import DependencyGraph
from capray.checkers.verdict import Status

Guesses = frozenset[int]  # by their numbers, which rise
_NONE: Guesses = frozenset()


class WriteChainPair(NamedTuple):
    """One run of a key before another."""

    key: Hashable
    earlier: WriteChain
    later: WriteChain

    def turned(self) -> WriteChainPair:
        return WriteChainPair(self.key, self.later, self.earlier)

    def edges(self) -> Iterator[Edge]:
        first = self.later.first
        if self.earlier.last not in (NOBODY, first):
            yield self.earlier.last, first, WW, self.key
        yield from ((at, first, RW, self.key) for at in self.earlier.readers if at != first)


class VersionOrderSearch:
    """`place`: of each node in the order. `rests`: the links that were added, each with the guesses
    that it rests on. `steps`: how many nodes were looked at."""

    def __init__(
        self, graph: DependencyGraph, runs: Mapping[Hashable, Sequence[WriteChain]]
    ) -> None:
        self.graph, self.runs, self.steps = graph, runs, 0
        self.after = graph.after
        self.before: list[list[int]] = [[] for _ in self.after]
        for node, others in enumerate(self.after):
            for other in others:
                self.before[other].append(node)
        self.place = self._by_time()
        self.rests: dict[tuple[int, int], tuple[Edge, Guesses]] = {}
        self.resting: dict[int, list[tuple[int, int]]] = defaultdict(list)  # on each guess
        self.guesses: list[WriteChainPair] = []
        self.last: list[Edge] = []  # of the pair that has a circle either way

    def _by_time(self) -> list[int]:
        times, waits = self.graph.times, list(map(len, self.before))
        ready = [(times[node], node) for node, count in enumerate(waits) if not count]
        heapify(ready)
        place = [0] * len(waits)
        for number in range(len(waits)):
            _, node = heappop(ready)
            place[node] = number
            for other in self.after[node]:
                waits[other] -= 1
                if not waits[other]:
                    heappush(ready, (times[other], other))
        return place

    def run(self, budget: int) -> Status:
        is_settled = False
        while not is_settled:
            is_settled = True
            for pair in self._neighbours():
                if self.steps > budget:
                    return "unknown"
                if not self._is_kept(pair):
                    is_settled = False
                    if not self._settle(pair):
                        return "invalid"
        return "valid"

    def forced(self) -> list[Edge]:
        """After `invalid`: the links that no guess is behind, and those that close a circle."""
        return [edge for edge, rests in self.rests.values() if not rests] + self.last

    def _neighbours(self) -> Iterator[WriteChainPair]:
        place, begin, commit = self.place, self.graph.begin, self.graph.width - 1
        for key, (known, *others) in self.runs.items():
            self.steps += len(others)
            others.sort(key=lambda run: place[begin[run.first] + commit])
            yield from (
                WriteChainPair(key, one, other) for one, other in pairwise([known, *others])
            )

    def _is_kept(self, pair: WriteChainPair) -> bool:
        nodes = map(self.graph.nodes_of, pair.edges())
        return all(self.place[source] < self.place[target] for source, target in nodes)

    def _settle(self, pair: WriteChainPair) -> bool:
        """Put one run before the other, whatever must be taken back for that; False where nothing
        helps."""
        against = self._obstacle(pair)
        turned = _NONE if pair.earlier.first == NOBODY else self._obstacle(pair.turned())
        if against is None and turned is None:
            self.guesses.append(pair)
            self._add(pair, frozenset([len(self.guesses) - 1]))
            return True
        if turned is None:
            pair, turned = pair.turned(), against
        rests = turned or _NONE  # why the other way is closed
        while (against := self._obstacle(pair)) is not None:
            if not (rests := rests | against):
                self.last = list(pair.edges())
                return False
            latest = max(rests)
            self._take_back(latest)
            pair, rests = self.guesses[latest].turned(), rests - {latest}
        self._add(pair, rests)
        return True

    def _obstacle(self, pair: WriteChainPair) -> Guesses | None:
        """The guesses on the circle that a pair would close; None where it closes none."""
        for source, target in map(self.graph.nodes_of, pair.edges()):
            came = self._reach(target, self.after, self.place[target], self.place[source])
            if source in came:
                rests, node = _NONE, source
                while node != target:
                    rests |= self.rests.get((came[node], node), (None, _NONE))[1]
                    node = came[node]
                return rests
        return None

    def _reach(self, start: int, ways: list[list[int]], low: int, high: int) -> dict[int, int]:
        """The nodes between two places to which these ways lead, each with the one before it."""
        came, front, place = {start: start}, [start], self.place
        for node in front if low <= high else ():
            for other in ways[node]:
                if other not in came and low <= place[other] <= high:
                    came[other] = node
                    front.append(other)
        self.steps += len(front)
        return came

    def _add(self, pair: WriteChainPair, rests: Guesses) -> None:
        place = self.place
        for edge in pair.edges():
            link = source, target = self.graph.nodes_of(edge)
            if target in self.after[source]:
                continue
            low, high = place[target], place[source]
            if low < high:
                earlier = sorted(self._reach(source, self.before, low, high), key=place.__getitem__)
                later = sorted(self._reach(target, self.after, low, high), key=place.__getitem__)
                for node, free in zip(earlier + later, sorted(place[n] for n in earlier + later)):
                    place[node] = free
            self.after[source].append(target)
            self.before[target].append(source)
            self.rests[link] = edge, rests
            for guess in rests:
                self.resting[guess].append(link)

    def _take_back(self, guess: int) -> None:
        for link in self.resting.pop(guess, ()):
            if link in self.rests and guess in self.rests[link][1]:
                del self.rests[link]
                self.after[link[0]].remove(link[1])
                self.before[link[1]].remove(link[0])
