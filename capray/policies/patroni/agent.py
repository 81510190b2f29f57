"""The agent beside a PostgreSQL: patroni/ha.py (Ha), async_executor.py, dcs/etcd3.py,
postgresql/rewind.py; 3.0.2 and 4.1.

Decides: when its PostgreSQL is promoted, demoted, made to follow, rewound, copied from another.
May not know: the log, connections, how etcd agrees.

- Each method is one of Ha's, and its docstring names it.
- What takes long is handed to a thread beside the loop, `action`, of which there is one; the turns
  go on meanwhile, and keep the leader key.
- A demotion because etcd is unreachable runs in that thread. The next turn finds it busy, demotes
  too, and so waits until the server has stopped.
- Left out: pause, switchover, cascades, standby clusters, watchdogs, tags,
  `create_replica_methods`, the checkpoint that a rewind waits for, and 4.1's look at the timeline
  of a primary that finds no leader.
"""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Any

from capray.policies.common.generator_threads import Thread, Wait
from capray.policies.patroni.etcd_client import Client, Unreachable
from capray.policies.patroni.etcd_keyspace import Delete, Put
from capray.policies.patroni.etcd_member import Answered, Changed
from capray.policies.patroni.managed_postgres import STARTING, STOPPED, Instance
from capray.policies.patroni.members import FAILSAFE, LEADER, Look, Looked, Members
from capray.policies.patroni.settings import PatroniSettings
from capray.policies.patroni.synchronous import SynchronousMode
from capray.policies.postgres.backup import RECORD_BYTES, STOPPED_FOR_GOOD, Backup, Fetch, Part
from capray.policies.postgres.server import PRIMARY, PROMOTING
from capray.replica import Message

if TYPE_CHECKING:
    from capray.policies.patroni.replica import Patroni

# pg_ctl promote, until the server takes writes: the least and the most that it took on 15.18 and
# two busy processors
PROMOTION_US = 300_000, 600_000
STATUS = "status"  # the key that says up to where the primary's log goes
HEAD_START_US = 2_000_000  # demote: what a leader that gives its key up leaves to the others


