"""The base classes for a policy's messages and settings, and the request that a client sends.

All of these are msgspec structs, so they are typed, validated and can be encoded as MessagePack
when they travel between Ray actors. `replica.py` has the class that handles them.
"""

import sys
from collections.abc import Iterable, Mapping
from typing import Any, ClassVar, Final

import msgspec

from capray.errors import invalid_value
from capray.replica.argument_types import Integer

# The kinds of messages. A link can have a separate latency distribution for each kind, which the
# model of probabilistically bounded staleness (PBS) needs.
WRITE: Final = 0
ACK: Final = 1
READ: Final = 2
RESPONSE: Final = 3
CONTROL: Final = 4
KINDS = ("write", "ack", "read", "response", "control")


class Message(msgspec.Struct, frozen=True, array_like=True, tag=True, gc=False):
    """The base class of messages between replicas.

    Define one subclass for each message of the protocol, and list the subclasses in
    `Replica.MESSAGES`. Every field needs a type annotation that MessagePack can encode.

    Attributes:
        kind: `WRITE`, `ACK`, `READ`, `RESPONSE` or `CONTROL`, which selects the link's latency
            distribution.
        size: The nominal size on the wire in bytes. Make `size` a property if the size depends on
            the fields.
        client: Whether the message travels between a client library and a server. A network
            partition does not block a message between a client and a server if the scenario places
            the clients outside the partition. A client's message belongs to the client's own
            connection, so it is still delivered after the two nodes have closed the connection
            between them. A client's message of the kind `CONTROL` represents a TCP SYN, and is not
            treated as part of the client's connection.
        between_servers: Set both this flag and the flag `client` if a server sends the message as a
            client of another server, as a failover manager does. A network partition blocks a
            message that has the flag `between_servers`, regardless of where the clients are placed.

    Example:
        >>> class Put(Message, frozen=True):
        ...     kind = WRITE
        ...     key: str
        >>> Put("x")
        Put(key='x')
    """

    kind: ClassVar[int] = CONTROL
    size: ClassVar[Integer] = 100
    client: ClassVar[bool] = False
    between_servers: ClassVar[bool] = False


class QuietMessage(Message, frozen=True):
    """A message for many nodes, most of which send nothing because of it, now or after a timer.

    On Ray actors, such a receiver needs no turn for the message (`simulation/quiet_arrivals.py`).
    """

    def may_cause_reaction(self, receiver: int) -> bool:
        """Return whether `receiver` may send something. A wrong answer only costs time."""
        raise NotImplementedError


class Notice(msgspec.Struct, frozen=True, array_like=True, tag="notice of a connection", gc=False):
    """A notification to a node that one of its TCP connections has opened or closed.

    `name` is the connection's name, and `epoch` distinguishes successive connections of that name.

    `hung_up` lets a node ignore a late notice about a connection attempt that it has abandoned. It
    counts how often the node had closed this connection before the attempt, so the notice is
    outdated if that count has risen since. It is -1 unless the receiver made the attempt.
    """

    epoch: int
    name: str = ""
    hung_up: int = -1


def messages_in(module: str) -> tuple[type[Message], ...]:
    """Return the `Message` subclasses that a module has defined so far, in order of definition.

    A policy usually declares its messages with `MESSAGES = messages_in(__name__)`.

    Args:
        module: The name of a module that is already imported.

    Returns:
        The message classes, without those that the module only imports.
    """
    definitions = vars(sys.modules[module]).values()
    kinds = [
        value for value in definitions if isinstance(value, type) and issubclass(value, Message)
    ]
    return tuple(kind for kind in kinds if kind.__module__ == module)


