"""DeCandia et al., "Dynamo: Amazon's highly available key-value store" (SOSP 2007): the messages of
the `dynamo` policy.

Decides: what travels. Sizes are nominal, in bytes: 20 an entry of a vector clock, 100 for a value
with its headers.
"""

from __future__ import annotations

from typing import Any

from capray.policies.common.vector_clock import Clock, Version
from capray.replica import ACK, READ, RESPONSE, WRITE, Message, messages_in


class Put(Message, frozen=True):
    """A client's write, forwarded to a node of the key's preference list. `context` is what the
    client read."""

    kind = WRITE
    size = 200
    id: int
    key: str
    value: Any
    context: Clock


class Done(Message, frozen=True):
    """The answer to the message of this number."""

    kind = ACK
    size = 40
    id: int


class PutDone(Done, frozen=True):
    """W nodes have the write; or the coordinator has given up."""

    ok: bool


class Store(Message, frozen=True):
    """A version to keep; `intended`: the node that it is a hint for, -1 for the receiver itself. id
    0: no answer is awaited (read repair)."""

    kind = WRITE
    id: int
    key: str
    version: Version
    intended: int

    @property
    def size(self) -> int:  # type: ignore[override]
        return 40 + _size_of(self.version)


class Stored(Done, frozen=True):
    """The version is on the disk."""


class Fetch(Message, frozen=True):
    """All versions of a key, please."""

    kind = READ
    size = 80
    id: int
    key: str


class Fetched(Message, frozen=True):
    """Here they are, hinted ones too."""

    kind = RESPONSE
    id: int
    versions: tuple[Version, ...]

    @property
    def size(self) -> int:  # type: ignore[override]
        return 60 + sum(map(_size_of, self.versions))


class Gossip(Message, frozen=True):
    """The membership as the sender knows it: by node the number of its newest change (a start of
    the process); `reply` is wanted or given."""

    changes: tuple[int, ...]
    reply: bool

    @property
    def size(self) -> int:  # type: ignore[override]
        return 60 + 12 * len(self.changes)


class Ping(Message, frozen=True):
    """ "A periodically retries B to check for the latter's recovery"."""

    size = 40


class Pong(Message, frozen=True):
    """Here I am."""

    size = 40


class Rows(Message, frozen=True):
    """Versions, each with its key."""

    kind = WRITE
    rows: tuple[tuple[str, Version], ...]

    @property
    def size(self) -> int:  # type: ignore[override]
        return 60 + sum(_size_of(version) for _, version in self.rows)


class HandOff(Rows, frozen=True):
    """Hinted replicas for the receiver, whose they are."""

    id: int


class HandedOff(Done, frozen=True):
    """They are on the disk."""


class SyncRoots(Message, frozen=True):
    """The roots of the Merkle trees of the key ranges that both host, as (range, root)."""

    roots: tuple[tuple[int, int], ...]

    @property
    def size(self) -> int:  # type: ignore[override]
        return 60 + 12 * len(self.roots)


class SyncTrees(Message, frozen=True):
    """The trees of the ranges whose roots differ."""

    trees: tuple[tuple[int, tuple[int, ...]], ...]

    @property
    def size(self) -> int:  # type: ignore[override]
        return 60 + sum(8 * len(tree) for _, tree in self.trees)


class SyncRows(Rows, frozen=True):
    """The rows of the leaves that differ; with `leaves` the receiver's own are wanted back."""

    leaves: tuple[tuple[int, tuple[int, ...]], ...]


def _size_of(version: Version) -> int:
    return 100 + 20 * len(version[0])


MESSAGES = messages_in(__name__)
