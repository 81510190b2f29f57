"""The Patroni agent, whose HA loop promotes, demotes, rewinds and clones one PostgreSQL server.

Most methods correspond to a method of Patroni's class `Ha`, which the docstring names. Methods that
wait are generators, run as threads by generator_threads.py.

Promotions, starts and base backups run in a single background thread named `action`, while the loop
continues and renews the leader key. A demotion because etcd is unreachable also runs in that
thread. The next cycle finds the thread busy and demotes too, so the loop blocks until the server
has stopped.

These features are not modelled: pause, cascading replication, standby clusters, watchdogs, tags,
`create_replica_methods`, the checkpoint that a rewind waits for, and the timeline check that 4.1
makes on a primary that finds no leader. handover.py has the clean shutdown and the switchover.

Sources: ha.py, async_executor.py, dcs/etcd3.py and postgresql/rewind.py of Patroni 3.0.2 and 4.1.
"""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Any

from capray.policies.common.generator_threads import Thread, Wait
from capray.policies.patroni.etcd_client import Client, Unreachable
from capray.policies.patroni.etcd_keyspace import Delete, Put
from capray.policies.patroni.etcd_member import Answered, Changed
from capray.policies.patroni.handover import HEAD_START_US, Handover
from capray.policies.patroni.managed_postgres import STARTING, Instance
from capray.policies.patroni.members import FAILSAFE, LEADER, STATUS, Look, Looked, Members
from capray.policies.patroni.settings import PatroniSettings
from capray.policies.patroni.synchronous import SynchronousMode
from capray.policies.postgres.backup import RECORD_BYTES, STOPPED_FOR_GOOD, Backup, Fetch, Part
from capray.policies.postgres.server import PRIMARY, PROMOTING, STOPPED
from capray.replica import Message

if TYPE_CHECKING:
    from capray.policies.patroni.replica import Patroni

# The shortest and longest time from pg_ctl promote until the server accepted writes, measured on
# PostgreSQL 15.18 with two busy CPUs.
PROMOTION_US = 300_000, 600_000