class Agent:
    """The Patroni beside one PostgreSQL."""

    SYNCHRONOUS = SynchronousMode

    def __init__(
        self, owner: Patroni, instance: Instance, etcd: tuple[int, ...], lease: int
    ) -> None:
        """`etcd`: the nodes with a member, the one to ask first in front; `lease`: as Client has
        it."""
        self.owner = owner
        self.settings: PatroniSettings = owner.settings
        self.threads = owner.threads
        self.instance = instance
        self.client = Client(owner, etcd, lease, self.key_changed)
        self.members = Members(self)
        self.synchronous = self.SYNCHRONOUS(self)
        self.backup = Backup(instance, owner.threads)
        self.handlers: dict[type[Message], Any] = {
            Answered: self.client.answered,
            Changed: self.client.changed,
            Look: self.members.on_look,
            Looked: self.members.answered,
            Fetch: self.backup.on_fetch,
            Part: self.backup.on_part,
        }
        self.woken = False
        self.leader = -1  # as this turn knows it
        # from its new primary: look before following it (trigger_check_diverged_lsn)
        self.may_differ = False
        self.starts_since: int | None = None  # of the start or the recovery that is under way

    # ---- turns -----------------------------------------------------------------------------------
    def boot(self) -> Thread[None]:
        """Its process starts, which takes half as long as a PostgreSQL's start by Patroni: that
        begins with the same Python anew (postmaster.py, PostmasterProcess.start). Measured: 0.4 s
        of a processor each."""
        yield Wait("", self.instance.start_takes() // 2)
        self.client.start_watch(self.client.base)
        yield from self.run(self.owner.now)

    def run(self, due: int) -> Thread[None]:
        """One turn each `loop_wait` from `due` on, and whenever something has changed.

        schedule_next_run reads time.time(), so where that is set back the next turn comes later."""
        while True:
            yield from self.turn()
            due += self.settings.loop_wait_us
            if due <= self.owner.now:
                due = self.owner.now
                yield Wait("", 1000)
                continue
            if not self.woken:
                yield Wait("wake", due - self.owner.now)
            if self.woken:
                due, self.woken = self.owner.now, False

    def wake(self) -> None:
        """The next turn begins at once."""
        self.woken = True
        self.threads.tell("wake")

    def key_changed(self, key: str) -> None:
        """A key has another value: the leader's, or the primary's position in the log
        (KVCache._process_event)."""
        mine = self.client.value(LEADER) == self.owner.node
        if not mine and key in (LEADER, STATUS):
            self.wake()

    def turn(self) -> Thread[None]:
        """_run_cycle."""
        try:
            yield from self.load()
            if self.owner.node not in self.members.listed:
                yield from self.members.touch()
            if self.threads.alive("action"):
                yield from self.wait_for_action()
            elif self.instance.is_empty:
                yield from self.bootstrap()
            elif self.instance.process == STOPPED:
                yield from self.recover()
            elif self.leader < 0:
                yield from self.race()
            else:
                yield from self.go_on()
        except Unreachable:
            yield from self.without_store()
        else:
            yield from self.members.touch()

    def load(self) -> Thread[None]:
        """load_cluster_from_dcs."""
        yield from self.client.load()
        self.leader = self.members.leader()

    @property
    def has_lock(self) -> bool:
        """Whether the leader key says so."""
        return self.leader == self.owner.node

    # ---- the leader key --------------------------------------------------------------------------
    @property
    def compares(self) -> bool:
        """Whether the key is kept only where nobody else has it by now: 3.0.2 puts it anyway
        (_update_leader)."""
        return self.settings.version == "4.1.5"

    def hold_lock(self) -> Thread[bool]:
        """update_lock: whether it is held still. Raises Unreachable."""
        if not self.has_lock:
            return False
        client = self.client
        until = self.owner.now + self.settings.retry_timeout_us
        yield from client.keep_lease(force=True, until=until)
        held = client.cells.get(LEADER)
        if held is None or held.lease != client.lease:
            put = Put(LEADER, self.owner.node, client.lease, held=self.compares)
            if not (yield from client.submit(put, until)):
                return False
        yield from client.publish(STATUS, self.instance.log.lsn)
        if self.settings.failsafe_mode:
            members = sorted(self.members.listed | {self.owner.node})
            yield from client.publish(FAILSAFE, members)
        return True

    def take_lock(self) -> Thread[bool]:
        """acquire_lock: the key, if nobody has it."""
        until = self.owner.now + self.settings.retry_timeout_us
        yield from self.client.keep_lease(until=until)
        put = Put(LEADER, self.owner.node, self.client.lease, revision=0)
        return (yield from self.client.submit(put, until))

    def release_lock(self) -> Thread[None]:
        """release_leader_key_voluntarily."""
        held = self.client.cells.get(LEADER)
        if held is not None and held.value == self.owner.node:
            yield from self.client.submit(Delete(LEADER, held.revision))

    # ---- with a leader, without one --------------------------------------------------------------
    def go_on(self) -> Thread[None]:
        """process_healthy_cluster."""
        if not self.has_lock:
            yield from self.follow()
        elif (yield from self.hold_lock()):
            yield from self.lead()
        elif self.instance.leads:
            yield from self.demote(fast=False)

    def race(self) -> Thread[None]:
        """process_unhealthy_cluster."""
        if (yield from self.is_healthiest()) and (yield from self.take_lock()):
            yield from self.load()
            yield from self.lead()
        else:
            yield from self.load()
            yield from self.follow()

    def is_healthiest(self) -> Thread[bool]:
        """is_healthiest_node: not too far behind, and nobody who answers within 2 s is ahead. Who
        is not on the list of failsafe_mode stays out."""
        me, members = self.owner.node, self.members
        if self.instance.state == PRIMARY:
            return True
        failsafe = self.settings.failsafe_mode and self.client.value(FAILSAFE) or ()
        if (failsafe and me not in failsafe) or not self.synchronous.may_race(me):
            return False
        mine = self.instance.log.lsn
        if self.lags(mine):
            return False
        others = members.known.union(members.listed, failsafe) - {me}
        asked = [node for node in others if self.synchronous.may_race(node)]
        for node, other in (yield from members.ask(asked)).items():
            if other.primary or (other.lsn > mine and not self.synchronous.led(node)):
                return False
        return True

    def lags(self, lsn: int) -> bool:
        """is_lagging: whether a log that ends here is too far behind the last primary's."""
        lag: int = (self.client.value(STATUS) or 0) - lsn
        return lag * RECORD_BYTES > self.settings.maximum_lag_on_failover

    def lead(self) -> Thread[None]:
        """enforce_primary_role."""
        if self.instance.state == PRIMARY:
            self.instance.senders.keep_slots_but(self.members.slotless())
            yield from self.synchronous.process()
        elif (yield from self.synchronous.take_over(self.owner.node)):
            self.threads.start("action", self.promote())

    def promote(self) -> Thread[None]:
        """promote."""
        self.may_differ = False
        least, most = PROMOTION_US
        yield Wait("", least + self.owner.stream.below(most - least + 1))
        self.instance.promote()
        while self.instance.state == PROMOTING:
            yield Wait("server")
        self.wake()

    # ---- following -------------------------------------------------------------------------------
    def follow(self) -> Thread[None]:
        """follow: the leader, or nobody; a primary without the key is stopped first. A standby that
        gets another leader may be ahead of it: the next turn looks."""
        if self.instance.leads:
            yield from self.demote(fast=False)
        elif not (yield from self.rewind()):
            self.may_differ |= self.instance.upstream != self.leader
            self.instance.follow(self.leader)

    def rewind(self) -> Thread[bool]:
        """_handle_rewind_or_reinitialize: whether it is under way."""
        if not (self.settings.use_pg_rewind and self.may_differ and self.leader >= 0):
            return False
        leader = (yield from self.members.ask([self.leader], with_log=True)).get(self.leader)
        if leader is None or not leader.primary:
            return False
        self.may_differ = False
        if not self.instance.diverged(leader.timeline, leader.forks):
            return False
        self.instance.stop(fast=True)
        yield Wait("", self.instance.start_takes())
        self.instance.copy_branch(leader.timeline, leader.forks, leader.records)
        self.wake()
        return True

    # ---- a server that is down -------------------------------------------------------------------
    def recover(self) -> Thread[None]:
        """recover: start a server that is down, as a standby: whoever has the key is promoted at
        the next turn. One that has crashed may have to do its recovery first, in single-user mode
        (_handle_crash_recovery). 4.1.5 starts a killed primary that has the key as what it was."""
        leads, patience = (yield from self.hold_lock()), self.settings.primary_start_timeout_us
        if leads and not patience and (yield from self.another_could_lead()):
            yield from self.give_way()
        elif leads and patience and self.instance.killed and self.settings.version == "4.1.5":
            self.threads.start("action", self.timed(self.instance.start_as_primary()))
        elif self.instance.crashed and (self.leader < 0 or self.settings.use_pg_rewind):
            self.threads.start("action", self.timed(self.recover_from_crash()))
        elif self.has_lock or not (yield from self.rewind()):
            self.threads.start("action", self.start(-1 if self.has_lock else self.leader))

    def recover_from_crash(self) -> Thread[None]:
        """_handle_crash_recovery."""
        yield Wait("", self.instance.start_takes())
        self.instance.crashed = self.instance.killed = False

    def start(self, upstream: int) -> Thread[None]:
        """follow: start the server as a standby."""
        yield from self.timed(self.instance.start(upstream))

    def timed(self, start: Thread[None]) -> Thread[None]:
        """A start or a recovery, whose time the turns watch; the next begins when it is over."""
        self.starts_since = self.owner.now
        yield from start
        self.starts_since = None
        self.wake()

    def wait_for_action(self) -> Thread[None]:
        """handle_long_action_in_progress, handle_starting_instance: the key is kept, but no longer
        than primary_start_timeout where another could lead. Without it no primary comes up."""
        if not (yield from self.hold_lock()):
            if self.instance.killed and self.instance.process == STARTING:
                yield from self.give_way()
        elif self.is_overdue and (yield from self.another_could_lead()) and self.is_overdue:
            yield from self.give_way()

    @property
    def is_overdue(self) -> bool:
        """Whether a start or a recovery has taken primary_start_timeout."""
        since = self.starts_since
        return (
            since is not None and self.owner.now - since >= self.settings.primary_start_timeout_us
        )

    def another_could_lead(self) -> Thread[bool]:
        """is_failover_possible: a member that may be promoted answers, and is not far behind."""
        asked = [node for node in self.members.others if self.synchronous.may_race(node)]
        answers = yield from self.members.ask(asked)
        return any(other.serves and not self.lags(other.lsn) for other in answers.values())

    def give_way(self) -> Thread[None]:
        """demote, `immediate`: what was starting is ended, the key is given up, and the server
        starts as a standby."""
        self.threads.end("action")
        self.starts_since, self.may_differ = None, True
        self.instance.process, self.instance.crashed, self.instance.killed = STOPPED, False, False
        if self.has_lock:
            yield from self.release_lock()
            yield Wait("", HEAD_START_US)
            yield from self.load()
        self.threads.start("action", self.start(-1 if self.has_lock else self.leader))

    def bootstrap(self) -> Thread[None]:
        """A turn without data: the leader's are copied; the leader key is given back first."""
        if self.has_lock:
            yield from self.release_lock()
        elif self.leader >= 0:
            self.threads.start("action", self.clone(self.leader))

    def clone(self, leader: int) -> Thread[None]:
        """clone, by pg_basebackup (postgresql/bootstrap.py, basebackup)."""
        if (yield from self.backup.copy(leader)):
            yield from self.start(leader)

    # ---- demotion --------------------------------------------------------------------------------
    def demote(self, fast: bool) -> Thread[None]:
        """demote: `offline` is a fast shutdown, that waits for standbys, then a start as a standby
        of nobody; `immediate-nolock` waits for nobody."""
        self.may_differ = True
        self.instance.stop(fast)
        while self.instance.process not in (STOPPED, STARTING, ""):
            yield Wait("server")
        if not fast:
            yield from self.load()
        if self.instance.process == STOPPED and fast:
            yield from self.instance.start(-1)
        elif self.instance.process == STOPPED:
            self.threads.start("action", self.start(-1 if self.has_lock else self.leader))
        while fast and self.instance.process == STARTING:  # the other thread's doing
            yield Wait("server")

    def without_store(self) -> Thread[None]:
        """_handle_dcs_error."""
        if not self.instance.leads:
            return
        if self.settings.failsafe_mode and (yield from self.all_agree()):
            return
        if self.threads.alive("action"):
            yield from self.demote(fast=True)
        else:
            self.threads.start("action", self.demote(fast=True))

    def all_agree(self) -> Thread[bool]:
        """check_failsafe_topology: every member that the store knew says that it follows this
        one."""
        known = self.client.value(FAILSAFE) or ()
        others = set(known) - {self.owner.node}
        answers = yield from self.members.ask(others, failsafe=True)
        accepted = {node for node, answer in answers.items() if not answer.primary}
        return self.owner.node in known and accepted == others

    def shut_down(self) -> Thread[None]:
        """shutdown: stop the server for good; the leader key is free once it is down."""
        self.instance.stop(fast=True)
        while self.instance.process not in (STOPPED, ""):
            yield Wait("server")
        with suppress(Unreachable):
            yield from self.release_lock()
        self.owner.exit(STOPPED_FOR_GOOD, removed=True)
