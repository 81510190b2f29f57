"""A film at one instant: who reaches whom, what each machine holds, who leads, who has a lock.

May not know: what is said or drawn of it.
"""

from __future__ import annotations

from bisect import bisect_right

from capray.play.films.film import Film, NodeSnapshot
from capray.play.films.remote_clients import STANDS_STILL
from capray.play.films.write_outcomes import is_complete_partition
from capray.record.record import FaultWindow

LEADS = ("leader", "primary")
KEEPS_NOTHING = "client"  # the role of a machine without a copy


class Instant:
    """`film` at the microsecond `at`."""

    def __init__(self, film: Film, at: int) -> None:
        self.film, self.at = film, at

    def look(self, node: int) -> NodeSnapshot:
        """The newest look of a machine."""
        looks = self.film.looks[node]
        return looks[max(0, bisect_right(looks, self.at, key=lambda look: look.at) - 1)]

    @property
    def cuts(self) -> list[FaultWindow]:
        """The cuts that are there, the newest last."""
        faults = self.film.faults
        return [one for one in faults if one.groups and self._is_during(one.at, one.until)]

    @property
    def groups(self) -> list[tuple[int, ...]]:
        """The machines as the newest cut parts them; all in one where none does."""
        whole = [cut.groups for cut in self.cuts if is_complete_partition(cut)]
        return [tuple(group) for group in whole[-1]] if whole else [tuple(range(self.count))]

    @property
    def links(self) -> list[tuple[int, int]]:
        """The links between machines that are cut, where the sides still touch."""
        blocked = (
            link for cut in self.cuts if not is_complete_partition(cut) for link in cut.blocked
        )
        return sorted({(min(link), max(link)) for link in blocked if max(link) < self.count})

    @property
    def count(self) -> int:
        """The number of machines."""
        return len(self.film.names)

    def held(self, key: str) -> dict[int, list[str]]:
        """By machine that is up and keeps a copy of the key, what it holds: nothing, a value, or
        several side by side."""
        keepers = (self.film.judged.keepers or {}).get(key) or range(self.count)
        out = {}
        for node in keepers:
            look = self.look(node)
            if look.up:
                value = look.holds.get(key)
                values = value if isinstance(value, list) else [] if value is None else [value]
                out[node] = sorted(map(str, values))
        return out

    @property
    def leaders(self) -> list[str]:
        """The machines that take themselves for the leader."""
        looks = map(self.look, range(self.count))
        return [
            name for name, look in zip(self.film.names, looks) if look.up and look.role in LEADS
        ]

    def is_still(self, name: str) -> bool:
        """Whether somebody's program stands still."""
        return any(
            what == STANDS_STILL and self._is_during(since, until)
            for person in self.film.people
            if person.name == name
            for since, until, what in person.ails
        )

    @property
    def owners(self) -> list[str]:
        """Who takes a lock for their own, as a program that stands still does too."""
        return [
            person.name
            for person in self.film.people
            if any(self._is_during(since, until) for since, until, _ in person.holds)
        ]

    def _is_during(self, since: int, until: int | None) -> bool:
        return since <= self.at and (until is None or self.at < until)


def has_locks(film: Film) -> bool:
    """Whether the story is about locks."""
    return any(person.holds for person in film.people)
