"""Find the cycles in a transaction dependency graph that an isolation level forbids.

`DependencyGraph` finds the strongly connected components (Tarjan, "Depth-first search and linear
graph algorithms", 1972). `CycleFinder` then finds a short cycle within a component, to show as
evidence.

Under snapshot isolation, each transaction has a start node and a commit node. A transaction starts
after the commits of the writes that it read or overwrote, and before the commits of the writes that
it missed. This graph has a cycle exactly if some dependency cycle lacks two consecutive rw edges.

Real-time order is represented by a chain of extra nodes, one per completion, because an edge for
every pair of transactions would take quadratic space.
"""

from bisect import bisect_left
from collections import defaultdict, deque
from collections.abc import Iterable, Sequence
from itertools import chain

from capray.measures.checkers.transactions.anomalies import REAL_TIME, RW, SESSION, Edge, Level
from capray.measures.checkers.verdict import NEVER_US, end_of
from capray.record.record import Operation

_LENGTHS = (2, 3, 4, 6, 10, 20)  # The cycle lengths to try in turn. Most cycles are short.
_STEPS_AN_EDGE, _LEAST_STEPS = 4, 20_000  # The step budget of the search for the shortest cycle.


class DependencyGraph:
    """The dependency graph of the transactions `members` at one isolation level.

    `after` lists the successors of each node, and `times` gives each node an approximate time.
    """

    def __init__(
        self, ops: Sequence[Operation], members: Sequence[int], edges: Iterable[Edge], level: Level
    ) -> None:
        self.members, self.width = members, 1 + level.snapshots
        self.begin = begin = {at: self.width * number for number, at in enumerate(members)}
        self.after: list[list[int]] = [[] for _ in range(self.width * len(members))]
        self.times: list[int] = []
        for at in members:
            if level.snapshots:
                self.after[begin[at]].append(begin[at] + 1)
                self.times.append(ops[at].invoke)
            self.times.append(ops[at].complete or ops[at].invoke)
        for edge in edges:
            if edge[2] in level.links and edge[0] in begin and edge[1] in begin:
                source, target = self.nodes_of(edge)
                self.after[source].append(target)
        if REAL_TIME in level.links:
            self._mark_time(ops)

    def nodes_of(self, edge: Edge) -> tuple[int, int]:
        source, target, commit = self.begin[edge[0]], self.begin[edge[1]], self.width - 1
        return (source, target + commit) if edge[2] == RW else (source + commit, target)

    def _mark_time(self, ops: Sequence[Operation]) -> None:
        ended = sorted((end_of(ops[at]), node) for at, node in self.begin.items())
        ends, first = [end for end, _ in ended if end < NEVER_US], len(self.after)
        self.after += [[mark + 1] for mark in range(first, first + len(ends) - 1)] + [[]]
        self.times += ends or [0]
        for mark, (_, node) in enumerate(ended[: len(ends)], first):
            self.after[node].append(mark)
        for at, node in self.begin.items():
            if earlier := bisect_left(ends, ops[at].invoke):
                self.after[first + earlier - 1].append(node)

    def knots(self) -> list[list[int]]:
        """Return the transactions of each strongly connected component that contains a cycle."""
        marks = self.width * len(self.members)
        return [
            sorted({self.members[node // self.width] for node in part if node < marks})
            for part in components(self.after)
        ]


def components(after: Sequence[Sequence[int]]) -> list[list[int]]:
    """Return the strongly connected components with more than one node, given each node's
    successors.

    This is Tarjan's algorithm without recursion.
    """
    done = len(after) + 1
    low, stack, cyclic = [0] * len(after), list[int](), list[list[int]]()
    for root in range(len(after)):
        if low[root]:
            continue
        stack.append(root)
        low[root] = 1
        # Each entry is (node, its depth on `stack`, its remaining successors).
        path = [(root, 1, iter(after[root]))]
        while path:
            node, place, others = path[-1]
            for other in others:
                if not low[other]:
                    stack.append(other)
                    low[other] = len(stack)
                    path.append((other, len(stack), iter(after[other])))
                    break
                low[node] = min(low[node], low[other])
            else:
                path.pop()
                if low[node] < place:
                    low[path[-1][0]] = min(low[path[-1][0]], low[node])
                    continue
                if len(stack) > place:
                    cyclic.append(stack[place - 1 :])
                while len(stack) >= place:
                    low[stack.pop()] = done
    return cyclic


# A transaction, and whether the next edge must not be rw because the previous edge was.
Place = tuple[int, bool]


class CycleFinder:
    """Finds a short dependency cycle within one strongly connected component.

    A cycle never needs more than one real-time edge. If it has both a -> b and c -> d, then a also
    completed before d began or c before b began, which gives a shorter cycle.
    """

    def __init__(self, ops: Sequence[Operation], edges: Sequence[Edge], level: Level) -> None:
        """Prepare to search one strongly connected component for a cycle that `level` forbids.

        `edges` holds the component's edges, but only those of the dependency types that `level`
        includes.
        """
        self.ops, self.level = ops, level
        self.out: dict[int, list[Edge]] = defaultdict(list)
        for edge in edges:
            self.out[edge[0]].append(edge)
        self.steps = _LEAST_STEPS + _STEPS_AN_EDGE * len(edges)

    def shortest(self) -> list[Edge]:
        """Return the shortest dependency cycle, or any cycle if the step budget runs out first."""
        starts = sorted(self.out, key=lambda at: self.ops[at].invoke)
        best: list[Edge] = []
        for length in (*_LENGTHS, len(starts) + 1):
            for start in starts:
                if self.steps <= 0 or len(best) == 2:
                    break
                best = self._through(start, len(best) - 1 if best else length, {}) or best
            if best:
                return _joined(best)
        # The budget is spent, so take any cycle. A real-time edge to an earlier start also exists
        # to every later start. Trying the latest start first therefore lets all searches share
        # `seen`.
        seen: dict[Place, tuple[Place, Edge]] = {}
        by_time = (self._through(start, NEVER_US, seen) for start in reversed(starts))
        by_data = (self._through(start, NEVER_US, {}) for start in starts)
        circles = chain(by_time if REAL_TIME in self.level.links else (), by_data)
        return _joined(next(filter(None, circles)))

    def _through(self, start: int, most: int, came: dict[Place, tuple[Place, Edge]]) -> list[Edge]:
        """Return the shortest cycle through the transaction `start`, or [] if there is none.

        Only cycles of at most `most` edges count. The search is breadth-first, and records in
        `came` how it reached each transaction.
        """
        home, ops = (start, False), self.ops
        begins = ops[start].invoke if REAL_TIME in self.level.links else -NEVER_US
        front = deque([(home, 1)])

        def closed(place: Place, last: Edge) -> list[Edge]:
            circle = [last]
            while place != home:
                place, edge = came[place]
                circle.append(edge)
            return circle[::-1]

        while front:
            place, length = front.popleft()
            at, came_by_rw = place
            if end_of(ops[at]) < begins:
                return closed(place, (at, start, REAL_TIME, None))
            for edge in self.out.get(at, ()):
                self.steps -= 1
                then = (edge[1], self.level.snapshots and edge[2] == RW)
                if came_by_rw and edge[2] == RW:
                    continue
                if then == home:
                    return closed(place, edge)
                if then not in came and length < most:
                    came[then] = (place, edge)
                    front.append((then, length + 1))
        return []


def _joined(circle: Sequence[Edge]) -> list[Edge]:
    """Return a dependency cycle with consecutive session edges merged, to shorten the evidence.

    For example, if one client ran a, b and c, the edges a -> b and b -> c become a -> c.
    """
    turn = next(i for i, edge in enumerate(circle) if edge[2] != SESSION)
    joined: list[Edge] = []
    for edge in (*circle[turn:], *circle[:turn]):
        if edge[2] == SESSION == (joined[-1][2] if joined else ""):
            edge = (joined.pop()[0], edge[1], SESSION, None)
        joined.append(edge)
    return joined
