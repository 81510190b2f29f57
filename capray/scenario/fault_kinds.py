"""The kinds of faults, each of which is a class that says what happens when the fault begins.

A kind calls actions such as `cut` and `crash` on a `World`. `simulation/net/active_fault.py`
carries out the actions, and undoes them when the fault ends. Membership changes are not undone.

To add a built-in kind, write a class here and list it in KINDS. A user's own kind is a subclass of
`FaultKind` in any module, selected with `kind = "module:Class"`. The fault's `settings` set its
fields.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, ClassVar, Protocol

import msgspec

from capray.errors import invalid_value
from capray.scenario.membership_changes import CHANGES, change_problems
from capray.scenario.partition_shapes import SHAPES, shape_problems

if TYPE_CHECKING:
    from capray.replica.random_streams import Stream
    from capray.scenario.faults import Fault

Regions = tuple[str, ...]


class World(Protocol):
    """The state and the actions that a fault can use. `ActiveFault` implements and documents
    them.
    """

    fault: Fault
    nodes: int
    leader: int
    now: int
    struck: tuple[int, ...]
    stream: Stream

    def cut(self, where: str) -> None: ...
    def crash(self, *nodes: int, host: bool = False) -> None: ...
    def pause(self, *nodes: int) -> None: ...
    def slow(self, *nodes: int, factor: int = 1, service_us: int = 0) -> None: ...
    def skew(self, *nodes: int, offset_us: int) -> None: ...
    def fill_disk(self, *nodes: int) -> None: ...
    def change_members(self) -> None: ...
    def worsen(
        self,
        where: str,
        *,
        loss: float = 0.0,
        delay_us: int = 0,
        reordering: float = 0.0,
        duplication: float = 0.0,
        bandwidth: int = 0,
    ) -> None: ...


class FaultKind(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The base class of fault kinds. A subclass's fields are its settings and need defaults.

    For a built-in kind, the first paragraph of the docstring is its description in docs/faults.md.
    """

    takes: ClassVar[tuple[str, ...]] = ("nodes",)  # The fields of `Fault` that this kind uses.
    at_leader: ClassVar[bool] = False  # Whether a fault without `nodes` targets the leader.

    def problems(self, fault: Fault, count: int, regions: Regions) -> list[str]:
        """Return an error message for each invalid field of `fault` in a cluster of `count`
        nodes.
        """
        return []

    def begin(self, world: World) -> None:
        """Apply the fault through `world`. A periodic fault calls this each time it switches on."""
        raise NotImplementedError

    def end(self, world: World) -> None:
        """Do any final work when the fault ends, before its actions are undone."""


class Partition(FaultKind, frozen=True):
    """A network partition blocks the links between groups of nodes (`shape = "halves"`) or
    individual links (`links = ["0-3"]`)."""

    takes = ("shape",)

    def problems(self, fault: Fault, count: int, regions: Regions) -> list[str]:
        if fault.shape == "unplug" and fault.nodes:  # This is valid even with a single server.
            return []
        return shape_problems(fault.shape, count, regions)

    def begin(self, world: World) -> None:
        world.cut(world.fault.shape)


class CrashProcess(FaultKind, frozen=True):
    """The process crashes and restarts after the duration `for`. All data that the process wrote
    survives, and its peers notice the crash at once."""

    at_leader = True

    def begin(self, world: World) -> None:
        world.crash(*world.struck)


class CrashHost(FaultKind, frozen=True):
    """The host loses power. Data that was not synced to disk is lost, and the peers get no
    notification."""

    at_leader = True

    def begin(self, world: World) -> None:
        world.crash(*world.struck, host=True)


class Pause(FaultKind, frozen=True):
    """The process is paused, as with SIGSTOP or a long garbage collection. To pause the first
    leader as soon as it is elected, use `at = "0s", on = "role:leader"`."""

    at_leader = True

    def begin(self, world: World) -> None:
        world.pause(*world.struck)


class _OfNodes(FaultKind, frozen=True):
    """The base class of fault kinds that require the field `nodes`."""

    def problems(self, fault: Fault, count: int, regions: Regions) -> list[str]:
        if fault.nodes:
            return []
        return [
            str(invalid_value("fault.nodes", [], f"the nodes that a {fault.kind} fault affects"))
        ]


