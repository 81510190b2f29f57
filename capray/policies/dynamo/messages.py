"""The messages of the `dynamo` policy (DeCandia et al., SOSP 2007).

Message sizes are nominal. A value with its headers counts as 100 bytes, and each entry of a vector
clock counts as 20 bytes.
"""

from typing import Any

from capray.policies.common.vector_clock import Clock, Version
from capray.replica import ACK, READ, RESPONSE, WRITE, Message, messages_in


class Put(Message, frozen=True):
    """A client's write, forwarded to a node in the key's preference list.

    `context` is the vector clock of the versions that the client read.
    """

    kind = WRITE
    size = 200
    id: int
    key: str
    value: Any
    context: Clock


class Done(Message, frozen=True):
    """The base class of acknowledgements. `id` identifies the acknowledged message."""

    kind = ACK
    size = 40
    id: int


class PutDone(Done, frozen=True):
    """The coordinator's response to a forwarded write. `ok` says whether W nodes stored the
    write.
    """

    ok: bool


class Store(Message, frozen=True):
    """A coordinator's request that a replica store a version.

    `intended` is the node for which the version is a hint, or -1 if the receiver is itself a
    replica of the key. Read repair sends an `id` of 0, which asks for no acknowledgement.
    """

    kind = WRITE
    id: int
    key: str
    version: Version
    intended: int

    @property
    def size(self) -> int:  # type: ignore[override]
        return 40 + _size_of(self.version)


class Stored(Done, frozen=True):
    """A replica's acknowledgement that a version is on its disk."""


class Fetch(Message, frozen=True):
    """A coordinator's request for all versions of a key."""

    kind = READ
    size = 80
    id: int
    key: str


class Fetched(Message, frozen=True):
    """A replica's response with all its versions of a key, including hinted versions."""

    kind = RESPONSE
    id: int
    versions: tuple[Version, ...]

    @property
    def size(self) -> int:  # type: ignore[override]
        return 60 + sum(map(_size_of, self.versions))


class Gossip(Message, frozen=True):
    """The sender's membership history, which is the number of starts of each node.

    `reply` says whether the sender wants the receiver's history in return.
    """

    changes: tuple[int, ...]
    reply: bool

    @property
    def size(self) -> int:  # type: ignore[override]
        return 60 + 12 * len(self.changes)


class Ping(Message, frozen=True):
    """A periodic check of whether a suspected node has recovered."""

    size = 40


class Pong(Message, frozen=True):
    """The response to a `Ping`."""

    size = 40


class Rows(Message, frozen=True):
    """The base class of messages that carry (key, version) pairs."""

    kind = WRITE
    rows: tuple[tuple[str, Version], ...]

    @property
    def size(self) -> int:  # type: ignore[override]
        return 60 + sum(_size_of(version) for _, version in self.rows)


class HandOff(Rows, frozen=True):
    """A batch of hinted writes, sent to the replica that they were intended for."""

    id: int


class HandedOff(Done, frozen=True):
    """A replica's acknowledgement that a batch of hinted writes is on its disk."""


class SyncRoots(Message, frozen=True):
    """The Merkle root of each key range that sender and receiver share, as (range, root)."""

    roots: tuple[tuple[int, int], ...]

    @property
    def size(self) -> int:  # type: ignore[override]
        return 60 + 12 * len(self.roots)


class SyncTrees(Message, frozen=True):
    """The complete Merkle trees of the key ranges whose roots differ."""

    trees: tuple[tuple[int, tuple[int, ...]], ...]

    @property
    def size(self) -> int:  # type: ignore[override]
        return 60 + sum(8 * len(tree) for _, tree in self.trees)


class SyncRows(Rows, frozen=True):
    """The rows of the Merkle leaves that differ. `leaves` asks for the receiver's rows in
    return.
    """

    leaves: tuple[tuple[int, tuple[int, ...]], ...]


def _size_of(version: Version) -> int:
    return 100 + 20 * len(version[0])


MESSAGES = messages_in(__name__)
