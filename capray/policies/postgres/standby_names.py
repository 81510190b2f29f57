"""Parse synchronous_standby_names, and work out which standbys a commit waits for.

A standby's name is its node index. Sources: syncrep.c and syncrep_gram.y of PostgreSQL 15.
"""

import re
from collections.abc import Iterable, Mapping
from typing import NamedTuple

ACCEPTED = "FIRST 1 (1, 2), ANY 1 (1, 2), a list such as 1, 2, or *, with node numbers as the names"
_WHOLE = re.compile(r"\s*(?:(?:(FIRST|ANY)\s+)?(\d+)\s*\(([^()]*)\)|([^()]*))\s*", re.IGNORECASE)


class Names(NamedTuple):
    """A parsed value of synchronous_standby_names.

    `number` of the standbys in `nodes` must acknowledge a commit, and empty `nodes` means all
    standbys (`*`). With `quorum` (ANY), any of them count. Otherwise (FIRST), only the first
    connected standbys in the list count.
    """

    quorum: bool
    number: int
    nodes: tuple[int, ...]

    def priority(self, node: int) -> int:
        """Return a standby's position in the list, from 1, or 0 if the standby is not listed.

        With `*`, every standby has position 1. This follows SyncRepGetStandbyPriority.
        """
        if not self.nodes:
            return 1
        return self.nodes.index(node) + 1 if node in self.nodes else 0

    def synchronous(self, connected: Iterable[int]) -> list[int]:
        """Return the standbys among `connected` that count now (SyncRepGetCandidateStandbys).

        `connected` holds the standbys that have reported a position since they connected.
        """
        listed = [node for node in connected if self.priority(node)]
        if self.quorum:
            return listed
        return sorted(listed, key=self.priority)[: self.number]

    def confirmed(self, connected: Mapping[int, int]) -> int:
        """Return the last LSN that enough standbys have, or 0 if too few are connected.

        That is the lowest position for FIRST, and the `number`th highest for ANY
        (SyncRepGetSyncRecPtr).
        """
        positions = sorted((connected[node] for node in self.synchronous(connected)), reverse=True)
        return positions[self.number - 1] if len(positions) >= self.number else 0


def parse(text: str) -> Names | None:
    """Parse a value in the syntax of postgresql.conf. Return None if the value is empty.

    Raises ValueError if the syntax is invalid.
    """
    if not text.strip():
        return None
    match = _WHOLE.fullmatch(text)
    if match is None:
        raise ValueError(text)
    method, number, listed, plain = match.groups()
    words = [word.strip().strip('"') for word in (listed if plain is None else plain).split(",")]
    if int(number or 1) < 1 or not all(word == "*" or word.isdecimal() for word in words):
        raise ValueError(text)
    nodes = () if "*" in words else tuple(dict.fromkeys(int(word) for word in words))
    return Names((method or "").upper() == "ANY", int(number or 1), nodes)
