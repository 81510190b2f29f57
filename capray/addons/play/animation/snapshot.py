"""Query the state of an animation at one point in time.

The static pages use `Instant` to look up the network partitions, the value on each node, the
leaders and the lock holders for each picture.
"""

from bisect import bisect_right

from capray.addons.play.animation.recorder import Animation, NodeSnapshot
from capray.addons.play.animation.remote_clients import PAUSED
from capray.addons.play.animation.write_outcomes import is_complete_partition
from capray.record.record import FaultWindow

LEADS = ("leader", "primary")
KEEPS_NOTHING = "client"  # The role of a node that holds no replica.


class Instant:
    """The state of `animation` at time `at`, in microseconds."""

    def __init__(self, animation: Animation, at: int) -> None:
        self.animation, self.at = animation, at

    def look(self, node: int) -> NodeSnapshot:
        """Return the snapshot of `node` that is current at this time."""
        looks = self.animation.looks[node]
        return looks[max(0, bisect_right(looks, self.at, key=lambda look: look.at) - 1)]

    @property
    def cuts(self) -> list[FaultWindow]:
        """The network partitions that are active at this time, with the newest last."""
        faults = self.animation.faults
        return [
            fault for fault in faults if fault.groups and self._is_during(fault.at, fault.until)
        ]

    @property
    def groups(self) -> list[tuple[int, ...]]:
        """The sides of the newest complete network partition, or one group of all nodes."""
        whole = [cut.groups for cut in self.cuts if is_complete_partition(cut)]
        return [tuple(group) for group in whole[-1]] if whole else [tuple(range(self.count))]

    @property
    def links(self) -> list[tuple[int, int]]:
        """The pairs of nodes whose link is blocked by a partial or one-way network partition."""
        blocked = (
            link for cut in self.cuts if not is_complete_partition(cut) for link in cut.blocked
        )
        return sorted({(min(link), max(link)) for link in blocked if max(link) < self.count})

    @property
    def count(self) -> int:
        """The number of nodes."""
        return len(self.animation.names)

    def held(self, key: str) -> dict[int, list[str]]:
        """Map each running replica of `key` to its values as sorted strings. A replica may hold no
        value, one value or several siblings.
        """
        keepers = (self.animation.judged.keepers or {}).get(key) or range(self.count)
        out = {}
        for node in keepers:
            look = self.look(node)
            if look.up:
                value = look.holds.get(key)
                if isinstance(value, list):
                    values = value
                elif value is None:
                    values = []
                else:
                    values = [value]
                out[node] = sorted(map(str, values))
        return out

    @property
    def leaders(self) -> list[str]:
        """The names of the running nodes that consider themselves the leader or primary."""
        looks = map(self.look, range(self.count))
        return [
            name
            for name, look in zip(self.animation.names, looks)
            if look.up and look.role in LEADS
        ]

    def is_still(self, name: str) -> bool:
        """Return whether the remote client called `name` is paused at this time."""
        return any(
            what == PAUSED and self._is_during(since, until)
            for person in self.animation.people
            if person.name == name
            for since, until, what in person.outages
        )

    @property
    def owners(self) -> list[str]:
        """The names of the clients that believe they hold a lock, including paused clients."""
        return [
            person.name
            for person in self.animation.people
            if any(self._is_during(since, until) for since, until, _ in person.holds)
        ]

    def _is_during(self, since: int, until: int | None) -> bool:
        return since <= self.at and (until is None or self.at < until)


def has_locks(animation: Animation) -> bool:
    """Return whether any named client holds a lock at some time in the animation."""
    return any(person.holds for person in animation.people)
