"""Settings of the `postgres` policy, with an operator or repmgr: each with its default and its
source."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Annotated, ClassVar, Literal

from msgspec import Meta

from capray.policies.postgres.server_settings import Check, ServerSettings, Time
from capray.policies.postgres.standby_names import ACCEPTED, Names, parse


class PostgresSettings(ServerSettings, frozen=True):
    """Names and defaults of postgresql.conf in version 15; failover's are repmgr 5's.

    synchronous: whether commits wait for the standby: synchronous_standby_names = *; manual 20.6.2:
        empty, so no
    synchronous_standby_names: which standbys they wait for: FIRST 1 (1, 2), ANY 1 (1, 2), 1, 2 or
        *, with nodes' numbers for names; manual 20.6.2: empty, none
    promotion: who promotes the standby; manual 27.3: nobody by itself
    after_promotion: whether the new primary's commits go on waiting for the synchronous standbys
        (wait: a standby has its primary's synchronous_standby_names, and no promotion resets
        them), or for none until one has joined (alone: pg_auto_failover's wait_primary); wait
    promote_at: when an operator promotes it; microseconds on its clock, 0: never; by choice: never
    rejoin: what becomes of an old primary that meets a newer timeline: an operator has it follow
        (pg_rewind), or nobody does, as with repmgr alone; by choice: rewind
    monitor_interval: managers look at the other server this often; microseconds; repmgr 5
        monitor_interval_secs: 2 s
    reconnect_attempts: looks at a primary that did not answer, before its standby is promoted; a
        number; repmgr 5: 6
    reconnect_interval: the pause between two of them; microseconds; repmgr 5: 10 s
    priorities: each node's priority where several standbys have as much of the log, 0: never
        promoted; repmgr 5 priority: 100 each
    locations: each node's location: no standby is promoted that sees no server where the primary
        was; repmgr 5 location: all the same
    failover_timeout: another manager's rule: promote after so long a silence of the primary;
        microseconds, 0: as repmgr does; by choice: 0
    """

    usual: ClassVar = {
        "reconnect_attempts reconnect_interval": ("6 10s", "6 5s", "3 2s"),
        "synchronous": ("false", "true"),
        "standby": ("1",),
        "promotion": ("automatic",),
    }

    synchronous: bool = False
    synchronous_standby_names: str = ""
    promotion: Literal["manual", "automatic"] = "manual"
    promote_at_us: int = 0
    rejoin: Literal["rewind", "never"] = "rewind"
    monitor_interval_us: Time = 2_000_000
    reconnect_attempts: Annotated[int, Meta(ge=0)] = 6
    reconnect_interval_us: Time = 10_000_000
    priorities: tuple[int, ...] = ()
    locations: tuple[str, ...] = ()
    failover_timeout_us: int = 0
    after_promotion: Literal["wait", "alone"] = "wait"

    def priority(self, node: int) -> int:
        """The node's own, where they are set."""
        return self.priorities[node] if self.priorities else 100

    def location(self, node: int) -> str:
        """The same."""
        return self.locations[node] if self.locations else ""

    @property
    def first_standby(self) -> int:
        """The one that an operator promotes; -1: there is none."""
        return next(iter(self.all_standbys), -1)

    @property
    def names(self) -> Names | None:
        """synchronous_standby_names, parsed."""
        return parse(self.synchronous_standby_names or ("*" if self.synchronous else ""))

    @property
    def keeps_names(self) -> bool:
        return self.after_promotion == "wait"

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
        yield "standby", bool(self.all_standbys) or not wants, f"a node where {askers} ask for one"
        fine = len(self.priorities) in (0, nodes) and min(self.priorities, default=0) >= 0
        yield "priorities", fine, f"{nodes} numbers, one a node, from 0"
        yield "locations", len(self.locations) in (0, nodes), f"{nodes} names, one a node"
        try:
            named = self.names.nodes if self.names else ()
        except ValueError:
            yield "synchronous_standby_names", False, ACCEPTED
            return
        known = (self.server, *self.all_standbys)
        stranger = next((node for node in named if node not in known), None)
        accepts = f"nodes of standbys: {stranger} is none"
        yield "synchronous_standby_names", stranger is None, accepts
