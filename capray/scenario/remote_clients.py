"""Clients on machines of their own, which know several servers.

Decides: who they are, where they stand, which servers they know, which library they use; and what a
cut between servers does to them.
May not know: how a library chooses (capray.clients), messages, when a fault begins.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Any, NamedTuple

import msgspec

from capray.clients import LIBRARIES, default_library, load_library
from capray.clients.base import Library
from capray.errors import describe_failed_checks
from capray.replica.messages import Settings
from capray.scenario.parse_settings import fields_of, settings_of
from capray.scenario.partition_shapes import Pairs, ResolvedPartition

MOST = 1000
RATES = "up to 100000 operations per second, or 0 for no load"
SHARES = "a fraction from 0 to 1"
OUTSIDE = -1
SIDES = {"minority": -2, "majority": -3}
# Names that mean one thing in a policy and another thing in a built-in client library. For example,
# a policy's `tcp_user_timeout` applies to the server's socket, and Patroni's `ttl` is the lease of
# the leader key and not of a client's lock.
NOT_INHERITED = frozenset({"tcp_user_timeout_us", "ttl_us", "retry_us", "version"})


class ClientGroup(msgspec.Struct, frozen=True, forbid_unknown_fields=True, kw_only=True):
    """`count` clients alike, each on a machine of its own with the workload's requests.

    `beside`: on which side of a cut they stand: that of a node, by its number, or the `minority`'s
    or the `majority`'s; left out, they stand outside of every cut and reach all servers.
    `knows`: the servers that they are told of (none named: all that are members at first).
    `library`: how they choose among them; left out, the one that the store's users have.
    `settings`: the library's settings. They override the scenario's settings of the same name.
    `rate`: operations a second of each, `read_share`: how many of them are reads (left out: the
    workload's).
    """

    name: str = "client"
    beside: int | str | None = None
    knows: tuple[int, ...] = ()
    library: str = ""
    settings: dict[str, Any] = {}
    count: int = 1
    rate: float | None = None
    read_share: float | None = None

    def problems(self, nodes: int) -> list[str]:
        """Complaints, each naming field, value and what it takes."""
        stands = self.beside in (None, *SIDES) or self.beside in range(nodes)
        places = f"a node from 0 to {nodes - 1}, {', '.join(SIDES)}, or no value to stay outside"
        known = all(0 <= node < nodes for node in self.knows)
        checks = [
            ("beside", self.beside, stands, places),
            ("knows", list(self.knows), known, f"nodes from 0 to {nodes - 1}"),
            ("rate", self.rate, self.rate is None or 0 <= self.rate <= 100_000, RATES),
            ("read_share", self.read_share, 0 <= (self.read_share or 0) <= 1, SHARES),
            ("count", self.count, 1 <= self.count <= MOST, f"a whole number from 1 to {MOST}"),
        ]
        return describe_failed_checks(checks, "clients.")


class ClientHost(NamedTuple):
    """One client's machine."""

    group: str
    beside: int  # the node on whose side of a cut it stands; OUTSIDE, or one of SIDES
    servers: tuple[int, ...]
    library: type[Library]
    settings: Settings
    rate: float | None = None  # operations a second; None: the workload's
    read_share: float | None = None  # the same


def library_of(group: ClientGroup, policy: str) -> type[Library]:
    """Return the client library that `group` uses with `policy`. Raises InputError."""
    return load_library(group.library or default_library(policy))


def inherited_settings(library: type[Library], given: Mapping[str, Any]) -> dict[str, Any]:
    """Return those of a scenario's settings, `given` by field name, that `library` starts from.

    A field whose default is None is left out, because None already means that the server's value
    applies. A value that the library does not accept is left out too, because the value is valid
    for the clients on the nodes. For example, libpq has no `connect_timeout` below 2 s.
    """
    fields = fields_of(library.Settings)
    is_built_in = f"{library.__module__}:{library.__name__}" in LIBRARIES.values()
    inherited = {}
    for name, value in given.items():
        is_homonym = is_built_in and name in NOT_INHERITED
        if name in fields and fields[name].default is not None and not is_homonym:
            with suppress(msgspec.ValidationError):
                inherited[name] = msgspec.convert(value, fields[name].type)
    return inherited


def build_client_hosts(
    groups: Iterable[ClientGroup],
    members: tuple[int, ...],
    policy: str,
    scenario_settings: Mapping[str, Any] | None = None,
) -> tuple[ClientHost, ...]:
    """Return one host for each client, in the order of the groups.

    `members` are the initial servers. `scenario_settings` holds the policy settings that the
    scenario sets, by field name. A group starts from those that its library also has, such as
    Kafka's `acks`, and the group's own settings override them. Raises InputError.
    """
    found = []
    for group in groups:
        library = library_of(group, policy)
        inherited = inherited_settings(library, scenario_settings or {})
        settings = settings_of(library, inherited | group.settings)
        stands = OUTSIDE if group.beside is None else group.beside
        beside = SIDES[stands] if isinstance(stands, str) else stands
        servers = group.knows or members
        load = group.rate, group.read_share
        found += [ClientHost(group.name, beside, servers, library, settings, *load)] * group.count
    return tuple(found)


def blocked_links_with_clients(
    cut: ResolvedPartition, beside: tuple[int, ...], nodes: int
) -> Pairs:
    """The links that a cut between servers blocks, and those of clients that stand on its sides.

    A client on node a's side reaches a, and those that a reaches. Who is unplugged reaches nobody.
    """
    by_size = sorted(cut.groups, key=len) or [(0,)]
    side = {SIDES["minority"]: by_size[0][0], SIDES["majority"]: by_size[-1][0]}
    pairs = list(cut.blocked)
    for client, stands in enumerate(beside, nodes):
        node = side.get(stands, stands)
        pairs += [(client, b) for a, b in cut.blocked if a == node]
        pairs += [(a, client) for a, b in cut.blocked if b == node]
        unplugged = [node for node in cut.unplugged if node < nodes]
        gone = range(nodes) if client in cut.unplugged else unplugged
        pairs += [pair for server in gone for pair in ((client, server), (server, client))]
    return tuple(pairs)
