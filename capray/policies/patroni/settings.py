"""The settings of the `patroni` policy: Patroni's dynamic configuration, and PostgreSQL's own."""

from collections.abc import Iterator
from typing import Annotated, Any, ClassVar, Literal

from msgspec import Meta
from msgspec.structs import replace

from capray.errors import show_us
from capray.policies.common.client_hosts import check_client_hosts, list_one_host_in_each_zone
from capray.policies.postgres.server_settings import Check, ServerSettings, Time, are_distinct_nodes
from capray.replica import SECOND as SECOND_US

# The minimum values in Patroni 4.1.5 (config.py, _validate_and_adjust_timeouts).
LEAST_TTL_US, LEAST_LOOP_WAIT_US, LEAST_RETRY_TIMEOUT_US = 20_000_000, 1_000_000, 3_000_000


class PatroniSettings(ServerSettings, frozen=True):
    """Settings with the names and defaults that Patroni 3.0 and 4.1 share.

    version: The Patroni release. Version 3.0.2 writes the leader key unconditionally, so an old
        primary can take the key back after a partition heals. Version 4.1.5 checks the key first
        (etcd3.py, _update_leader), restarts a killed primary as a primary (ha.py, recover), and
        adjusts invalid timeouts. The default, 4.1.5, was chosen for capray.
    promotion: How a standby is promoted. The only value is `automatic`, because Patroni promotes a
        standby by itself.
    etcd: The nodes that run an etcd 3.4 member, with or without a PostgreSQL server. The default,
        chosen for capray, is all initial nodes. With three or more `zones`, it is nodes 0, 1 and 2,
        which are in different zones.
    ttl: How long the leader key lasts after its last renewal. The default is Patroni's, 30 s.
        Version 4.1.5 raises a value below 20 s to 20 s.
    loop_wait: The time between two cycles of Patroni's HA loop. The default is Patroni's, 10 s.
        Version 4.1.5 uses at least 1 s, and shortens the value until loop_wait + 2 x retry_timeout
        is at most ttl.
    retry_timeout: How long etcd may be unreachable before the primary is demoted. The default is
        Patroni's, 10 s. Version 4.1.5 uses at least 3 s, and shortens the value if it does not fit
        into ttl even with a loop_wait of 1 s.
    primary_start_timeout: How long the leader's PostgreSQL may take to start or recover before
        Patroni fails over to an eligible standby. With 0, Patroni fails over as soon as the server
        is down. The default is Patroni's, 300 s.
    maximum_lag_on_failover: The largest replication lag, in bytes, with which a standby can be
        promoted. Each write counts as 100 bytes. The default is Patroni's, 1 MB.
    synchronous_mode: Whether commits wait for one standby, which is then the only standby that can
        be promoted. The default is false, as in Patroni.
    synchronous_mode_strict: Whether commits also wait when no standby is available. The default is
        false, as in Patroni.
    first_synchronous_standby: The node that is the synchronous standby when the trial begins.
        Patroni chooses it at run time, regardless of zones (sync.py, current_state). The default,
        chosen for capray, is -1, which means the standby with the lowest number. `capray run
        --require` and the table of `--config` then also try other standbys.
    failsafe_mode: Whether a primary that cannot reach etcd stays the primary while it reaches all
        other members. The default is false, as in Patroni.
    use_pg_rewind: Whether a diverged server is rewound so that it can follow the primary. The
        default is false, as in Patroni.
    replication_slots: Whether the primary keeps the WAL that a member has not received. Version
        4.1.5 keeps a slot for 30 minutes after its member has left, and 3.0.2 drops the slot at
        once. Patroni calls it use_slots. The default is true.
    kill_at: The time at which the first primary's postmaster is killed, while its Patroni and etcd
        keep running. The default, chosen for capray, is 0, which means never.
    start: The shortest time that a PostgreSQL start or a pg_rewind takes. The default is 1 s,
        because 1 to 2 s were measured on an idle machine with two CPUs.
    start_jitter: The largest random time that is added to `start`. The default is 1 s, from the
        same measurement. On a busy machine, a start took 3 to 12 s in total.
    full_disk: Which file cannot grow during the fault `disk-full`. With `table`, writes fail and the
        primary keeps its role. With `wal`, PostgreSQL panics, and Patroni fails over in version
        4.1.5 but not in 3.0.2. The default, `table`, was chosen for capray.
    client_hosts: The nodes among which the client on each node looks for the primary. The value
        `none` lists all servers, and is the default, chosen for capray. With zones and a server on
        every node, the default is the first node of each zone.
    client_discovery: Whether the client on each node also tries the primary that its own node's
        server knows, as if a service registry announced each promotion. Otherwise, the client never
        finds a primary that it does not list. The default, chosen for capray, is true in zones of
        several nodes, unless the scenario lists nodes in `client_hosts`.
    """

    former_defaults: ClassVar = {
        **ServerSettings.former_defaults,
        2: {"client_hosts": (), "client_discovery": False},
    }
    usual: ClassVar = {
        "ttl loop_wait retry_timeout": ("30s 10s 10s", "20s 5s 5s", "60s 10s 20s"),
        "synchronous_mode": ("false", "true"),
        "use_pg_rewind": ("true",),
    }

    version: Literal["3.0.2", "4.1.5"] = "4.1.5"
    promotion: Literal["automatic"] = "automatic"
    etcd: tuple[int, ...] = ()
    ttl_us: Time = 30_000_000
    loop_wait_us: Time = 10_000_000
    retry_timeout_us: Time = 10_000_000
    primary_start_timeout_us: Annotated[int, Meta(ge=0)] = 300_000_000
    maximum_lag_on_failover: Annotated[int, Meta(ge=0)] = 1_048_576
    synchronous_mode: bool = False
    synchronous_mode_strict: bool = False
    failsafe_mode: bool = False
    use_pg_rewind: bool = False
    replication_slots: bool = True
    kill_at_us: int = 0
    start_us: Time = 1_000_000
    start_jitter_us: int = 1_000_000
    full_disk: Literal["table", "wal"] = "table"
    first_synchronous_standby: int = -1
    client_hosts: tuple[int, ...] = ()
    client_discovery: bool = False

    def servers(self, nodes: int) -> tuple[int, ...]:
        """Return the nodes that run PostgreSQL, the primary first. By default, all nodes do."""
        others = tuple(node for node in range(nodes) if node != self.server)
        return (self.server, *(self.all_standbys or others))

    def defaults_in_zones(self, zones: tuple[int, ...]) -> dict[str, Any]:
        """List one host in each zone, unless some nodes have no server to tell them the primary."""
        if len(self.servers(len(zones))) < len(zones):
            return {}
        return list_one_host_in_each_zone(self.client_hosts, zones)

    def in_zones(self, zones: int) -> PatroniSettings:
        """Place three etcd members in different zones, unless `etcd` names the members.

        With two zones, no placement survives the loss of either zone, so every node keeps its member.
        """
        return self if self.etcd or zones < 3 else replace(self, etcd=(0, 1, 2))

    def in_unequal_zones(self, sizes: tuple[int, ...]) -> PatroniSettings:
        """Place etcd as with equal zones, because the first nodes are still in different zones."""
        return self.in_zones(len(sizes))

    def checks(self, nodes: int) -> Iterator[Check]:
        yield from super().checks(nodes)
        accepts = f"distinct nodes from 0 to {nodes - 1}, or an empty list for all nodes"
        yield "etcd", are_distinct_nodes(self.etcd, nodes), accepts
        name, _, fine, accepts = check_client_hosts(self.client_hosts, self.servers(nodes))
        yield name, fine, accepts
        fine = self.synchronous_mode or not self.synchronous_mode_strict
        yield "synchronous_mode_strict", fine, "false unless synchronous_mode is true"
        standbys = self.servers(nodes)[1:] if self.synchronous_mode else ()
        accepts = "the node of a standby if synchronous_mode is true, or -1"
        yield (
            "first_synchronous_standby",
            self.first_synchronous_standby in (-1, *standbys),
            accepts,
        )

    def with_adjusted_timeouts(self) -> PatroniSettings:
        """Return these settings with the `ttl`, `loop_wait` and `retry_timeout` that Patroni uses.

        Since 3.2.0, Patroni raises each value to its minimum. If loop_wait + 2 x retry_timeout then
        exceeds ttl, Patroni shortens loop_wait, and shortens retry_timeout only if that is not
        enough (config.py, _validate_and_adjust_timeouts). Version 3.0.2 uses the values as given.
        """
        if self.version == "3.0.2":
            return self
        ttl = max(self.ttl_us, LEAST_TTL_US)
        loop_wait = max(self.loop_wait_us, LEAST_LOOP_WAIT_US)
        retry_timeout = max(self.retry_timeout_us, LEAST_RETRY_TIMEOUT_US)
        if LEAST_LOOP_WAIT_US + 2 * retry_timeout > ttl:
            loop_wait = LEAST_LOOP_WAIT_US
            retry_timeout = (ttl - loop_wait) // (2 * SECOND_US) * SECOND_US  # whole seconds
        else:
            loop_wait = min(loop_wait, ttl - 2 * retry_timeout)
        return replace(self, ttl_us=ttl, loop_wait_us=loop_wait, retry_timeout_us=retry_timeout)

    def input_notes(self) -> Iterator[str]:
        """Yield a note if Patroni adjusts the timeouts, as Patroni logs a warning."""
        adjusted = self.with_adjusted_timeouts()
        changes = [
            f"{name.removesuffix('_us')} from {show_us(configured)} to {show_us(used)}"
            for name in ("ttl_us", "loop_wait_us", "retry_timeout_us")
            if (configured := getattr(self, name)) != (used := getattr(adjusted, name))
        ]
        if changes:
            yield (
                f"Patroni {self.version} adjusts {', '.join(changes)}, because it requires "
                "ttl >= 20s, loop_wait >= 1s, retry_timeout >= 3s and "
                "loop_wait + 2 x retry_timeout <= ttl"
            )
