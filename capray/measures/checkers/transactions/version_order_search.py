"""Search for an order of each key's writes that leaves the dependency graph without a cycle.

The search is needed if the known dependencies have no cycle but reads do not reveal the order of
all writes. The problem is NP-complete (Papadimitriou, JACM 1979), so the search has a budget. It
orders write chains, which are runs of writes to one key that are known to follow each other
directly.

The search maintains a topological order of the graph, which starts close to the order in time
(Pearce and Kelly, "A dynamic topological sort algorithm", JEA 2006). If two write chains of one key
overlap in that order, it adds edges that put one chain before the other. The choice is forced if
the opposite choice would close a cycle, and is a guess otherwise. If both choices close a cycle,
the search retracts the latest guess on which those cycles depend (Ginsberg, "Dynamic backtracking",
JAIR 1993).
"""

from collections import defaultdict
from collections.abc import Hashable, Iterator, Mapping, Sequence
from heapq import heapify, heappop, heappush
from itertools import pairwise
from typing import NamedTuple

from capray.measures.checkers.transactions.anomalies import NOBODY, RW, WW, Edge, WriteChain
from capray.measures.checkers.transactions.cycles import DependencyGraph
from capray.measures.checkers.verdict import Status

Guesses = frozenset[int]  # Indexes into the list of guesses. A later guess has a higher index.
_NONE: Guesses = frozenset()


class WriteChainPair(NamedTuple):
    """The decision that the write chain `earlier` precedes the write chain `later` of the same
    key.
    """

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
    """A backtracking search for an acyclic order of the write chains `runs` of each key.

    `place` is each node's index in the topological order. `rests` maps each added edge to the
    guesses on which it depends. `steps` counts the nodes visited.
    """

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
        # The edges that depend on each guess.
        self.resting: dict[int, list[tuple[int, int]]] = defaultdict(list)
        self.guesses: list[WriteChainPair] = []
        self.last: list[Edge] = []  # The edges of the pair that closed a cycle in both directions.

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
        """Return the dependency edges that serve as evidence if the search found no valid order.

        These are the edges that the search added without relying on a guess, followed by the edges
        that closed the final cycle.
        """
        return [edge for edge, rests in self.rests.values() if not rests] + self.last

    def _neighbours(self) -> Iterator[WriteChainPair]:
        place, begin, commit = self.place, self.graph.begin, self.graph.width - 1
        for key, (known, *others) in self.runs.items():
            self.steps += len(others)
            others.sort(key=lambda run: place[begin[run.first] + commit])
            yield from (
                WriteChainPair(key, earlier, later) for earlier, later in pairwise([known, *others])
            )

    def _is_kept(self, pair: WriteChainPair) -> bool:
        nodes = map(self.graph.nodes_of, pair.edges())
        return all(self.place[source] < self.place[target] for source, target in nodes)

    def _settle(self, pair: WriteChainPair) -> bool:
        """Order the two write chains of `pair`, retracting earlier guesses if necessary.

        Return False if both orders close a cycle regardless of any guess.
        """
        against = self._obstacle(pair)
        turned = _NONE if pair.earlier.first == NOBODY else self._obstacle(pair.turned())
        if against is None and turned is None:
            self.guesses.append(pair)
            self._add(pair, frozenset([len(self.guesses) - 1]))
            return True
        if turned is None:
            pair, turned = pair.turned(), against
        rests = turned or _NONE  # The guesses that rule out the opposite order.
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
        """Return the guesses that prevent putting the chain `pair.earlier` before `pair.later`.

        That order is prevented if its edges would close a cycle, and the result holds the guesses
        on which the cycle depends. An empty set means that the cycle exists regardless of any
        guess. None means that there is no cycle, so the order is possible.
        """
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
        """Return a map from each node that `start` reaches to its predecessor on the path.

        The search follows the adjacency list `ways`. It visits only nodes whose index in the
        topological order lies between `low` and `high`.
        """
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