class Agent:
    """The Patroni process that manages one PostgreSQL server."""

    SYNCHRONOUS = SynchronousMode

    def __init__(
        self, owner: Patroni, instance: Instance, etcd: tuple[int, ...], lease: int
    ) -> None:
        """Create the agent that manages the PostgreSQL server `instance`.

        `etcd` lists the etcd nodes in order of preference. `lease` is a lease ID, or 0.
        """
        self.owner = owner
        self.settings: PatroniSettings = owner.settings
        self.threads = owner.threads
        self.instance = instance
        self.client = Client(owner, etcd, lease, self.key_changed)
        self.members = Members(self)
        self.synchronous = self.SYNCHRONOUS(self)
        self.handover = Handover(self)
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
        self.has_rest_api = True  # whether the process has reached etcd since its start
        self.leader = -1  # the leader as of the current cycle, or -1
        # whether to check for divergence before following a primary (trigger_check_diverged_lsn)
        self.may_differ = False
        self.starts_since: int | None = None  # when the running start or recovery began

    # ---- the HA loop -----------------------------------------------------------------------------
    def boot(self) -> Thread[None]:
        """Wait for the Patroni process to start, and then run the HA loop.

        Starting Patroni takes half as long as starting PostgreSQL through Patroni, because that
        first launches another Python process (postmaster.py, PostmasterProcess.start). Each step
        was measured at 0.4 s of CPU time. Patroni opens its REST API only after it has read the
        cluster's state from etcd (__main__.py, ensure_dcs_access).
        """
        self.has_rest_api = False
        yield Wait("", self.instance.start_takes() // 2)
        self.client.start_watch(self.client.base)
        yield from self.run(self.owner.now)

    def resume(self, began: int) -> Thread[None]:
        """Run the HA loop at the start of a trial, where the latest cycle began at time `began`.

        That cycle is repeated to build up the agent's state, but it has already renewed the lease.
        """
        self.client.renewed_at, self.client.skips_renewal = began, True
        yield from self.synchronous.wait_for_first_standbys()
        yield from self.run(began)

    def run(self, due: int) -> Thread[None]:
        """Run a cycle every `loop_wait`, counted from `due`, and whenever the agent is woken.

        Patroni's schedule_next_run reads time.time(), so setting the clock back delays the next
        cycle.
        """
        while True:
            yield from self.turn()
            self.client.skips_renewal = False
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
        """Start the next cycle as soon as possible."""
        self.woken = True
        self.threads.tell("wake")

    def key_changed(self, key: str) -> None:
        """Wake a non-leader when the leader key or the primary's LSN changes in etcd.

        This follows KVCache._process_event.
        """
        mine = self.client.value(LEADER) == self.owner.node
        if not mine and key in (LEADER, STATUS):
            self.wake()

    def turn(self) -> Thread[None]:
        """Run one cycle of the HA loop (_run_cycle)."""
        try:
            yield from self.load()
            if self.owner.node not in self.members.listed:
                yield from self.members.touch()
            if self.threads.alive("action"):
                yield from self.wait_for_action()
            elif self.instance.is_empty:
                yield from self.bootstrap()
            elif self.instance.start_failed:
                yield from self.give_up_start()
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
        """Read the cluster state, and update `leader` (load_cluster_from_dcs)."""
        yield from self.client.load()
        self.has_rest_api = True
        self.leader = self.members.leader()

    @property
    def has_lock(self) -> bool:
        """Whether this member was the leader when the cluster state was last read."""
        return self.leader == self.owner.node

    # ---- the leader key --------------------------------------------------------------------------
    @property
    def compares(self) -> bool:
        """Whether renewing the leader key checks that no other member has taken the key.

        Version 3.0.2 overwrites the key unconditionally (_update_leader).
        """
        return self.settings.version == "4.1.5"

    def hold_lock(self) -> Thread[bool]:
        """Renew the leader key, and return whether this member still holds it (update_lock).

        Raises Unreachable if etcd does not respond.
        """
        if not self.has_lock:
            return False
        client = self.client
        until = self.owner.now + self.settings.retry_timeout_us
        yield from client.keep_lease(force=True, until=until)
        if self.handover.has_released:
            return False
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
        """Create the leader key if it does not exist, and return whether that worked
        (acquire_lock).
        """
        until = self.owner.now + self.settings.retry_timeout_us
        yield from self.client.keep_lease(until=until)
        put = Put(LEADER, self.owner.node, self.client.lease, revision=0)
        return (yield from self.client.submit(put, until))

    def release_lock(self) -> Thread[None]:
        """Delete the leader key if this member holds it (release_leader_key_voluntarily)."""
        held = self.client.cells.get(LEADER)
        if held is not None and held.value == self.owner.node:
            yield from self.client.submit(Delete(LEADER, held.revision))

    # ---- cycles with and without a leader --------------------------------------------------------
    def go_on(self) -> Thread[None]:
        """Lead, follow or demote in a cluster that has a leader (process_healthy_cluster)."""
        if not self.has_lock:
            yield from self.follow()
        elif (yield from self.hold_lock()):
            request = self.handover.request
            if request is None or not (yield from self.handover.obey_request(request[0])):
                yield from self.lead()
        elif self.instance.leads:
            yield from self.demote(fast=False)

    def race(self) -> Thread[None]:
        """Compete for the leader key in a cluster without a leader (process_unhealthy_cluster)."""
        is_healthiest = yield from self.is_healthiest()
        if is_healthiest and (yield from self.take_lock()):
            yield from self.handover.delete_request()
            yield from self.load()
            yield from self.lead()
        else:
            request = self.handover.request
            if not is_healthiest and request is not None and request[1] >= 0:
                self.may_differ = True
                yield Wait("", HEAD_START_US)
            yield from self.load()
            yield from self.follow()

    def is_healthiest(self) -> Thread[bool]:
        """Return whether this member may take the leader key (is_healthiest_node).

        A primary always qualifies. A standby qualifies if it does not lag too far, and no member
        that responds within 2 s is a primary or is ahead. In failsafe mode, the standby must also
        be on the failsafe list. In synchronous mode, only the last primary and its synchronous
        standby compete, and the last primary may be ahead.
        """
        me, members = self.owner.node, self.members
        if self.instance.state == PRIMARY:
            return True
        if request := self.handover.request:
            return (yield from self.handover.should_lead(*request))
        failsafe = self.settings.failsafe_mode and self.client.value(FAILSAFE) or ()
        if (failsafe and me not in failsafe) or not self.synchronous.may_race(me):
            return False
        if self.lags(self.instance.log.lsn):
            return False
        return (yield from self.is_most_advanced(members.known.union(members.listed, failsafe)))

    def is_most_advanced(self, rivals: set[int]) -> Thread[bool]:
        """Return whether none of `rivals` is a primary or is ahead (_is_healthiest_node)."""
        mine = self.instance.log.lsn
        eligible = [node for node in rivals - {self.owner.node} if self.synchronous.may_race(node)]
        for node, other in (yield from self.members.ask(eligible)).items():
            if other.primary or (other.lsn > mine and not self.synchronous.led(node)):
                return False
        return True

    def lags(self, lsn: int) -> bool:
        """Return whether `lsn` is more than maximum_lag_on_failover behind the last position that
        the primary published in etcd (is_lagging).
        """
        lag: int = (self.client.value(STATUS) or 0) - lsn
        return lag * RECORD_BYTES > self.settings.maximum_lag_on_failover

    def lead(self) -> Thread[None]:
        """Maintain a primary's slots and synchronous standby, or promote (enforce_primary_role)."""
        if self.instance.state == PRIMARY:
            self.instance.senders.keep_slots_but(self.members.slotless())
            yield from self.synchronous.process()
        elif (yield from self.synchronous.take_over(self.owner.node)):
            self.threads.start("action", self.promote())

    def promote(self) -> Thread[None]:
        """Promote the server, wait until it is the primary, and start the next cycle (promote)."""
        self.may_differ = False
        least, most = PROMOTION_US
        yield Wait("", least + self.owner.stream.below(most - least + 1))
        self.instance.promote()
        while self.instance.state == PROMOTING:
            yield Wait("server")
        self.wake()

    # ---- following -------------------------------------------------------------------------------
    def follow(self) -> Thread[None]:
        """Follow the leader, or no server if there is no leader (follow).

        A primary is demoted first. A standby whose leader changes may be ahead of the new leader,
        so the next cycle checks for divergence.
        """
        if self.instance.leads:
            yield from self.demote(fast=False)
        elif not (yield from self.rewind()):
            self.may_differ |= self.instance.upstream != self.leader
            self.instance.follow(self.leader)

    def rewind(self) -> Thread[bool]:
        """Rewind a server that has diverged from the leader, and return whether it was rewound.

        Nothing happens unless `use_pg_rewind` is set and the leader responds as a primary. This
        follows _handle_rewind_or_reinitialize.
        """
        if not (self.settings.use_pg_rewind and self.may_differ and self.leader >= 0):
            return False
        leader = (yield from self.members.ask([self.leader], with_log=True)).get(self.leader)
        if leader is None or not leader.primary:
            return False
        self.may_differ = False
        if not self.instance.diverged(leader.forks, leader.timeline):
            return False
        self.instance.stop(fast=True)
        yield Wait("", self.instance.start_takes())
        self.instance.copy_branch(leader.timeline, leader.forks, leader.records)
        self.instance.killed_upstream = None
        self.wake()
        return True

    # ---- a server that is down -------------------------------------------------------------------
    def recover(self) -> Thread[None]:
        """Start a stopped server, normally as a standby (recover).

        If this member holds the leader key, the next cycle promotes the server. If
        primary_start_timeout is 0 and another member could lead, this member releases the key
        instead. A crashed server may first need crash recovery in single-user mode
        (_handle_crash_recovery). With a timeout above 0, version 4.1.5 restarts a killed primary
        that still holds the key directly as a primary. A killed server that does not lead is
        checked for divergence.
        """
        leads, patience = (yield from self.hold_lock()), self.settings.primary_start_timeout_us
        if not leads and self.instance.may_have_diverged(self.leader):
            self.may_differ = True
        if leads and not patience and (yield from self.another_could_lead()):
            yield from self.give_way()
        elif leads and patience and self.instance.killed and self.settings.version == "4.1.5":
            self.threads.start("action", self.timed(self.instance.start_as_primary()))
        elif self.instance.crashed and (self.leader < 0 or self.settings.use_pg_rewind):
            self.threads.start("action", self.timed(self.recover_from_crash()))
        elif self.has_lock or not (yield from self.rewind()):
            self.threads.start("action", self.start(-1 if self.has_lock else self.leader))

    def give_up_start(self) -> Thread[None]:
        """Release the leader key after the server has failed to start (post_recover)."""
        self.instance.start_failed = self.instance.killed = False
        yield from self.release_lock()

    def recover_from_crash(self) -> Thread[None]:
        """Run crash recovery in single-user mode (_handle_crash_recovery)."""
        yield Wait("", self.instance.start_takes())
        self.instance.crashed = self.instance.killed = False

    def start(self, upstream: int) -> Thread[None]:
        """Start the server as a standby of `upstream` (follow)."""
        yield from self.timed(self.instance.start(upstream))

    def timed(self, start: Thread[None]) -> Thread[None]:
        """Run a start or recovery under primary_start_timeout, and then start the next cycle."""
        self.starts_since = self.owner.now
        yield from start
        self.starts_since = None
        self.wake()

    def wait_for_action(self) -> Thread[None]:
        """Run a cycle while the background thread is busy.

        The leader keeps its key, but gives the key up after primary_start_timeout if another member
        could lead. A primary that loses the key while starting is restarted as a standby
        (handle_long_action_in_progress, handle_starting_instance).
        """
        if not (yield from self.hold_lock()):
            if self.instance.killed and self.instance.process == STARTING:
                yield from self.give_way()
        elif self.is_overdue and (yield from self.another_could_lead()) and self.is_overdue:
            yield from self.give_way()

    @property
    def is_overdue(self) -> bool:
        """Whether the running start or recovery has exceeded primary_start_timeout."""
        since = self.starts_since
        return (
            since is not None and self.owner.now - since >= self.settings.primary_start_timeout_us
        )

    def another_could_lead(self, lsn: int = 0, asks_candidate: bool = True) -> Thread[bool]:
        """Return whether an eligible member responds and does not lag (is_failover_possible).

        With `lsn`, the member must have the WAL up to there. If a switchover names a candidate,
        only the candidate is eligible, or all other members are if `asks_candidate` is false.
        """
        eligible = [node for node in self.members.others if self.synchronous.may_race(node)]
        if (request := self.handover.request) and request[1] >= 0:
            eligible = [node for node in eligible if (node == request[1]) == asks_candidate]
        answers = yield from self.members.ask(eligible)
        return any(
            other.serves and other.lsn >= lsn and not self.lags(other.lsn)
            for other in answers.values()
        )

    def give_way(self) -> Thread[None]:
        """Abort a start, release the leader key, and restart as a standby (demote, `immediate`)."""
        self.threads.end("action")
        self.starts_since, self.may_differ = None, True
        self.instance.process, self.instance.crashed, self.instance.killed = STOPPED, False, False
        if self.has_lock:
            yield from self.release_lock()
            yield Wait("", HEAD_START_US)
            yield from self.load()
        self.threads.start("action", self.start(-1 if self.has_lock else self.leader))

    def bootstrap(self) -> Thread[None]:
        """Run an HA cycle for a server with an empty data directory.

        The agent releases the leader key if it holds the key, and otherwise clones the leader if
        there is one.
        """
        if self.has_lock:
            yield from self.release_lock()
        elif self.leader >= 0:
            self.threads.start("action", self.clone(self.leader))

    def clone(self, leader: int) -> Thread[None]:
        """Take a base backup of the leader and start as its standby (bootstrap.py, basebackup)."""
        if not self.owner.is_disk_full and (yield from self.backup.copy(leader)):
            yield from self.start(leader)

    # ---- demotion --------------------------------------------------------------------------------
    def demote(self, fast: bool) -> Thread[None]:
        """Stop the primary and restart it as a standby (demote).

        With `fast` (Patroni's `offline`), the shutdown waits for the standbys, and the server then
        follows no other server. Otherwise (`immediate-nolock`), the server stops at once and
        follows the leader.
        """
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
        while fast and self.instance.process == STARTING:  # the other thread is starting it
            yield Wait("server")

    def without_store(self) -> Thread[None]:
        """Demote a primary that cannot reach etcd (_handle_dcs_error).

        In failsafe mode, the primary stays if all members on the failsafe list accept it.
        """
        if not self.instance.leads:
            return
        if self.settings.failsafe_mode and (yield from self.all_agree()):
            return
        if self.threads.alive("action"):
            yield from self.demote(fast=True)
        else:
            self.threads.start("action", self.demote(fast=True))

    def all_agree(self) -> Thread[bool]:
        """Return whether all members on the failsafe list accept this member as their leader.

        This follows check_failsafe_topology.
        """
        known = self.client.value(FAILSAFE) or ()
        others = set(known) - {self.owner.node}
        answers = yield from self.members.ask(others, failsafe=True)
        accepted = {node for node, answer in answers.items() if not answer.primary}
        return self.owner.node in known and accepted == others

    def shut_down(self) -> Thread[None]:
        """Stop the server permanently, release the leader key once it is down, and exit
        (shutdown).
        """
        self.instance.stop(fast=True)
        while self.instance.process not in (STOPPED, ""):
            yield Wait("server")
        with suppress(Unreachable):
            yield from self.release_lock()
        self.owner.exit(STOPPED_FOR_GOOD, removed=True)
