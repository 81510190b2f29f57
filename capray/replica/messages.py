"""The messages, requests and settings that replicas get. The replica itself is
in replica.py.

Decides: their form (msgspec structs: typed, validated, encodable).
May not know: protocols, the network.
"""

from __future__ import annotations

import sys
from collections.abc import Iterable, Mapping
from typing import Any, ClassVar, Final

import msgspec

# Message classes: a link may have a latency for each (PBS needs that).
WRITE: Final = 0
ACK: Final = 1
READ: Final = 2
RESPONSE: Final = 3
CONTROL: Final = 4
KINDS = ("write", "ack", "read", "response", "control")


class Message(msgspec.Struct, frozen=True, array_like=True, tag=True, gc=False):
    """A message between replicas. Subclass it once for each message of the protocol, all fields
    typed and msgpack-able.

    `kind` is its class for the network; `size` its nominal bytes on the wire (a property where it
    depends on the fields); `client` marks traffic between a client's side and a server. A cut between
    servers spares it where clients stand outside of it. It stands for a pool's connections, not the
    servers' own: what a cut holds back of it is not lost when the two nodes close theirs. As CONTROL
    it stands for a SYN, and is.

    Set `between_servers` as well if a server sends the message as a client of another server, as a
    failover manager does. A network partition then stops the message wherever the clients stand.
    """

    kind: ClassVar[int] = CONTROL
    size: ClassVar[int] = 100
    client: ClassVar[bool] = False
    between_servers: ClassVar[bool] = False


class Notice(msgspec.Struct, frozen=True, array_like=True, tag="notice of a connection", gc=False):
    """News of a connection: `name` and `epoch` say which. `hung_up`: how many connections of this
    name the dialling node had closed before; -1 for the node that was dialled."""

    epoch: int
    name: str = ""
    hung_up: int = -1


def messages_in(module: str) -> tuple[type[Message], ...]:
    """The messages that a module has defined so far, in their order (`messages_in(__name__)`)."""
    known = vars(sys.modules[module]).values()
    kinds = [one for one in known if isinstance(one, type) and issubclass(one, Message)]
    return tuple(kind for kind in kinds if kind.__module__ == module)


class Request(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A client's request to the node that it talks to.

    `id` is unique on that node; `session` is the client's process. f: `read` (value null), `write`,
    or what the policy says that it takes (`Replica.deletes`, `keeps_logs`, `answers`). Keys are
    strings; the values of writes are distinct within a trial, and never null.
    timeout_us: how much longer its client waits, from when the node is handed it (as gRPC's
    grpc-timeout header is relative); 0: it does not say. Most stores are never told, and go on; one
    whose protocol tells its server (etcd) may stop by it.
    level: the consistency asked for; "": the store's own setting.
    to: the server that a client beside no node has named; -1: its library chooses.
    once: one person asks, once (a story's step, a request by hand), and no application at work."""

    id: int
    f: str
    key: str
    value: Any
    session: int
    timeout_us: int = 0
    level: str = ""
    to: int = -1
    once: bool = False


class Settings(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A policy's settings. Subclass it: each field with a default and `Annotated[type,
    msgspec.Meta(description="meaning; unit; source of the default")]`, or with a line `name: meaning;
    unit; source of the default` in the class's docstring. Times are integer microseconds, and their
    names end in `_us`; a user may write them with units and without the suffix (`--set
    read_timeout=5s`). Choices are `Literal[...]`.

    `usual`: the settings that `capray choose` moves, each with the values that people give it, as
    they are typed. Of those that do the same the first is named. Several that go together stand
    in one line: `"r w": ("1 1", "2 2")`. One value alone is what nearly everybody has."""

    usual: ClassVar[Mapping[str, tuple[str, ...]]] = {}

    def problems(self, nodes: int) -> list[str]:
        """Plain-English complaints about these settings for a cluster of `nodes`, each naming
        field, value and what is accepted."""
        return []

    def input_notes(self) -> Iterable[str]:
        """Return a sentence for each accepted setting that is adjusted or has no effect."""
        return ()

    def in_regions(self, regions: int) -> Settings:
        """These settings where the nodes stand in so many regions (0: a link without any), node i in
        region i mod their number; for a policy that places data by them."""
        return self
