"""The invariants of Redis and its Sentinels, as replication.py and sentinel.py describe them."""

from collections.abc import Iterable, Mapping
from typing import Any

from capray.policies.common import log_invariants as log
from capray.policies.common import storage_invariants as storage
from capray.policies.common.expiring_keys import written_value
from capray.policies.redis.failover import RECONF, SELECT
from capray.policies.redis.messages import NOBODY
from capray.policies.redis.replica import Redis
from capray.replica.invariant import Invariant


def may_lose_config(scenario: Any) -> bool:
    """Return whether a Sentinel can restart from a sentinel.conf that a full disk left outdated."""
    kinds = [fault.kind for fault in scenario.faults]
    return "disk-full" in kinds and len(kinds) > kinds.count("disk-full")


class SameState(storage.SameState):
    """A replication ID and an offset identify one version of the data, on which PSYNC relies."""

    @staticmethod
    def watch(replica: Redis) -> Any:
        server = replica.server
        return server.lineage[-1][0], server.base + len(server.log)

    def values(self, replica: Redis) -> Mapping[str, Any]:
        return {key: row.value for key, row in replica.server.rows.items()}

    def describe_position(self, position: Any) -> str:
        return f"offset {position[1]} of the replication ID {position[0]:x}"


class OneFailoverPerEpoch(log.ElectionSafety):
    """At most one Sentinel wins the election for a failover in an epoch.

    SENTINEL FAILOVER needs no election, so it can use the epoch of another Sentinel's failover.
    """

    term_word = "epoch"

    def applies(self) -> bool:
        return not may_lose_config(self.scenario)

    @staticmethod
    def watch(replica: Redis) -> Any:
        failover = replica.sentinel.failover
        has_won = failover.state >= SELECT and not failover.is_forced
        return {"the Sentinels": ((), 0, (), 0, failover.epoch, has_won)}


class Votes(storage.VoteInvariant):
    """A Sentinel's latest vote and the epoch of that vote."""

    term_word = "epoch"

    @staticmethod
    def watch(replica: Redis) -> Any:
        sentinel = replica.sentinel
        led = sentinel.failover.epoch if sentinel.failover.state >= SELECT else None
        return sentinel.leader_epoch, sentinel.leader, led

    def vote_in(self, record: Any) -> tuple[Any, int] | None:
        return (record[5], record[4]) if record[0] == "sentinel" else None


class KeepsPromises(Votes, storage.KeepsPromises):
    """A Sentinel votes once in an epoch, and sentinel.conf keeps that epoch over a restart."""

    may_forget_candidate = True  # sentinelResetMaster clears the vote, but not its epoch.

    def applies(self) -> bool:
        return not may_lose_config(self.scenario)


class OnePrimaryPerConfigEpoch(Invariant):
    """Sentinels with the same configuration epoch name the same primary.

    Otherwise neither would ever adopt the other's primary, because only a higher epoch wins.

    Redis itself violates this in one case. A Sentinel that is still finishing its own failover can
    hear that a later failover went back to the old primary. It then adopts the later epoch but keeps
    announcing the replica that it promoted, because sentinelProcessHelloMessage compares the hello
    only with the old primary's address. Such an epoch is not checked, and neither is the epoch of a
    forced failover, which another Sentinel may use too.
    """

    name = "one-primary-a-config-epoch"

    def __init__(self, scenario: Any) -> None:
        super().__init__(scenario)
        self.primaries: dict[int, tuple[int, int]] = {}  # epoch -> Sentinel, primary
        self.excused: set[int] = set()

    def applies(self) -> bool:
        return not may_lose_config(self.scenario)

    @staticmethod
    def watch(replica: Redis) -> Any:
        return replica.sentinel.config_epoch, replica.sentinel.current_master

    def check_state(self, replica: Redis, before: Any, now: Any) -> str:
        epoch, primary = now
        first, theirs = self.primaries.setdefault(epoch, (replica.node, primary))
        failover = replica.sentinel.failover
        if failover.state >= RECONF and (failover.epoch < epoch or failover.is_forced):
            self.excused.add(epoch)
        if primary != theirs and epoch not in self.excused:
            return (
                f"in configuration epoch {epoch}, the Sentinel on node {first} names node {theirs} "
                f"as the primary, and the Sentinel on node {replica.node} names node {primary}"
            )
        return ""


class PriorityZeroNeverLeads(Invariant):
    """Sentinel never promotes a replica with priority 0 (settings.py)."""

    name = "priority-zero-never-leads"

    def applies(self) -> bool:
        return 0 in self.settings.replica_priorities

    @staticmethod
    def watch(replica: Redis) -> Any:
        return replica.sentinel.failover.promoted

    def check_state(self, replica: Redis, before: Any, now: Any) -> str:
        priorities = self.settings.replica_priorities
        if now != NOBODY and priorities and not priorities[now]:
            return f"the Sentinel on node {replica.node} promotes node {now}, which has priority 0"
        return ""


class DurableWhenAcknowledged(storage.DurableWhenAcknowledged):
    """With `appendonly = always`, a response waits until the write is on disk (replica.py)."""

    def applies(self) -> bool:
        return bool(self.settings.appendonly == "always")

    def copies(self) -> int:
        return 1

    def writes_in(self, record: Any) -> Iterable[tuple[str, Any]]:
        return [(record[1].key, written_value(record[1].value))] if record[0] == "aof" else ()


INVARIANTS = (
    SameState,
    OneFailoverPerEpoch,
    KeepsPromises,
    OnePrimaryPerConfigEpoch,
    PriorityZeroNeverLeads,
    DurableWhenAcknowledged,
)