class Request(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A client's request, as `Replica.on_request` receives it.

    Attributes:
        id: The number to pass to `Replica.reply`. The number is unique on the receiving node.
        f: The operation, which is `read`, `write`, or a further operation that the policy declares
            with the method `Replica.deletes`, `Replica.keeps_logs` or `Replica.answers`.
        key: The key to read or write.
        value: The value to write, or None for a read. The workload writes each value only once in a
            trial, and never writes None.
        session: The number of the client process that sent the request.
        timeout_us: How many more microseconds the client waits, counted from the call of the
            handler (like gRPC's grpc-timeout header), or 0 if unknown. Only use `timeout_us` if the
            real protocol passes the deadline to the server, as etcd's protocol does.
        level: The requested consistency level, or "" for the policy's own setting.
        to: The server that a remote client must use, or -1 if its library chooses.
        once: Whether this is a single manual request, such as a step of a scripted scenario (a
            story), and not part of a running application's load.

    Example:
        >>> Request(id=1, f="write", key="x", value=7, session=0).value
        7
    """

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
    """The base class of a policy's settings.

    Give each field of the subclass a default and a description that states its meaning, its unit
    and the source of the default. The description is either a line `name: text` in the docstring of
    the class or `Annotated[type, msgspec.Meta(description=...)]`. Use `Literal[...]` for choices. A
    setting that holds a duration is an integer number of microseconds, and its name ends in `_us`.
    Users leave out the suffix `_us` and write the duration with a unit, as in `--set
    read_timeout=5s`.

    Attributes:
        usual: The settings that `capray choose` varies, each with its common values as a user types
            them. If several values of a setting give the same result, `capray choose` reports the
            first of them. Settings that change together share one dictionary key, as in `"r w": ("1
            1", "2 2")`. List only one value for a setting if nearly all deployments use that value.
        former_defaults: The defaults that capray has changed. Each `defaults_revision` maps to the
            fields' values before that revision, with which older results are still read.
        former_defaults_without_zones: The same for the defaults that have changed only in clusters
            without zones.

    Example:
        >>> class MySettings(Settings, frozen=True):
        ...     '''read_timeout_us: How long a read waits for replicas. The default is 5 s.'''
        ...     read_timeout_us: int = 5_000_000
    """

    usual: ClassVar[Mapping[str, tuple[str, ...]]] = {}
    former_defaults: ClassVar[Mapping[int, Mapping[str, Any]]] = {}
    former_defaults_without_zones: ClassVar[Mapping[int, Mapping[str, Any]]] = {}

    def problems(self, nodes: int) -> list[str]:
        """Check these settings for a cluster of a given size.

        Args:
            nodes: The number of nodes in the cluster.

        Returns:
            One error message for each invalid setting, which names the field, the value and what is
            accepted. The list is empty if the settings are valid.
        """
        return []

    def input_notes(self) -> Iterable[str]:
        """Return a sentence for each accepted setting that is adjusted or has no effect."""
        return ()

    def cluster_notes(self, nodes: int) -> Iterable[str]:
        """Return a sentence for each accepted setting that is suspicious with `nodes` nodes."""
        return ()

    def defaults_for_size(self, nodes: int) -> Mapping[str, Any]:
        """Return the defaults that depend on the size of the cluster.

        Args:
            nodes: The number of nodes in the cluster.

        Returns:
            Values by field name. Each value applies unless the scenario gives that setting.
        """
        return {}

    def defaults_in_zones(self, zones: tuple[int, ...]) -> Mapping[str, Any]:
        """Return the defaults that differ in a cluster with availability zones.

        Args:
            zones: The number of each node's zone.

        Returns:
            Values by field name. Each value applies unless the scenario gives that setting.
        """
        return {}

    def defaults_in_regions(self, regions: int) -> Mapping[str, Any]:
        """Return the defaults that differ if the link has several regions that are not zones.

        Args:
            regions: The number of regions that have a node.

        Returns:
            Values by field name. Each value applies unless the scenario gives that setting.
        """
        return {}

    def left_to_chance(self, seed: int, nodes: int) -> Mapping[str, Any]:
        """Select the settings that a real deployment leaves to chance, such as a random placement.

        The intervals over seeds then cover these choices. A story and a `Cluster` keep the fields'
        own defaults instead, because their steps name single nodes and keys.

        Args:
            seed: The trial's seed.
            nodes: The number of nodes in the cluster.

        Returns:
            Values by field name, with the same names for every seed. Each value applies unless the
            scenario gives that setting.

        Example:
            >>> class ShardSettings(Settings, frozen=True):
            ...     first_owner: int = 0
            ...     def left_to_chance(self, seed, nodes):
            ...         return {"first_owner": Stream(seed, "first owner").below(nodes)}
        """
        return {}

    def in_regions(self, regions: int) -> Settings:
        """Adapt these settings to the network's regions, for a policy that places data by region.

        Args:
            regions: The number of regions, or 0 if the link has none. Node `i` is in region `i %
                regions`.

        Returns:
            The settings to run with. By default the settings are unchanged.
        """
        return self

    def in_zones(self, zones: int) -> Settings:
        """Adapt these settings to the scenario's availability zones, if it has any.

        Args:
            zones: The number of zones. Node `i` is in zone `i % zones`.

        Returns:
            The settings to run with. By default the settings are unchanged.

        Raises:
            InputError: A setting contradicts the zones.
        """
        return self

    def in_unequal_zones(self, sizes: tuple[int, ...]) -> Settings:
        """Adapt these settings to availability zones of different sizes.

        Args:
            sizes: The number of nodes in each zone. The nodes are assigned round-robin to the zones
                that still have room.

        Returns:
            The settings to run with. By default the settings are unchanged.

        Raises:
            InputError: A setting contradicts the zones, or the policy adapts only to equal zones.
        """
        if self.in_zones(len(sizes)) != self:
            accepts = "a number of zones, because the policy's settings lack in_unequal_zones"
            raise invalid_value("zones", list(sizes), accepts)
        return self
