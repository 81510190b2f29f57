"""The settings of the `mongodb` policy and of the MongoDB client library.

A setting has MongoDB's own name, written with underscores and without the suffix `Millis`, `Secs`
or `MS`. For example, `electionTimeoutMillis` is `election_timeout`.

The defaults come from the server's repl_set_config.idl and repl_server_parameters.idl, from the
drivers' specification "URI Options" and from PyMongo 4.
"""

from collections.abc import Iterator
from typing import Annotated, ClassVar, Literal

from msgspec import Meta

from capray.errors import Check, describe_failed_checks, show_us
from capray.replica import Settings, majority

Time = Annotated[int, Meta(ge=1_000)]  # a duration in microseconds
Pause = Annotated[int, Meta(ge=0)]  # a duration in microseconds that may be 0
MOST_MEMBERS, MOST_VOTERS = 50, 7
LEAST_STALENESS_US = 90_000_000  # smallestMaxStalenessSeconds in the specification "Max Staleness"
IDLE_WRITE_PERIOD_US = 10_000_000  # idleWritePeriodMS in the same specification
Acknowledgers = Literal["default", "majority", 0, 1, 2, 3, 4, 5, 6, 7]


class ClientSettings(Settings, frozen=True):
    """The options of a MongoDB driver, which an application sets in its connection string.

    w: The write concern, which says how many members must have a write before it is acknowledged.
        It is `majority` or a number, and with 0 the server sends no response. The default is
        `majority` from MongoDB 5.0 on. It is 1 in earlier versions, and in sets with arbiters whose
        data-bearing voters are no more than a majority.
    j: Whether the members that count for the write concern must have the write in their journals on
        disk. The driver option is `journal`. The default is false, as in MongoDB, but `majority`
        waits for the journals anyway.
    wtimeout: The time after which the primary stops waiting for the write concern and returns an
        error. The write is not undone. The driver option is `wTimeoutMS`. The default is 0, which
        means no limit, as in MongoDB.
    read_concern: Which data a read returns. `local` and `available` return the member's newest
        data, `majority` and `snapshot` return only data that cannot be rolled back, and
        `linearizable` also confirms that the member is still the primary. The driver option is
        `readConcernLevel`. The default is `local`, as in MongoDB.
    read_preference: Which members the driver sends reads to. The driver option is `readPreference`.
        The default is `primary`, as in MongoDB.
    max_staleness: The estimated replication lag above which the driver stops reading from a
        secondary. It must be at least 90 s, and at least 10 s more than `heartbeat_frequency`. The
        driver option is `maxStalenessSeconds`. The default is 0, which means no limit, as in the
        drivers.
    causal_consistency: Whether the client uses a causally consistent session, in which a read waits
        until the member has everything that the client has already seen. The session option is
        `causalConsistency`. The default is false, because an application must start such a session
        explicitly.
    retry_writes: Whether the driver sends a write once more after a network error or a change of
        primary. The driver option is `retryWrites`. The default is true, as in the drivers.
    retry_reads: Whether the driver sends a read once more after a network error or a change of
        primary. The driver option is `retryReads`. The default is true, as in the drivers.
    server_selection_timeout: How long a request waits for a suitable member before it fails. The
        driver option is `serverSelectionTimeoutMS`. The default is 30 s, as in the drivers.
    heartbeat_frequency: How often a member reports its state to the driver while that state does
        not change. The driver option is `heartbeatFrequencyMS`. The default is 10 s, as in the
        drivers.
    connect_timeout: How long a connection attempt may take, and how long a member's report may be
        overdue before the driver considers the member unreachable. The driver option is
        `connectTimeoutMS`. The default is 20 s, as in PyMongo. The Node.js driver uses 30 s and the
        specification says 10 s.
    socket_timeout: How long the driver waits for the response to a request. The driver option is
        `socketTimeoutMS`. The default is 0, which means no limit, as in the drivers.
    local_threshold: How much longer than the nearest suitable member's round-trip time another
        member's may be if that member is to receive reads too. The driver option is
        `localThresholdMS`. The default is 15 ms, as in the drivers.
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
        """Yield each check as a setting's name, its value, its validity and the accepted values."""
        stale, at_primary = self.max_staleness_us, self.read_preference == "primary"
        is_valid = not stale or (stale >= LEAST_STALENESS_US and not at_primary)
        accepts = "0, or at least 90s if read_preference is not primary"
        yield "max_staleness_us", stale, is_valid, accepts
        least_us = self.heartbeat_frequency_us + IDLE_WRITE_PERIOD_US
        if is_valid and stale:
            accepts = f"0, or at least {show_us(least_us)} (heartbeat_frequency plus 10s)"
            yield "max_staleness_us", stale, stale >= least_us, accepts
        is_valid = at_primary or self.read_concern != "linearizable"
        accepts = "primary, because only the primary serves linearizable reads"
        yield "read_preference", self.read_preference, is_valid, accepts
        yield "j", self.j, not (self.j and self.w == 0), "false if w is 0"


