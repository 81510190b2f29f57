"""Track the single increments of a counter, so that the trial's record can list them.

A CRDT counter stores only one total per node, but the metrics need to know when each increment
reached each replica. A trace of the increments therefore travels beside the state. The protocol
never reads the trace, and the trace does not count toward a message's size.
"""

# For each node: (node, index of the first increment, the increments as (timestamp, value)).
Trace = tuple[tuple[int, int, tuple[tuple[int, int], ...]], ...]


class Increments:
    """All increments that one replica has received, by key and by originating node, in order."""

    def __init__(self) -> None:
        self.known: dict[str, dict[int, list[tuple[int, int]]]] = {}

    def next(self, key: str, node: int, stamp: int, value: int) -> Trace:
        """Return a trace that contains only the next increment of `node`."""
        return ((node, len(self.known.get(key, {}).get(node, ())), ((stamp, value),)),)

    def news(self, key: str, trace: Trace) -> Trace:
        """Return the part of `trace` that this replica does not know yet.

        Only that part is forwarded, so each node's increments stay consecutive in a delta buffer.
        """
        known = self.known.get(key, {})
        unknown = []
        for node, first, items in trace:
            known_count = len(known.get(node, ()))
            unknown.append((node, max(first, known_count), items[max(0, known_count - first) :]))
        return tuple(part for part in unknown if part[2])

    def take(self, key: str, news: Trace) -> Trace:
        """Store the increments that directly follow the known increments, and return the stored
        ones.
        """
        known = self.known.setdefault(key, {})
        fits = tuple(part for part in news if part[1] == len(known.setdefault(part[0], [])))
        for node, _, items in fits:
            known[node].extend(items)
        return fits

    def all(self, key: str) -> Trace:
        """Return a trace of all known increments of `key`."""
        return tuple((node, 0, tuple(line)) for node, line in self.known.get(key, {}).items())


def merge_traces(one: Trace, other: Trace) -> Trace:
    """Merge two traces without duplicates, leaving out increments that would follow a gap."""
    lines = {node: (first, items) for node, first, items in one}
    for node, first, items in other:
        start, known = lines.get(node, (first, ()))
        end = start + len(known)
        lines[node] = (start, known + items[end - first :]) if first <= end else (start, known)
    return tuple((node, *lines[node]) for node in sorted(lines))
