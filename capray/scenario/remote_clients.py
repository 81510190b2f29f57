"""Remote clients, which run on their own hosts and can use several servers.

A scenario's `[[clients]]` tables are `ClientGroup`s. This module expands them into one `ClientHost`
for each client, and works out how a network partition between servers affects the clients. The
client libraries, which choose among the servers, are in `capray.policies.clients`.
"""

from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Any, NamedTuple

import msgspec

from capray.errors import describe_failed_checks
from capray.policies.clients import default_library, load_library
from capray.policies.clients.base import Library
from capray.replica.messages import Settings
from capray.scenario.parse_settings import cap_durations, fields_of, settings_of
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
    """A group of identical remote clients, each of which runs the workload on its own host.

    Attributes:
        name: The group's name in metrics and stories.
        beside: The clients' side in a network partition, given as a node's number, `minority` or
            `majority`. With None, the clients are outside all partitions and reach every server.
        knows: The servers that the clients are configured with. The default is all initial members.
        library: The client library. The default is the usual library of the database.
        settings: The library's settings, which override the scenario's settings of the same name.
        count: The number of clients.
        rate: The operations per second of each client, or None for the workload's rate.
        read_share: The fraction of requests that are reads, or None for the workload's fraction.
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
        """Return an error message for each invalid field of the client group."""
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
    """One remote client, with its placement, its library and the library's settings."""

    group: str
    beside: int  # The node whose side it takes in a partition, OUTSIDE, or a value of SIDES.
    servers: tuple[int, ...]
    library: type[Library]
    settings: Settings
    rate: float | None = None  # Operations per second, or None for the workload's rate.
    read_share: float | None = None  # None means the workload's fraction.


def library_of(group: ClientGroup, policy: str) -> type[Library]:
    """Return the client library that `group` uses with `policy`. Raises InputError."""
    return load_library(group.library or default_library(policy))


def inherited_settings(library: type[Library], given: Mapping[str, Any]) -> dict[str, Any]:
    """Return those of a scenario's settings, `given` by field name, that `library` starts from.

    A field whose default is None is left out, because None already means that the server's value
    applies. A value that the library does not accept is left out too, because the value is valid
    for the clients on the nodes. For example, libpq has no `connect_timeout` below 2 s. A built-in
    library also does not inherit the names in NOT_INHERITED.
    """
    fields = fields_of(library.Settings)
    is_built_in = library.__module__.startswith("capray.")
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
    scenario sets, by field name. A group starts from those that `inherited_settings` selects, such
    as Kafka's `acks`, and the group's own settings override them. Raises InputError.
    """
    hosts = []
    for group in groups:
        library = library_of(group, policy)
        inherited = inherited_settings(library, scenario_settings or {})
        settings = cap_durations(settings_of(library, inherited | group.settings))
        stands = OUTSIDE if group.beside is None else group.beside
        beside = SIDES[stands] if isinstance(stands, str) else stands
        servers = group.knows or members
        load = group.rate, group.read_share
        hosts += [ClientHost(group.name, beside, servers, library, settings, *load)] * group.count
    return tuple(hosts)


def blocked_links_with_clients(
    cut: ResolvedPartition, beside: tuple[int, ...], nodes: int
) -> Pairs:
    """Return a partition's blocked links, extended by those between remote clients and servers.

    A client beside node `a` reaches `a` and every node that `a` reaches. An unplugged client
    reaches no server, and an unplugged server reaches no client.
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
