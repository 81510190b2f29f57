"""What can be set of the `mongodb` policy: MongoDB's names with _ between their words and without
`Millis`, `Secs` or `MS`, each with its default.

Sources: repl_set_config.idl and repl_server_parameters.idl of the server; the drivers'
specifications (URI options); PyMongo 4.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Annotated, ClassVar, Literal

from msgspec import Meta

from capray.errors import Check, describe_failed_checks, show_us
from capray.replica import Settings, majority

Time = Annotated[int, Meta(ge=1_000)]  # microseconds
Pause = Annotated[int, Meta(ge=0)]  # the same, or none
MOST_MEMBERS, MOST_VOTERS = 50, 7
LEAST_STALENESS_US = 90_000_000  # smallestMaxStalenessSeconds in the specification "Max Staleness"
IDLE_WRITE_PERIOD_US = 10_000_000  # idleWritePeriodMS in the same specification
Acknowledgers = Literal["default", "majority", 0, 1, 2, 3, 4, 5, 6, 7]


class ClientSettings(Settings, frozen=True):
    """A driver, as its connection string sets it.

    w: who must have a write before it is confirmed: a majority, or so many members; 0: nobody
        answers; MongoDB: majority from 5.0 on, but 1 before and where arbiters make the majority
    j: whether they must have it in their journals; MongoDB: no, but for a majority
    wtimeout: after which a write that is done is answered without them; microseconds; MongoDB: 0,
        never
    read_concern: what a read returns: the member's newest (local, available), what cannot be
        rolled back (majority, snapshot), or the newest of all (linearizable); MongoDB: local
    read_preference: whom a read is sent to; MongoDB: primary
    max_staleness: a secondary that seems further behind is not read; microseconds, 90 s or more;
        MongoDB: 0, any is
    causal_consistency: whether a read waits until the member has all that this client has seen;
        MongoDB: only in a session that the application starts
    retry_writes: whether a write is sent once more after an error; drivers: yes
    retry_reads: the same for reads; drivers: yes
    server_selection_timeout: how long a request waits for a member that may take it;
        microseconds; drivers: 30 s
    heartbeat_frequency: how often a member tells the driver that it lives; microseconds;
        drivers: 10 s
    connect_timeout: how long a dial may take, and a member's word be overdue; microseconds;
        PyMongo: 20 s (Node: 30 s, the specification: 10 s)
    socket_timeout: how long an answer may take; microseconds; drivers: 0, for ever
    local_threshold: members so much slower than the nearest are read, too; microseconds;
        drivers: 15 ms
    """

    w: Acknowledgers = "default"
    j: bool = False
    wtimeout_us: Pause = 0
    read_concern: Literal[
        "default", "local", "available", "majority", "snapshot", "linearizable"
    ] = "default"
    read_preference: Literal[
        "primary", "primaryPreferred", "secondary", "secondaryPreferred", "nearest"
    ] = "primary"
    max_staleness_us: Pause = 0
    causal_consistency: bool = False
    retry_writes: bool = True
    retry_reads: bool = True
    server_selection_timeout_us: Time = 30_000_000
    heartbeat_frequency_us: Annotated[int, Meta(ge=500_000)] = 10_000_000
    connect_timeout_us: Time = 20_000_000
    socket_timeout_us: Pause = 0
    local_threshold_us: Pause = 15_000

    def problems(self, nodes: int) -> list[str]:
        return describe_failed_checks(self.checks(nodes), "setting ")

    def checks(self, nodes: int) -> Iterator[Check]:
        """A setting, its value, whether that is accepted, and what is."""
        stale, at_primary = self.max_staleness_us, self.read_preference == "primary"
        fine = not stale or (stale >= LEAST_STALENESS_US and not at_primary)
        yield "max_staleness_us", stale, fine, "0, or 90s and more where secondaries are read"
        least_us = self.heartbeat_frequency_us + IDLE_WRITE_PERIOD_US
        if fine and stale:
            accepts = f"0, or at least {show_us(least_us)} (heartbeat_frequency plus 10s)"
            yield "max_staleness_us", stale, stale >= least_us, accepts
        fine = at_primary or self.read_concern != "linearizable"
        yield "read_preference", self.read_preference, fine, "primary, for linearizable reads"
        yield "j", self.j, not (self.j and self.w == 0), "false where w is 0"


class MongoSettings(ClientSettings, frozen=True):
    """A replica set, and the drivers beside its members. Its write concern and read concern hold
    for other clients too, where these name none (setDefaultRWConcern).

    version: 4 confirms by the primary alone; up to 7 a majority has applied what it confirms,
        from 8 on only written it; by choice 8
    arbiters: members that vote, and hold no data; by choice none
    priorities: of the members in their order, the last for all that follow; the highest leads, 0
        never does; MongoDB: 1
    election_timeout: without news of a primary for so long a secondary stands, and without news
        of a majority a primary steps down; microseconds; MongoDB: 10 s
    heartbeat_interval: from a heartbeat's answer to the next one; microseconds; MongoDB: 2 s
    heartbeat_timeout: after which a silent member counts as down; microseconds; MongoDB: 10 s
    catch_up_timeout: how long an elected member may look for newer writes before it takes any;
        microseconds; MongoDB: none, no limit
    catch_up_takeover_delay: after which one that has more stands against it; microseconds;
        MongoDB: 30 s
    chaining_allowed: whether a secondary may copy from another; MongoDB: yes
    write_concern_majority_journal_default: whether a majority counts by its journals;
        MongoDB: yes
    rollback_time_limit: a member that would have to undo more ends; microseconds; MongoDB: 24 h
    apply_time: how long a secondary takes to apply a batch; microseconds; by choice 0, as
        processors take no time
    step_down_at: when an operator calls rs.stepDown() at the first primary; microseconds; by
        choice 0, never
    """

    version: Literal[4, 5, 6, 7, 8] = 8
    arbiters: tuple[int, ...] = ()
    priorities: tuple[int, ...] = (1,)
    election_timeout_us: Annotated[int, Meta(ge=10_000)] = 10_000_000
    heartbeat_interval_us: Time = 2_000_000
    heartbeat_timeout_us: Time = 10_000_000
    catch_up_timeout_us: int | None = None
    catch_up_takeover_delay_us: Time = 30_000_000
    chaining_allowed: bool = True
    write_concern_majority_journal_default: bool = True
    rollback_time_limit_us: Time = 86_400_000_000
    apply_time_us: Pause = 0
    step_down_at_us: Pause = 0

    usual: ClassVar = {
        "w read_concern": (
            "majority linearizable",
            "majority majority",
            "majority local",
            "1 local",
        ),
        "catch_up_timeout": ("none", "2s"),
    }

    def holders(self, nodes: int) -> tuple[int, ...]:
        """The members with data."""
        return tuple(node for node in range(nodes) if node not in self.arbiters)

    def voters(self, nodes: int) -> tuple[int, ...]:
        """The arbiters, and the first of the others: seven at most."""
        return (*self.holders(nodes)[: MOST_VOTERS - len(self.arbiters)], *self.arbiters)

    def priority(self, node: int, nodes: int) -> int:
        """A member's priority; 0 without data or vote."""
        may_lead = node in self.voters(nodes) and node not in self.arbiters
        return self.priorities[min(node, len(self.priorities) - 1)] if may_lead else 0

    def first_primary(self, nodes: int) -> int:
        """Who leads when a trial begins."""
        return max(range(nodes), key=lambda node: self.priority(node, nodes))

    def write_majority(self, nodes: int) -> int:
        """A majority of the votes, or all voters with data where they are fewer."""
        votes = len(self.voters(nodes))
        return min(majority(votes), votes - len(self.arbiters))

    def default_w(self, nodes: int) -> Acknowledgers:
        """The write concern of a client that names none (repl/README.md, "Implicit Default Write
        Concern")."""
        if self.w != "default":
            return self.w
        votes = len(self.voters(nodes))
        none_to_spare = bool(self.arbiters) and votes - len(self.arbiters) <= majority(votes)
        return 1 if self.version < 5 or none_to_spare else "majority"

    def problems(self, nodes: int) -> list[str]:
        fits = ("nodes", nodes, nodes <= MOST_MEMBERS, f"at most {MOST_MEMBERS} for a replica set")
        return describe_failed_checks([fits]) + super().problems(nodes)

    def checks(self, nodes: int) -> Iterator[Check]:
        yield from super().checks(nodes)
        named, given = set(self.arbiters), self.priorities
        fine = named < set(range(nodes)) and len(named) == len(self.arbiters) < MOST_VOTERS
        accepts = f"some of the nodes 0 to {nodes - 1}, each once, six at most"
        yield "arbiters", list(self.arbiters), fine, accepts
        fine = 0 < len(given) <= nodes and all(0 <= one <= 1000 for one in given)
        fine = fine and self.priority(self.first_primary(nodes), nodes) > 0
        accepts = f"up to {nodes} numbers from 0 to 1000, by which a voter with data may lead"
        yield "priorities", list(given), fine, accepts
