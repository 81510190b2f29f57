"""A Redis Sentinel, which monitors the servers, votes in failovers and tells clients the primary.

The Sentinel's timer ticks every 52 to 100 ms, because it draws a new `hz` from 10 to 19 each time.

- It pings each process every second, or every `down_after` if that is shorter. It sends INFO to
  each Redis every 10 s, and to a replica every second while the primary is objectively down, a
  failover is running, or that replica's link is down. Every 2 s it sends a hello to each Sentinel
  and to each Redis, which relays the hello to its subscribers.
- A process that has not responded for `down_after` is subjectively down (SDOWN). The Sentinel then
  asks the others every second whether they see the primary down too. If `quorum` Sentinels agree,
  the primary is objectively down (ODOWN), and failover.py takes over.
- A hello with a higher configuration epoch changes the primary (+switch-master).
- A replica that reports itself as a primary is told to follow the real primary (+convert-to-slave)
  at the first INFO after it has been stable for 8 s. That is about 10 s after it becomes reachable
  again. A replica that follows the wrong primary is corrected after `failover_timeout`
  (+fix-slave-config).
- If the clock goes back, or more than 2 s pass between two ticks, the Sentinel enters TILT mode and
  takes no action for 30 s.

The model leaves out scripts and authentication, and saves messages in two ways. Except during the 4
s after a Sentinel subscribes, a Redis relays only the hellos that carry new information, because
the others change nothing and would be most of the traffic. An unanswered INFO is repeated after 1 s
and an unanswered is-master-down-by-addr after 0.5 s, and neither is queued during a connection
attempt. The real Sentinel repeats them at every tick, but all those copies arrive together.

Sources: sentinel.c of Redis 7.0 and "High availability with Redis Sentinel" in its documentation.
"""

from typing import Any, ClassVar

from mypy_extensions import mypyc_attr

from capray.policies.redis.failover import (
    MAX_DESYNC_US,
    NONE,
    RECONF,
    UPDATE_CONFIG,
    WAIT_PROMOTION,
    Failover,
)
from capray.policies.redis.messages import (
    NOBODY,
    Hello,
    Info,
    InfoReply,
    IsMasterDown,
    IsMasterDownReply,
    Pong,
    Publish,
    ReplicaOf,
)
from capray.policies.redis.node_connections import SENTINEL, connection_name
from capray.policies.redis.sentinel_watched_process import (
    DONE,
    IN_PROGRESS,
    INFO_PERIOD_US,
    PING_PERIOD_US,
    PUBLISH_PERIOD_US,
    SENT,
    Watched,
)
from capray.policies.redis.settings import RedisSettings
from capray.replica import LONG_AGO_US, Replica, Stream

ASK_PERIOD_US = 1_000_000
TILT_TRIGGER_US = 2_000_000
TILT_PERIOD_US = 30_000_000
STABLE_US = 4 * PUBLISH_PERIOD_US


