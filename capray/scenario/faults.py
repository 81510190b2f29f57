"""`Fault`, an entry of the fault schedule, and published distributions of partition durations.

This module defines and validates a fault's fields. `fault_kinds/` says what each kind of fault
does, `partition_shapes.py` parses partitions, and `fault_triggers.py` lists the events that can
start a fault.
"""

import re
from collections.abc import Mapping
from typing import Any, cast

import msgspec

from capray.errors import InputError, describe_failed_checks, invalid_value, show_us
from capray.replica import MINUTE, Stream
from capray.scenario.fault_kinds import KINDS, FaultKind, kind_named, load_user_fault_kind
from capray.scenario.fault_triggers import ROLE, trigger_problems
from capray.scenario.latency.distributions import (
    AnyDistribution,
    Constant,
    Lognormal,
    Mixture,
    MixtureComponent,
    inverse_cdf_table,
)
from capray.scenario.membership_changes import NOBODY
from capray.scenario.parse_settings import parse_settings_struct
from capray.scenario.partition_shapes import WHO_LEADS, ZONE, named_shape, resolve_nodes, zone_of
from capray.scenario.workload import FOLLOWER, LEADER, LEADER_ZONE

FLAPPING_US = 2_000_000  # The default period of the shape `flapping`.


class Fault(msgspec.Struct, frozen=True, forbid_unknown_fields=True, kw_only=True):
    """One entry of a scenario's fault schedule.

    Attributes:
        kind: A key of KINDS in `fault_kinds/`, an installed kind, or `module:Class`.
        at_us: The time at which the fault begins, or begins to wait for its trigger.
        for_us: The duration. With 0, the fault never ends, except that a membership change is over
            at once and a wiped node restarts one lookahead later.
        shape: The affected links, as a topology's name, groups (`0,1|2,3,4`) or links (`0-3, 1>2`).
            TOML also accepts `links = ["0-3", "1>2"]` and `groups = {eu = [0, 1], us = [2]}`.
        nodes: The affected nodes, as numbers, regions (`dc:virginia`), zones (`zone:b` or
            `zone:leader`), `leader` or `follower`.
        period_us: If set, the fault alternates between on and off, for this long each.
        factor: How many times longer a `slow` node takes.
        service_us: The minimum time that a `slow` node takes for each message.
        offset_us: The clock offset of a `skew` fault.
        on_role: A role as the trigger. `on_role = "leader"` means `on = "role:leader"`.
        on: A trigger event (fault_triggers.py). The fault begins one lookahead after the event.
        nth: Which occurrence of the event, counted from `at_us`, triggers the fault.
        on_node: The node at which the event must occur, or None for any node.
        by: The replacement node of a `replace` fault.
        settings: The settings of a custom fault.
        process: The process that a `crash-one-process` fault kills. The default is the first of
            the policy's `process_names`, which is the database server.
        shard: The shard whose leader or follower the fault targets, if roles belong to shards. The
            default is the shard with the lowest number.
    """

    kind: str = "partition"
    at_us: int = 0
    for_us: int = 0
    shape: str = "majority"
    nodes: tuple[int | str, ...] = ()
    period_us: int | None = None
    factor: int = 10
    service_us: int = 0
    offset_us: int = 0
    on_role: str = ""
    on: str = ""
    nth: int = 1
    on_node: int | None = None
    by: int = NOBODY
    loss: float = 0.0  # The fraction of messages that a `link` fault loses.
    # Added to every message, or only to the fraction `reordering` if that is set.
    delay_us: int = 0
    reordering: float = 0.0
    duplication: float = 0.0
    bandwidth: int = 0  # Bytes per second in each direction. 0 means unlimited.
    settings: dict[str, Any] = {}
    process: str = ""
    shard: int | None = None

    @property
    def what(self) -> FaultKind:
        """The `FaultKind` that implements this fault. Raises InputError for an unknown kind."""
        kind_class = KINDS.get(self.kind) or load_user_fault_kind(self.kind)
        return cast(
            FaultKind, parse_settings_struct(kind_class, f"fault {self.kind}", self.settings)
        )

    @property
    def event(self) -> str:
        """The event that triggers the fault, or "" if the fault begins at a fixed time."""
        return self.on or (ROLE + self.on_role if self.on_role else "")

    @property
    def cycle_us(self) -> int:
        """The length of each on and off phase of a periodic fault, or 0 if it is not periodic."""
        flapping = self.kind == "partition" and self.shape == "flapping"
        return self.period_us or (FLAPPING_US if flapping else 0)

    @property
    def seeks_leader(self) -> bool:
        """Whether the fault targets the current leader, so that the record notes a missing leader.

        For partitions this covers only named shapes. `placed_by_leader` also covers groups and
        links.
        """
        if self.nodes:
            return LEADER in self.nodes or LEADER_ZONE in self.nodes
        if self.kind == "partition":
            return (topology := named_shape(self.shape)) is not None and topology.by_leader
        return self.what.at_leader

    def numbered(self, count: int, regions: tuple[str, ...]) -> Fault:
        """Return a copy in which regions and roles in `nodes` are numbers. Raises InputError."""
        nodes = [node for name in self.nodes for node in _numbers(name, count, regions)]
        # This keeps digests stable.
        plain = self.shape == "flapping" and self.period_us == FLAPPING_US
        return msgspec.structs.replace(
            self, nodes=tuple(nodes), period_us=None if plain else self.period_us
        )

    @property
    def numbers(self) -> tuple[int, ...]:
        """The fault's `nodes` as integers, which is only valid after `numbered`."""
        return cast(tuple[int, ...], self.nodes)

    def targets(
        self,
        leader: int,
        roles: Mapping[int, str],
        count: int = 0,
        zones: int | tuple[str, ...] = 0,
    ) -> tuple[int, ...]:
        """Return the nodes that the fault strikes, given the leader and the nodes' current roles.

        `follower` is the first node in the role of a follower, or else the first other node. The
        leader's zone also depends on the number of nodes, `count`, and on `zones` as in `zone_of`.
        """
        if zones and LEADER_ZONE in self.nodes:
            return zone_of(leader, count, zones)
        followers = [node for node, role in roles.items() if role == "follower" and node != leader]
        by_role = {LEADER: leader, FOLLOWER: min(followers, default=1 if leader == 0 else 0)}
        return tuple(by_role.get(node, node) for node in self.numbers or (LEADER,))

    def problems(self, count: int, regions: tuple[str, ...] = (), machines: int = 0) -> list[str]:
        """Return an error message for each invalid field of the fault.

        `count` is the number of nodes. `machines` also counts the remote clients, which can be
        unplugged or paused.
        """
        kind = kind_named(self.kind)
        of_clients = self.shape == "unplug" or kind.can_hit_clients
        most = machines or count if of_clients else count
        nodes, period = list(self.nodes), self.period_us
        # A follower cannot be named beside a number, because both could be the same node.
        by_role = count > 1 and not kind.changes_members and {LEADER, FOLLOWER}.issuperset(nodes)
        by_zone = nodes == [LEADER_ZONE] and not kind.changes_members
        if LEADER_ZONE in nodes and not by_zone:
            accepts = "no other node beside the leader's zone, and no membership change"
            return [str(invalid_value("fault.nodes", ZONE + WHO_LEADS, accepts))]
        is_known = by_role or by_zone or {LEADER, *range(most)}.issuperset(nodes)
        apart = is_known and len(set(nodes)) == len(nodes)
        if FOLLOWER in nodes and not by_role:
            accepts = (
                "follower alone or with leader, in a cluster of two or more nodes, "
                "and not in a membership change"
            )
            return [str(invalid_value("fault.nodes", "follower", accepts))]
        checks = [
            ("at_us", self.at_us, self.at_us >= 0, "0 or more microseconds"),
            ("for_us", self.for_us, self.for_us >= 0, "0 or more microseconds"),
            ("nodes", nodes, apart, f"distinct nodes from 0 to {most - 1}"),
            ("period_us", period, period is None or period > 0, "more than 0 microseconds"),
        ]
        messages = describe_failed_checks(checks, "fault.") + trigger_problems(
            self, machines or count
        )
        try:
            return messages + self.what.problems(self, count, regions)
        except InputError as error:
            return [*messages, str(error)]