class MongoSettings(ClientSettings, frozen=True):
    """The configuration of a MongoDB replica set, and the options of the drivers on its nodes.

    The write concern and the read concern also apply to remote clients that specify none, as if
    they had been set with `setDefaultRWConcern`.

    version: The major version of MongoDB. In version 4 the default write concern is 1. Up to
        version 7 a majority must have applied a `majority` write, and from version 8 on it only
        needs to have the write in its oplogs. The default is 8, chosen for capray.
    arbiters: The numbers of the nodes that vote in elections but hold no data. MongoDB calls this
        `arbiterOnly`. By default there are no arbiters.
    priorities: The election priority of each member in node order, where the last number also
        applies to all remaining members. The member with the highest priority becomes the primary,
        and a member with priority 0 never does. MongoDB calls it `priority`, and its default is 1.
    election_timeout: How long a secondary waits without hearing from a primary before it calls an
        election. A primary that cannot reach a majority steps down after the same time. MongoDB
        calls it `electionTimeoutMillis`, and its default is 10 s.
    heartbeat_interval: The time from the response to one heartbeat until a member sends the next
        heartbeat. MongoDB calls it `heartbeatIntervalMillis`, and its default is 2 s.
    heartbeat_timeout: The time after which a member that does not respond to a heartbeat is marked
        down. MongoDB calls it `heartbeatTimeoutSecs`, and its default is 10 s.
    catch_up_timeout: How long a newly elected primary may spend fetching newer writes from other
        members before it accepts writes. MongoDB calls it `catchUpTimeoutMillis`. The default is
        none, which means no limit, as in MongoDB.
    catch_up_takeover_delay: How long a secondary that is ahead of a new primary waits for that
        primary to catch up before it calls an election. MongoDB calls it
        `catchUpTakeoverDelayMillis`, and its default is 30 s.
    chaining_allowed: Whether a secondary may replicate from another secondary. MongoDB calls it
        `chainingAllowed`, and its default is true.
    write_concern_majority_journal_default: Whether a member counts towards `majority` only once the
        write is in its journal on disk. MongoDB calls it `writeConcernMajorityJournalDefault`, and
        its default is true.
    rollback_time_limit: The longest span of writes that a member rolls back. A member that would
        have to roll back more exits. MongoDB calls it `rollbackTimeLimitSecs`, and its default is
        24 h.
    apply_time: How long a secondary takes to apply a batch of oplog entries. MongoDB has no such
        setting. The default is 0, chosen for capray because simulated computation takes no time.
    step_down_at: The time at which an operator calls `rs.stepDown()` on the first primary. The
        default is 0, which means never.
    sync_sources: The member from which each member replicates at the start of the trial, in node
        order. The entries of the primary and of arbiters must name the primary. `rs.status()` shows
        the source as `syncSourceHost`. By default, every secondary replicates from the primary.
    shutdown_timeout: How long a member may take after SIGTERM to step down and to quiesce. MongoDB
        calls it `shutdownTimeoutMillisForSignaledShutdown`, and its default is 15 s.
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
    sync_sources: tuple[int, ...] = ()
    shutdown_timeout_us: Pause = 15_000_000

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
        """Return the data-bearing members, which are all members except the arbiters."""
        return tuple(node for node in range(nodes) if node not in self.arbiters)

    def voters(self, nodes: int) -> tuple[int, ...]:
        """Return the voting members: all arbiters and the first data-bearing members, at most seven
        in total.
        """
        return (*self.holders(nodes)[: MOST_VOTERS - len(self.arbiters)], *self.arbiters)

    def priority(self, node: int, nodes: int) -> int:
        """Return a member's election priority, which is 0 for arbiters and non-voting members."""
        may_lead = node in self.voters(nodes) and node not in self.arbiters
        return self.priorities[min(node, len(self.priorities) - 1)] if may_lead else 0

    def first_primary(self, nodes: int) -> int:
        """Return the primary at the start of a trial: the first member with the highest
        priority.
        """
        return max(range(nodes), key=lambda node: self.priority(node, nodes))

    def write_majority(self, nodes: int) -> int:
        """Return how many members must have a write to satisfy the write concern `majority`.

        This is a majority of the voters, or the number of data-bearing voters if that is smaller.
        """
        votes = len(self.voters(nodes))
        return min(majority(votes), votes - len(self.arbiters))

    def default_w(self, nodes: int) -> Acknowledgers:
        """Return the write concern that applies to a client that specifies none.

        If `w` is not set, the rule is that of "Implicit Default Write Concern" in repl/README.md.
        """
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
        arbiters, priorities = set(self.arbiters), self.priorities
        is_valid = (
            arbiters < set(range(nodes)) and len(arbiters) == len(self.arbiters) < MOST_VOTERS
        )
        accepts = f"at most six distinct nodes from 0 to {nodes - 1}, but not all nodes"
        yield "arbiters", list(self.arbiters), is_valid, accepts
        is_valid = 0 < len(priorities) <= nodes and all(
            0 <= priority <= 1000 for priority in priorities
        )
        is_valid = is_valid and self.priority(self.first_primary(nodes), nodes) > 0
        accepts = (
            f"up to {nodes} numbers from 0 to 1000, "
            "and at least one data-bearing voter needs a priority above 0"
        )
        yield "priorities", list(priorities), is_valid, accepts
        if is_valid and self.sync_sources:
            yield self._check_sync_sources(nodes)

    def _check_sync_sources(self, nodes: int) -> Check:
        """Check that the initial sync sources form a tree whose root is the first primary."""
        sources, primary = self.sync_sources, self.first_primary(nodes)
        allowed = self.holders(nodes) if self.chaining_allowed else (primary,)
        is_valid = len(sources) == nodes and all(
            source == primary if node in (primary, *self.arbiters) else source in allowed
            for node, source in enumerate(sources)
        )
        roots = set(sources)
        for _ in range(nodes if is_valid else 0):
            roots = {sources[node] for node in roots}
        accepts = (
            f"{nodes} data-bearing nodes, such that every chain of sources ends at the primary "
            f"(node {primary}), which the primary and the arbiters must name"
            if self.chaining_allowed
            else f"{nodes} times the primary (node {primary}), because chaining_allowed is false"
        )
        return "sync_sources", list(sources), is_valid and roots == {primary}, accepts
