"""The settings of the `postgres` policy, in which an operator or repmgr performs the failover."""

from collections.abc import Iterator
from typing import Annotated, ClassVar, Literal

from msgspec import Meta

from capray.policies.postgres.server_settings import Check, ServerSettings, Time
from capray.policies.postgres.standby_names import ACCEPTED, Names, parse


class PostgresSettings(ServerSettings, frozen=True):
    """Replication settings from PostgreSQL 15, and failover settings from repmgr 5.

    synchronous: Whether commits wait for one standby, as with synchronous_standby_names = '*'. The
        default is false (manual 20.6.2).
    synchronous_standby_names: The standbys that commits wait for, named by node index. Examples are
        `FIRST 1 (1, 2)`, `ANY 1 (1, 2)`, `1, 2` and `*`. The default is empty (manual 20.6.2).
    promotion: Whether an operator (`manual`) or repmgr (`automatic`) promotes a standby. The
        default is `manual`, because PostgreSQL has no automatic failover (manual 27.3).
    after_promotion: Whether a new primary keeps waiting for synchronous standbys (`wait`), or
        commits without them until a standby connects (`alone`, as in pg_auto_failover's
        wait_primary state). With `async`, it never waits, as if only the first primary had
        synchronous_standby_names. The default is `wait`, because a promotion does not reset that key.
    promote_at: The time on the first standby's clock at which the operator promotes that standby.
        The default, chosen for capray, is 0, which means never.
    rejoin: Whether an operator runs pg_rewind on a server that meets a newer timeline (`rewind`),
        or nobody does (`never`). The default is `never`, because neither PostgreSQL nor repmgr
        rewinds a server by itself.
    monitor_interval: The time between repmgrd's checks of the primary. repmgr 5 calls it
        monitor_interval_secs. The default is 2 s.
    reconnect_attempts: The number of times that repmgrd tries to reach an unresponsive primary
        before an election. The default is 6, as in repmgr 5.
    reconnect_interval: The pause between repmgrd's attempts to reach the primary. The default is 10
        s, as in repmgr 5.
    conninfo_timeout: How long each of repmgrd's checks waits for a server. It is connect_timeout in
        repmgr's conninfo. The default is 2 s, which repmgr 5 uses if conninfo has none.
    priorities: The election priority of each node, which decides among standbys with the same
        amount of WAL. An election never promotes a node with priority 0. repmgr 5 calls it
        priority. The default is 100 for every node.
    locations: The location of each node. A standby wins an election only if it is in the primary's
        location or reaches another standby in that location. repmgr 5 calls it location. By
        default, all nodes share one location.
    failover_timeout: How long the primary may be unresponsive before an election. This replaces the
        counting of reconnect attempts, to model other failover managers. The default, chosen for
        capray, is 0, which keeps repmgr's rules.
    """

    usual: ClassVar = {
        "reconnect_attempts reconnect_interval": ("6 10s", "6 5s", "3 2s"),
        "synchronous": ("false", "true"),
        "promotion": ("automatic",),
    }
    former_defaults: ClassVar = {
        **ServerSettings.former_defaults,
        1: {"rejoin": "rewind"},
        2: {"standbys": ()},
    }

    synchronous: bool = False
    synchronous_standby_names: str = ""
    promotion: Literal["manual", "automatic"] = "manual"
    promote_at_us: int = 0
    rejoin: Literal["rewind", "never"] = "never"
    monitor_interval_us: Time = 2_000_000
    reconnect_attempts: Annotated[int, Meta(ge=0)] = 6
    reconnect_interval_us: Time = 10_000_000
    priorities: tuple[int, ...] = ()
    locations: tuple[str, ...] = ()
    failover_timeout_us: int = 0
    after_promotion: Literal["wait", "alone", "async"] = "wait"
    conninfo_timeout_us: Time = 2_000_000

    def defaults_for_size(self, nodes: int) -> dict[str, tuple[int, ...]]:
        """Run a standby on every other node, unless `standby` names a single one."""
        if self.standby >= 0:
            return {}
        return {"standbys": tuple(node for node in range(nodes) if node != self.server)}

    def priority(self, node: int) -> int:
        """Return the repmgr priority of `node`, which is 100 unless `priorities` is set."""
        return self.priorities[node] if self.priorities else 100

    def location(self, node: int) -> str:
        """Return the repmgr location of `node`, which is empty unless `locations` is set."""
        return self.locations[node] if self.locations else ""

    @property
    def first_standby(self) -> int:
        """The standby that the operator promotes, or -1 if there is no standby."""
        return next(iter(self.all_standbys), -1)

    @property
    def names(self) -> Names | None:
        """The parsed value of synchronous_standby_names.

        An empty value means `*` if `synchronous` is set, and otherwise gives None.
        """
        return parse(self.synchronous_standby_names or ("*" if self.synchronous else ""))

    @property
    def keeps_names(self) -> bool:
        return self.after_promotion == "wait"

    @property
    def regains_names(self) -> bool:
        return self.after_promotion != "async"

    def checks(self, nodes: int) -> Iterator[Check]:
        yield from super().checks(nodes)
        wants = (
            self.synchronous
            or self.synchronous_standby_names
            or self.standby_reads
            or self.promote_at_us
            or self.promotion == "automatic"
        )
        askers = "synchronous, synchronous_standby_names, standby_reads, promote_at or promotion"
        accepts = f"a node, because a standby is required if {askers} is set"
        yield "standby", bool(self.all_standbys) or not wants, accepts
        fine = len(self.priorities) in (0, nodes) and min(self.priorities, default=0) >= 0
        yield "priorities", fine, f"{nodes} non-negative numbers, one per node"
        yield "locations", len(self.locations) in (0, nodes), f"{nodes} names, one per node"
        try:
            named = self.names.nodes if self.names else ()
        except ValueError:
            yield "synchronous_standby_names", False, ACCEPTED
            return
        known = (self.server, *self.all_standbys)
        stranger = next((node for node in named if node not in known), None)
        accepts = f"only standby nodes, but node {stranger} is not a standby"
        yield "synchronous_standby_names", stranger is None, accepts