def _numbers(node: int | str, count: int, regions: tuple[str, ...]) -> tuple[int, ...]:
    if isinstance(node, int):
        return (node,)
    if node == "follower":
        return (FOLLOWER,)
    if node == ZONE + WHO_LEADS:
        return (LEADER_ZONE,)
    numbers = (LEADER,) if node == WHO_LEADS else resolve_nodes(node, count, regions, LEADER)
    if not numbers:
        prefix = ZONE if node.startswith(ZONE) else "dc:"
        named = "".join(f", {prefix}{name}" for name in dict.fromkeys(regions))
        raise invalid_value(
            "fault.nodes", node, f"nodes from 0 to {count - 1}, leader, follower{named}"
        )
    return numbers


def placed_by_leader(shape: str) -> bool:
    """Return whether a partition's description is defined in terms of the current leader.

    >>> placed_by_leader("dc:leader|rest"), placed_by_leader("leader>2"), placed_by_leader("0|rest")
    (True, True, False)
    """
    if topology := named_shape(shape):
        return topology.by_leader
    members = re.split("[|,=]" if "|" in shape else "[,>-]", shape)
    return WHO_LEADS in (member.strip().rpartition(":")[2] for member in members)


# ---- Durations from CENIC (Turner et al., SIGCOMM 2010) and public incident reports --------------
FIELD_DURATIONS: dict[str, AnyDistribution] = {
    "cenic-software": Lognormal(2.7 * MINUTE, 1.21),  # median 2.7 min, p95 19.9 min
    "incidents": Mixture(
        tuple(
            MixtureComponent(1, Constant(us))
            for us in (43_000_000, 90_000_000, 18 * MINUTE, 60 * MINUTE, 120 * MINUTE, 300 * MINUTE)
        )
    ),
}


def draw_duration(name: str, seed: int) -> int:
    """Sample a partition's duration in microseconds from one of the FIELD_DURATIONS.

    Raises InputError for an unknown name.
    """
    if name not in FIELD_DURATIONS:
        raise invalid_value("for", name, "a duration, or one of " + ", ".join(FIELD_DURATIONS))
    if name == "incidents":  # Each incident is equally likely.
        parts = FIELD_DURATIONS[name].parts  # type: ignore[union-attr]
        return int(parts[Stream(seed, "duration").below(len(parts))].of.value_us)  # type: ignore[union-attr]
    return inverse_cdf_table(FIELD_DURATIONS[name]).draw(Stream(seed, "duration").bits())


def describe(fault: Fault) -> str:
    """Describe a fault in a few words for a title, such as `majority for 20s`."""
    roles: dict[int | str, str] = {
        LEADER: WHO_LEADS,
        FOLLOWER: "follower",
        LEADER_ZONE: ZONE + WHO_LEADS,
    }
    whom = ",".join(roles.get(node, str(node)) for node in fault.nodes) or WHO_LEADS
    what = fault.shape if fault.kind == "partition" else f"{fault.kind} {whom}"
    return f"{what} for {show_us(fault.for_us)}" if fault.for_us else what
