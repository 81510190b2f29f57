"""The single increments of counters, which the record of versions wants to know.

Decides: which of them are news here.
May not know: the protocol. None of its rules reads them: a counter's state is totals. So a trace of
the increments travels beside the state, and its bytes are not counted.
"""

from __future__ import annotations

# node, the place of its first, (stamp, value) of its increments
Trace = tuple[tuple[int, int, tuple[tuple[int, int], ...]], ...]


class Increments:
    """By key and node all increments that one replica has heard of, in order."""

    def __init__(self) -> None:
        self.known: dict[str, dict[int, list[tuple[int, int]]]] = {}

    def next(self, key: str, node: int, stamp: int, value: int) -> Trace:
        """The node's next one."""
        return ((node, len(self.known.get(key, {}).get(node, ())), ((stamp, value),)),)

    def news(self, key: str, trace: Trace) -> Trace:
        """The part of the trace that is not known here. Only that is passed on, so that in a buffer
        each node's increments follow one another."""
        known = self.known.get(key, {})
        beyond = []
        for node, first, items in trace:
            have = len(known.get(node, ()))
            beyond.append((node, max(first, have), items[max(0, have - first) :]))
        return tuple(part for part in beyond if part[2])

    def take(self, key: str, news: Trace) -> Trace:
        """Keep the news, but increments that lack their forerunners. Returns what was kept."""
        known = self.known.setdefault(key, {})
        fits = tuple(part for part in news if part[1] == len(known.setdefault(part[0], [])))
        for node, _, items in fits:
            known[node].extend(items)
        return fits

    def all(self, key: str) -> Trace:
        """Every one that is known."""
        return tuple((node, 0, tuple(line)) for node, line in self.known.get(key, {}).items())


def merge_traces(one: Trace, other: Trace) -> Trace:
    """Both traces as one, each increment once; what does not follow on is left out."""
    lines = {node: (first, items) for node, first, items in one}
    for node, first, items in other:
        start, known = lines.get(node, (first, ()))
        end = start + len(known)
        lines[node] = (start, known + items[end - first :]) if first <= end else (start, known)
    return tuple((node, *lines[node]) for node in sorted(lines))