@mypyc_attr(allow_interpreted_subclasses=True)
class Sentinel:
    """The Sentinel on one node, with its view of each process, its epochs and its vote."""

    FAILOVER: ClassVar[type[Failover]] = Failover

    def __init__(self, owner: Replica, settings: RedisSettings) -> None:
        self.owner = owner
        self.settings = settings
        self.ping_period_us = min(PING_PERIOD_US, settings.down_after_us)
        self.master = settings.primary
        self.redis = [Watched(node, False, owner) for node in range(owner.nodes)]
        others = [node for node in range(owner.nodes) if node != owner.node]
        self.sentinel_of = {node: Watched(node, True, owner) for node in others}
        self.known = set(others)  # the other nodes that this Sentinel knows
        self.sentinels = list(self.sentinel_of.values())  # the Sentinels on the known nodes
        # The order in which the Sentinel visits the replicas. It is random, because the real
        # Sentinel keeps them in a hash table with a random seed.
        self.order = list(range(owner.nodes))
        for i in range(owner.nodes - 1, 0, -1):
            j = owner.stream.below(i + 1)
            self.order[i], self.order[j] = self.order[j], self.order[i]
        # The epochs, the vote and the primary are saved in sentinel.conf, so they survive a
        # restart.
        self.current_epoch = 0
        self.config_epoch = 0
        self.leader = NOBODY  # this Sentinel's vote
        self.leader_epoch = 0
        self.o_down = False
        self.failover = self.FAILOVER(self)
        self.tilt_since = LONG_AGO_US
        self.others_heard = False  # whether another Sentinel's last response may still be valid
        self.previous = 0
        self.is_running = True

    # ---- starting and restarting -----------------------------------------------------------------
    def boot(self) -> None:
        """Start the Sentinel at the beginning of a trial, already connected to every process.

        All Sentinels send their first pings after `ping_phase`, as if a script had started them
        together. Each Sentinel gets a random phase for its hellos and its INFO commands, because a
        real fault can begin at any point of those periods.
        """
        now = self.owner.now
        published = now - self.owner.stream.below(PUBLISH_PERIOD_US)
        informed = now - self.owner.stream.below(INFO_PERIOD_US)
        phase_us = self._ping_phase_us() % self.ping_period_us
        pinged = now + phase_us - self.ping_period_us if phase_us else now - 2 * PING_PERIOD_US
        for instance in [*self.redis, *self.sentinels]:
            instance.last_ping = instance.last_pong = instance.last_avail = pinged
            instance.published_at = now
            instance.last_publish = published
            instance.info_at = informed
            instance.role_since = instance.master_since = now - INFO_PERIOD_US
            instance.master = NOBODY if instance.node == self.master else self.master
            if self.settings.replica_priorities and not instance.sentinel:
                instance.priority = self.settings.replica_priorities[instance.node]
        self.previous = now
        self._arm()

    def _ping_phase_us(self) -> int:
        """Return the phase of all Sentinels' pings. A real fault begins anywhere between two pings."""
        if self.settings.ping_phase_us is not None:
            return self.settings.ping_phase_us
        if self.owner.is_scripted:
            return 0
        return Stream(self.owner.trial_seed, "ping phase", 0).below(PING_PERIOD_US)

    def reboot(self, journal: list[Any]) -> None:
        """Restart the Sentinel with the epochs, the vote and the primary saved in sentinel.conf."""
        for record in journal:
            if record[0] == "sentinel":
                self.current_epoch, self.config_epoch, self.master, *vote = record[1:]
                self.leader, self.leader_epoch = vote
        for instance in [*self.redis, *self.sentinels]:
            instance.reset(self.owner.now, NOBODY if instance.node == self.master else self.master)
        self.previous = self.owner.now
        self._arm()

    def stop(self) -> None:
        """End this process while its node runs on: stop the timer and close the connections."""
        self.is_running = False
        self.owner.cancel_later(self.on_timer)
        self.failover.end_command("the Sentinel was stopped")
        for instance in [*self.redis, *self.sentinels]:
            instance.reset(self.owner.now, instance.master)

    def _arm(self) -> None:
        self.owner.later(1_000_000 // (10 + self.owner.stream.below(10)), self.on_timer)

    # ---- known nodes -----------------------------------------------------------------------------
    def learn(self, node: int) -> bool:
        """Start to monitor the Redis and the Sentinel on `node`, and return whether they are
        new.
        """
        if node in self.known:
            return False
        self.known.add(node)
        for instance in (self.redis[node], self.sentinel_of[node]):
            instance.reset(self.owner.now, self.master)
        self.sentinels = [self.sentinel_of[peer] for peer in sorted(self.known)]
        return True

    def forget(self, node: int) -> None:
        """Stop monitoring the Redis and the Sentinel on `node`."""
        self.known.discard(node)
        self.sentinels = [self.sentinel_of[peer] for peer in sorted(self.known)]

    def watches(self, node: int) -> bool:
        """Return whether this Sentinel monitors a Redis server on `node`."""
        is_known = node in self.known or node == self.owner.node
        return is_known and node not in self.settings.sentinel_only

    # ---- configuration and votes -----------------------------------------------------------------
    def flush(self) -> None:
        """Save the epochs, the primary and the vote to disk, before any later message is sent.

        If the disk is full, the Sentinel carries on without saving (sentinelFlushConfig).
        """
        if self.owner.is_disk_full:
            return
        epochs, vote = (self.current_epoch, self.config_epoch), (self.leader, self.leader_epoch)
        self.owner.persist(("sentinel", *epochs, self.current_master, *vote))

    @property
    def current_master(self) -> int:
        """The primary that this Sentinel names to clients (SENTINEL get-master-addr-by-name).

        During a failover this is the promoted replica, as soon as INFO has confirmed the promotion.
        """
        return self.failover.promoted if self.failover.state >= RECONF else self.master

    def make_all_due(self) -> None:
        """Make the next tick handle every process."""
        for instance in [*self.redis, *self.sentinels]:
            instance.due = LONG_AGO_US

    def force_hello(self) -> None:
        """Send a hello to every process at the next tick, because the configuration has changed."""
        for instance in [*self.redis, *self.sentinels]:
            instance.last_publish = LONG_AGO_US
        self.make_all_due()

    def vote(self, epoch: int, candidate: int) -> tuple[int, int]:
        """Vote for the first candidate that asks in `epoch`, and return the latest vote and its
        epoch.

        No vote is cast in an epoch that is older than this Sentinel's current epoch. The vote is
        saved to disk before it is sent (sentinelVoteLeader).
        """
        if epoch > self.current_epoch:
            self.current_epoch = epoch
            self.flush()
        if self.leader_epoch < epoch and self.current_epoch <= epoch:
            self.leader, self.leader_epoch = candidate, self.current_epoch
            self.flush()
            # A vote for another Sentinel postpones this Sentinel's own failover, with a random
            # offset.
            if candidate != self.owner.node:
                delay = self.owner.stream.below(MAX_DESYNC_US)
                self.failover.started_at = self.owner.now + delay
        return self.leader, self.leader_epoch

    # ---- the timer -------------------------------------------------------------------------------
    def on_timer(self) -> None:
        """Run one tick: check for TILT mode, and handle each process that is due
        (sentinelTimer).
        """
        now = self.owner.now
        self._arm()
        if not 0 <= now - self.previous <= TILT_TRIGGER_US:
            self.tilt_since = now
        self.previous = now
        acts = now - self.tilt_since > TILT_PERIOD_US
        redis, master = self.redis, self.redis[self.master]
        before = self.o_down or self.failover.state != NONE
        if now >= master.due or before or master.s_down or self.others_heard:
            self._handle_master(now, acts)
            if self.urgent != before:
                self.make_all_due()
        for node in self.order:
            if now >= redis[node].due and node != self.master and self.watches(node):
                self._handle_instance(redis[node], now, acts)
        for instance in self.sentinels:
            if now >= instance.due:
                self._handle_instance(instance, now, acts)
        if self.failover.state == UPDATE_CONFIG:
            self.switch_master(self.failover.promoted)

    def _handle_master(self, now: int, acts: bool) -> None:
        """Monitor the primary, check whether it is objectively down, and advance the failover.

        `acts` is false in TILT mode, in which the Sentinel only monitors.
        """
        master = self.redis[self.master]
        if now >= master.due:
            self._handle_instance(master, now, acts)
        if not acts:
            return
        if master.s_down or self.o_down:
            self._check_objectively_down()
        if self.o_down and self.failover.start_if_needed(now):
            self.ask_others(now, forced=True)
        self.failover.step(now)
        if master.s_down:
            self.ask_others(now)
        elif self.others_heard:
            self._forget_old_answers(now)

    def _handle_instance(self, instance: Watched, now: int, acts: bool) -> None:
        """Reconnect to one process, send its periodic commands and check whether it is down.

        `acts` is false in TILT mode, which skips the checks (sentinelHandleRedisInstance).
        """
        settings, info_us = self.settings, 0 if instance.sentinel else self._info_period(instance)
        closed = instance.disconnected
        if closed:
            instance.reconnect(now)
        if not (closed and instance.disconnected):
            self._send_periodic(instance, now, info_us)
        if acts:
            instance.check_links(now, settings.down_after_us)
            instance.check_down(now, settings, instance is self.redis[self.master])
        instance.due = instance.next_due(now, settings, info_us) if acts else now

    @property
    def urgent(self) -> bool:
        """Whether the primary is objectively down or a failover is running."""
        return self.o_down or self.failover.state != NONE

    def _info_period(self, instance: Watched) -> int:
        return (
            PING_PERIOD_US
            if instance.node != self.master and (instance.link_down_us or self.urgent)
            else INFO_PERIOD_US
        )

    def _send_periodic(self, instance: Watched, now: int, info_us: int) -> None:
        if (
            info_us
            and now - instance.info_at > info_us
            and now - instance.info_asked > PING_PERIOD_US
        ):
            instance.info_asked = now
            instance.post(Info())
        period = self.ping_period_us
        if now - instance.last_pong > period and now - instance.last_ping > period // 2:
            instance.ping(now)
        if now - instance.last_publish > PUBLISH_PERIOD_US:
            instance.last_publish = now
            hello, me = Hello if instance.sentinel else Publish, self.owner.node
            instance.post(hello(me, self.current_epoch, self.current_master, self.config_epoch))

    # ---- is the primary down? --------------------------------------------------------------------
    def _check_objectively_down(self) -> None:
        agree = 1 + sum(instance.says_down for instance in self.sentinels)
        self.o_down = self.redis[self.master].s_down and agree >= self.settings.quorum

    def ask_others(self, now: int, forced: bool = False) -> None:
        """Ask the other connected Sentinels whether the primary is down, and for their votes in a
        failover.

        A Sentinel that was asked or has responded recently is skipped unless `forced` is true
        (sentinelAskMasterStateToOtherSentinels).
        """
        candidate = self.owner.node if self.failover.state != NONE else NOBODY
        self._forget_old_answers(now)
        for instance in self.sentinels:
            recent = (
                now - instance.answered_at < ASK_PERIOD_US
                or now - instance.asked_at < ASK_PERIOD_US // 2
            )
            if instance.disconnected or (recent and not forced):
                continue
            instance.asked_at = now
            instance.post(IsMasterDown(self.master, self.current_epoch, candidate))

    def _forget_old_answers(self, now: int) -> None:
        """Discard the other Sentinels' reports and votes that are more than 5 s old.

        As in sentinel.c, this also happens while the primary is reachable and nobody is being
        asked.
        """
        self.others_heard = False
        for instance in self.sentinels:
            if now - instance.answered_at > 5 * ASK_PERIOD_US:
                instance.says_down = False
                instance.leader = NOBODY
            else:
                self.others_heard = True

    def on_is_master_down(self, src: int, message: IsMasterDown) -> None:
        """Tell another Sentinel whether the primary seems down, and vote if it asks for a vote.

        If the request names a different primary, the response says "not down" and has no vote. In
        TILT mode, the response also says "not down".
        """
        known = message.master == self.master
        tilt = self.owner.now - self.tilt_since <= TILT_PERIOD_US
        down = known and not tilt and self.redis[self.master].s_down
        leader, epoch = (NOBODY, 0)
        if known and message.candidate != NOBODY:
            leader, epoch = self.vote(message.epoch, message.candidate)
        reply = IsMasterDownReply(down, leader, epoch)
        self.owner.send_named(src, connection_name(SENTINEL, src), reply)

    def on_is_master_down_reply(self, src: int, message: IsMasterDownReply) -> None:
        """Record whether another Sentinel considers the primary down, and whom it voted for."""
        instance = self.sentinel_of[src]
        instance.answered_at = self.owner.now
        instance.says_down = message.down
        self.others_heard = True
        if message.leader != NOBODY:
            instance.leader, instance.leader_epoch = message.leader, message.epoch

    # ---- hellos ----------------------------------------------------------------------------------
    def on_hello(self, src: int, message: Hello) -> None:
        """Adopt a hello's epoch and primary if they are newer (sentinelProcessHelloMessage)."""
        if message.sender == self.owner.node or (
            message.relayed and not self.redis[src].hears(self.owner.now)
        ):
            return
        if message.epoch > self.current_epoch:
            self.current_epoch = message.epoch
            self.flush()
        if message.config_epoch > self.config_epoch:
            self.config_epoch = message.config_epoch
            if message.master != self.master:
                self.switch_master(message.master)
            else:
                self.flush()

    def switch_master(self, master: int) -> None:
        """Make `master` the monitored primary, and reset the state of every Redis (+switch-master).

        From now on the Sentinel treats the old primary as a replica.
        """
        now = self.owner.now
        self.master = master
        self.o_down = False
        self.failover.reset()
        self.leader = NOBODY
        for instance in self.redis:
            instance.reset(now, NOBODY if instance.node == master else master)
        for instance in self.sentinels:
            instance.says_down, instance.leader = False, NOBODY
        self.flush()

    # ---- responses -------------------------------------------------------------------------------
    def on_pong(self, src: int, message: Pong) -> None:
        """Record that a Redis or another Sentinel has responded to a ping."""
        instance = self.sentinel_of[src] if message.sentinel else self.redis[src]
        instance.pong(self.owner.now, message.quiet_us, message.is_error)

    def on_info(self, src: int, message: InfoReply) -> None:
        """Update the state of a Redis from its INFO response (sentinelRefreshInstanceInfo).

        The response can confirm a promotion or a reconfiguration. A server that has wrongly acted
        as a primary for 8 s, or has followed the wrong primary for `failover_timeout`, is told to
        follow the right primary if that primary is up. In TILT mode, the Sentinel only records the
        state.
        """
        now, instance = self.owner.now, self.redis[src]
        instance.info_at, instance.due = now, LONG_AGO_US
        if (message.master == NOBODY) != (instance.master == NOBODY):
            instance.role_since = now
        if message.master != instance.master:
            instance.master, instance.master_since = message.master, now
        instance.link_up, instance.link_down_us = message.link_up, message.link_down_us
        instance.runid = message.runid
        # Only a replica reports slave_priority and slave_repl_offset.
        if message.master != NOBODY:
            instance.priority, instance.offset = message.priority, message.offset
        if src == self.master or now - self.tilt_since <= TILT_PERIOD_US:
            return
        if instance.master == NOBODY:
            if instance.promoted and self.failover.state == WAIT_PROMOTION:
                self.failover.promotion_seen(now)
            elif (
                not instance.promoted
                and self._looks_sane(now)
                and self._no_down_for(instance, STABLE_US)
                and now - instance.role_since > STABLE_US
            ):
                instance.send(ReplicaOf(self.master))
            return
        wait = self.settings.failover_timeout_us
        astray = (
            instance.master not in (self.master, self.current_master)
            and instance.reconf != SENT
            and now - instance.master_since > wait
        )
        if astray and self._looks_sane(now) and self._no_down_for(instance, wait):
            instance.send(ReplicaOf(self.master))
        if instance.reconf == SENT and instance.master == self.failover.promoted:
            instance.reconf = IN_PROGRESS
        if instance.reconf == IN_PROGRESS and instance.link_up:
            instance.reconf = DONE

    def _looks_sane(self, now: int) -> bool:
        """Return whether the primary is up and has recently reported that it is a primary."""
        master = self.redis[self.master]
        return (
            master.master == NOBODY
            and not master.s_down
            and not self.o_down
            and now - master.info_at < 2 * INFO_PERIOD_US
        )

    def _no_down_for(self, instance: Watched, us: int) -> bool:
        """Return whether more than `us` has passed since the process was last marked down."""
        return self.owner.now - instance.s_down_since > us

    # ---- links -----------------------------------------------------------------------------------
    def connected(self, peer: int, name: str) -> None:
        """Handle the opening of the connection `name` to the Redis or the Sentinel on `peer`."""
        for instance in (self.redis[peer], self.sentinel_of[peer]):
            instance.connected(name, self.owner.now)

    def disconnected(self, peer: int, name: str) -> None:
        """Handle the reset or refusal of the connection `name` to a process on `peer`."""
        for instance in (self.redis[peer], self.sentinel_of[peer]):
            instance.disconnected_from(name)