class Slow(_OfNodes, frozen=True):
    """Processing and disk syncs take `factor` times as long, and each message takes at least
    `service` to process. Example: `nodes = [4], factor = 50, service = "2ms"`."""

    takes = ("nodes", "factor", "service_us")

    def problems(self, fault: Fault, count: int, regions: Regions) -> list[str]:
        accepts = "a factor of 1 or more, and service_us of 0 or more"
        odd = fault.factor < 1 or fault.service_us < 0
        messages = [str(invalid_value("fault.factor", fault.factor, accepts))] if odd else []
        return super().problems(fault, count, regions) + messages

    def begin(self, world: World) -> None:
        fault = world.fault
        world.slow(*world.struck, factor=fault.factor, service_us=fault.service_us)


class Skew(_OfNodes, frozen=True):
    """The clock jumps by `offset` (clock skew) and jumps back when the fault ends. Example: `nodes
    = [2], offset = "-5s"`."""

    takes = ("nodes", "offset_us")

    def begin(self, world: World) -> None:
        world.skew(*world.struck, offset_us=world.fault.offset_us)


class DiskFull(_OfNodes, frozen=True):
    """The disk is full, so the process exits at its next write. The process restarts when the fault
    ends. MySQL instead keeps serving reads, and retries the write once a minute. Example: `nodes =
    "leader"`.

    etcd, ZooKeeper and PostgreSQL exit if they cannot write their log, and capray applies that
    behaviour to every policy that does not set `survives_full_disk`. MySQL sets it.
    """

    def begin(self, world: World) -> None:
        world.fill_disk(*world.struck)


class WorseLinks(FaultKind, frozen=True):
    """Links lose, delay, duplicate or reorder messages, or have limited bandwidth. Example: `links
    = ["0>1"], delay = "50ms"`."""

    takes = ("shape", "nodes", "loss", "delay_us", "reordering", "duplication", "bandwidth")

    def problems(self, fault: Fault, count: int, regions: Regions) -> list[str]:
        messages = [
            str(
                invalid_value(f"fault.{name}", getattr(fault, name), "a fraction from 0 to below 1")
            )
            for name in ("loss", "reordering", "duplication")
            if not 0 <= getattr(fault, name) < 1
        ]
        if fault.delay_us < 0 or fault.bandwidth < 0:
            least = min(fault.delay_us, fault.bandwidth)
            messages.append(
                str(invalid_value("fault.delay", least, "0 or more, as does bandwidth"))
            )
        if fault.reordering and not fault.delay_us:
            accepts = "a value only together with delay, which says how late reordered messages are"
            messages.append(str(invalid_value("fault.reordering", fault.reordering, accepts)))
        if not (fault.loss or fault.delay_us or fault.duplication or fault.bandwidth):
            accepts = "one or more of loss, delay, duplication, bandwidth"
            messages.append(str(invalid_value("fault", "link", accepts)))
        if fault.shape == "majority":  # The default shape means all links, or those of `nodes`.
            return messages
        if fault.shape in SHAPES:
            accepts = "links such as 0-3 and 1>2, or groups such as 0|1,2"
            return [str(invalid_value("fault.shape", fault.shape, accepts))]
        return messages + shape_problems(fault.shape, count, regions)

    def begin(self, world: World) -> None:
        fault = world.fault
        world.worsen(
            "" if fault.shape == "majority" else fault.shape,
            loss=fault.loss,
            delay_us=fault.delay_us,
            reordering=fault.reordering,
            duplication=fault.duplication,
            bandwidth=fault.bandwidth,
        )


class MembershipChange(FaultKind, frozen=True):
    """A node is added, removed, replaced or wiped, or is forced to continue as a new cluster (see
    membership_changes.py).
    """

    takes = ("nodes", "by")
    at_leader = True

    def problems(self, fault: Fault, count: int, regions: Regions) -> list[str]:
        return change_problems(fault, count)

    def begin(self, world: World) -> None:
        world.change_members()


KINDS: dict[str, type[FaultKind]] = {
    "partition": Partition,
    "crash-process": CrashProcess,
    "crash-host": CrashHost,
    "pause": Pause,
    "slow": Slow,
    "skew": Skew,
    "link": WorseLinks,
    "disk-full": DiskFull,
    **dict.fromkeys(CHANGES, MembershipChange),
}
