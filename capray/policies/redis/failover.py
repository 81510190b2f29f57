"""The failover state machine of a Redis Sentinel.

sentinel.py starts a failover when the primary is objectively down, and then advances it by at most
one state per timer tick:

- WAIT_START: The Sentinel waits for the votes of a majority of all Sentinels, and of at least
  `quorum`, in this epoch.
- SELECT: It chooses the replica to promote.
- SEND_NOONE: It sends REPLICAOF NO ONE to that replica.
- WAIT_PROMOTION: It waits until INFO shows the replica as a primary.
- RECONF: It points the other replicas to the new primary, `parallel_syncs` at a time. An
  unreachable replica also occupies one of these slots.
- UPDATE_CONFIG: It starts to monitor the new primary.

An election without a winner ends after 10 s, or after `failover_timeout` if that is shorter. After
starting a failover or voting for another Sentinel, a Sentinel waits twice `failover_timeout` before
it starts a new failover.

SENTINEL FAILOVER forces a failover, which needs neither a primary that is down nor any votes.
Nothing pauses the old primary, so the writes that it accepts after the promotion are lost.

Source: the sections "FAILOVER" and "Failover state machine implementation" in sentinel.c of Redis
7.0.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from capray.policies.redis.messages import NOBODY, ReplicaOf
from capray.policies.redis.sentinel_watched_process import (
    DONE,
    INFO_PERIOD_US,
    NOT_SENT,
    PING_PERIOD_US,
    SENT,
    Watched,
)
from capray.replica import LONG_AGO_US, Action, majority

if TYPE_CHECKING:
    from capray.policies.redis.sentinel import Sentinel

NONE, WAIT_START, SELECT, SEND_NOONE, WAIT_PROMOTION, RECONF, UPDATE_CONFIG = range(7)
ELECTION_TIMEOUT_US = 10_000_000
MAX_DESYNC_US = 1_000_000
RECONF_TIMEOUT_US = 10_000_000
NO_GOOD_REPLICA = "no replica is suitable for promotion (NOGOODSLAVE)"
ABORTED = "Sentinel could not promote a replica"
CANNOT_NAME = "SENTINEL FAILOVER cannot name a replica, which replica_priorities selects"


def voted_leader(votes: list[int], own: int, voters: int, quorum: int) -> int:
    """Return the Sentinel that has a majority of `voters` and at least `quorum` votes, or -1.

    `votes` are the votes of the other Sentinels and `own` is this Sentinel's vote. A vote of -1 is
    an abstention.
    """
    cast = [vote for vote in [*votes, own] if vote != NOBODY]
    best = max(sorted(set(cast)), key=cast.count, default=NOBODY)
    return best if best != NOBODY and cast.count(best) >= max(majority(voters), quorum) else NOBODY


class Failover:
    """One Sentinel's attempt to replace a failed primary with one of its replicas."""

    def __init__(self, sentinel: Sentinel) -> None:
        self.sentinel = sentinel
        self.settings = sentinel.settings
        self.owner = sentinel.owner
        self.command: Action | None = None  # the SENTINEL FAILOVER that forced this failover
        self.reset()

    def reset(self) -> None:
        """Forget the current failover and the time of the last attempt, as for a new primary."""
        self.end_command()
        self.is_forced = False
        self.state = NONE
        self.epoch = 0
        self.started_at = LONG_AGO_US
        self.wait_until = 0
        self.changed_at = 0
        self.promoted = NOBODY

    def start_if_needed(self, now: int) -> bool:
        """Start a failover in a new epoch unless one is running or recent, and return whether it
        started.

        The caller has found the primary objectively down (sentinelStartFailoverIfNeeded).
        """
        if self.state != NONE or now - self.started_at < 2 * self.settings.failover_timeout_us:
            return False
        self._start(now)
        return True

    def force(self, command: Action) -> None:
        """Run SENTINEL FAILOVER. The action lasts until this Sentinel monitors the new primary."""
        refusal = CANNOT_NAME if command.to != NOBODY else self.start_forced()
        if refusal:
            self.owner.finish_action(command, refusal)
        else:
            self.command = command

    def start_forced(self) -> str:
        """Start a failover that needs no votes. Return the reason for a refusal, or ""."""
        now = self.owner.now
        if not self.sentinel.is_running:
            return "the Sentinel is not running"
        if self.state != NONE:
            return "a failover is already in progress (INPROG)"
        if self.best_replica(now) is None:
            return NO_GOOD_REPLICA
        self._start(now)
        self.is_forced = True
        self.sentinel.make_all_due()
        return ""

    def end_command(self, why: str = "") -> None:
        """Report the end of a forced failover, with the reason `why` if it has failed."""
        if self.command is not None:
            self.owner.finish_action(self.command, why)
            self.command = None

    def _start(self, now: int) -> None:
        sentinel, stream = self.sentinel, self.owner.stream
        sentinel.current_epoch += 1
        sentinel.flush()
        self.epoch, self.is_forced = sentinel.current_epoch, False
        self.started_at = now + stream.below(MAX_DESYNC_US)
        self.wait_until = (
            now
            + self.settings.failover_delay_us
            + stream.below(self.settings.failover_delay_jitter_us + 1)
        )
        self._go(WAIT_START)

    def _go(self, state: int) -> None:
        self.state = state
        self.changed_at = self.owner.now

    def _abort(self) -> None:
        self.end_command(ABORTED)
        if self.promoted != NOBODY:
            self.sentinel.redis[self.promoted].promoted = False
        self.promoted = NOBODY
        self._go(NONE)

    def step(self, now: int) -> None:
        """Advance the failover by at most one state (sentinelFailoverStateMachine)."""
        timeout_us = self.settings.failover_timeout_us
        if self.state == WAIT_START and now >= self.wait_until:
            began = max(self.started_at, self.wait_until)
            if self._leader() == self.owner.node or self.is_forced:
                self._go(SELECT)
            elif now - began > min(ELECTION_TIMEOUT_US, timeout_us):
                self._abort()
        elif self.state == SELECT:
            best = self.best_replica(now)
            if best is None:
                self._abort()
                return
            best.promoted = True
            self.promoted = best.node
            self._go(SEND_NOONE)
        elif self.state == SEND_NOONE and not self.sentinel.redis[self.promoted].disconnected:
            self.sentinel.redis[self.promoted].send(ReplicaOf(NOBODY))
            self._go(WAIT_PROMOTION)
        elif self.state in (SEND_NOONE, WAIT_PROMOTION) and now - self.changed_at > timeout_us:
            self._abort()
        elif self.state == RECONF:
            self._reconfigure_next(now)

    def _leader(self) -> int:
        """Cast this Sentinel's vote, and return the winner of the election or -1.

        The Sentinel votes for the candidate with the most votes so far, or for itself if nobody has
        voted (sentinelGetLeader).
        """
        sentinel = self.sentinel
        now_at = sentinel.current_epoch
        votes = [peer.leader for peer in sentinel.sentinels if peer.leader_epoch == now_at]
        favourite = max(sorted(set(votes) - {NOBODY}), key=votes.count, default=self.owner.node)
        own, epoch = sentinel.vote(self.epoch, favourite)
        own = own if epoch == self.epoch else NOBODY
        return voted_leader(votes, own, len(sentinel.sentinels) + 1, self.settings.quorum)

    def best_replica(self, now: int) -> Watched | None:
        """Return the replica to promote, or None if no replica is eligible (sentinelSelectSlave).

        A replica is eligible if it has responded recently, its priority is not 0, and its
        replication link has not been down for too long. Among these replicas, the lowest priority
        number wins, then the highest replication offset, then the lowest run ID.
        """
        sentinel = self.sentinel
        master = sentinel.redis[sentinel.master]
        longest = 10 * self.settings.down_after_us + (
            now - master.s_down_since if master.s_down else 0
        )
        validity = 5 * PING_PERIOD_US if master.s_down else 3 * INFO_PERIOD_US
        eligible = [
            replica
            for replica in sentinel.redis
            if replica.node != sentinel.master
            and sentinel.watches(replica.node)
            and not replica.s_down
            and not replica.disconnected
            and replica.priority
            and now - replica.last_avail <= 5 * PING_PERIOD_US
            and now - replica.info_at <= validity
            and replica.link_down_us <= longest
        ]
        return min(
            eligible,
            key=lambda replica: (replica.priority, -replica.offset, replica.runid),
            default=None,
        )

    def promotion_seen(self, now: int) -> None:
        """Announce the new primary under this failover's epoch, once INFO confirms the
        promotion.
        """
        self.sentinel.config_epoch = self.epoch
        self._go(RECONF)
        self.sentinel.flush()
        self.sentinel.force_hello()

    def _reconfigure_next(self, now: int) -> None:
        """Point further replicas to the new primary, up to `parallel_syncs` at a time.

        An unreachable replica also occupies a slot. If INFO does not show within 10 s that a
        replica follows the new primary, the replica counts as done. It then gets the command once
        more if it is connected (sentinelFailoverReconfNextSlave).
        """
        sentinel = self.sentinel
        replicas = [
            sentinel.redis[node]
            for node in sentinel.order
            if node not in (sentinel.master, self.promoted) and sentinel.watches(node)
        ]
        busy = sum(replica.reconf not in (NOT_SENT, DONE) for replica in replicas)
        for replica in replicas:
            if busy >= self.settings.parallel_syncs:
                break
            if replica.late:
                continue
            if replica.reconf == SENT and now - replica.reconf_at > RECONF_TIMEOUT_US:
                replica.late, replica.reconf = True, NOT_SENT
            if replica.reconf == NOT_SENT and not replica.disconnected:
                replica.send(ReplicaOf(self.promoted))
                replica.reconf, replica.reconf_at = SENT, now
                busy += 1
        self._detect_end(now, replicas)

    def _detect_end(self, now: int, replicas: list[Watched]) -> None:
        """End the reconfiguration once each replica is done or down, or `failover_timeout` is over.

        The reconfiguration does not end while the promoted replica is down
        (sentinelFailoverDetectEnd).
        """
        if self.sentinel.redis[self.promoted].s_down:
            return
        timeout = now - self.changed_at > self.settings.failover_timeout_us
        if timeout:
            for replica in replicas:
                if replica.reconf == NOT_SENT and not replica.late and not replica.disconnected:
                    replica.send(ReplicaOf(self.promoted))
        if timeout or all(
            replica.reconf == DONE or replica.late or replica.s_down for replica in replicas
        ):
            self._go(UPDATE_CONFIG)
