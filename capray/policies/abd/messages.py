"""The messages of the ABD quorum register (Attiya, Bar-Noy and Dolev 1995).

An operation has a query round (`Ask`, `Newest`) and a store round (`Store`, `Stored`), as in the
version for many writers by Lynch and Shvartsman (1997).
"""

from typing import Any

from capray.replica import ACK, READ, RESPONSE, WRITE, Message

# A tag orders the writes of a key by (sequence number, writer). The type is not tuple[int, int],
# because mypyc would unpack and repack such a tuple at every use.
Tag = tuple[int, ...]


class Ask(Message, frozen=True):
    """The query round's request for a replica's newest tag and value of a key."""

    kind = READ
    operation: int
    key: str


class Newest(Message, frozen=True):
    """A replica's response to `Ask`, with its newest tag and value."""

    kind = RESPONSE
    operation: int
    tag: Tag
    value: Any


class Store(Message, frozen=True):
    """The store round's request that a replica keep the value if the tag is newer than its own."""

    kind = WRITE
    operation: int
    key: str
    tag: Tag
    value: Any


class Stored(Message, frozen=True):
    """A replica's acknowledgement that it holds the stored value or a newer value."""

    kind = ACK
    operation: int
