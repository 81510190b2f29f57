"""A PostgreSQL server as Patroni runs it: started, stopped, promoted, rewound (PostgreSQL 15:
postmaster.c, walsender.c; patroni/postgresql/__init__.py: start, stop, follow, promote).

Decides: how long a stop takes, what a start leaves.
May not know: why.

A fast shutdown ends all sessions at once, then waits until each standby has all of the log, or has
been silent for wal_sender_timeout (WalSndDone, WalSndCheckTimeOut). An immediate one waits for
nobody.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from capray.policies.common.generator_threads import Thread, Wait
from capray.policies.postgres.server import PRIMARY, STANDBY, Server
from capray.policies.postgres.standby_names import Names
from capray.policies.postgres.wal import CHECKPOINT, Entry, Fork

if TYPE_CHECKING:
    from capray.policies.patroni.replica import Patroni

STOPPING, STOPPED, STARTING = "stopping", "stopped", "starting"


class Instance(Server):
    """A server that can be down. `state` is "" unless it serves; `process` says what it does
    then."""

    def __init__(self, owner: Patroni) -> None:
        super().__init__(owner, owner.settings, lambda: None)
        self.threads = owner.threads  # hear "server" when a stop, start or promotion is complete
        self.process = ""
        self.was_primary = False  # when it was stopped
        self.crashed = False  # as a primary
        self.killed = False  # the same while its Patroni lived, and no start has ended since
        self.clients: set[int] = set()  # machines with a connection to it

    def set_names(self, names: Names | None) -> None:
        """synchronous_standby_names, and a reload."""
        self.names = names
        if self.state == PRIMARY:
            self.senders.require(names)

    @property
    def leads(self) -> bool:
        """Whether it is a primary, also one that is being stopped (is_leader)."""
        return self.state == PRIMARY or (self.process == STOPPING and self.was_primary)

    # ---- stopping --------------------------------------------------------------------------------
    def stop(self, fast: bool) -> None:
        """pg_ctl stop: `fast`, or immediate."""
        if self.process:
            return
        self.was_primary = self.state == PRIMARY
        self.end_sessions()
        for client in self.clients:
            self.owner.close(client)
        self.clients.clear()
        self.sessions.show_up_to(self.log.lsn)
        self.receiver.stop()
        self.replay.busy = False
        self.owner.never(self.replay.advance)
        self.process, self.state, self.upstream = STOPPING, "", -1
        self.owner.role("down")
        if fast and self.was_primary:
            self.sessions.note(CHECKPOINT)
        else:
            self.sessions.lose_unwritten()
            self._stopped()

    @property
    def sends_log(self) -> bool:
        return self.state == PRIMARY or self.process == STOPPING

    def on_disk(self, timeline: int, lsn: int) -> None:
        super().on_disk(timeline, lsn)
        self.look_whether_stopped()

    def look_whether_stopped(self) -> None:
        """A server that is being stopped is down when its last checkpoint is on its own disk and on
        every standby's. Called after whatever may have changed that."""
        if self.process != STOPPING:
            return
        end = self.log.lsn
        for each in self.senders.connected.values():
            if each.flush < end:
                return
        if self.flushed >= end:
            self._stopped()

    def _stopped(self) -> None:
        for node in list(self.senders.connected):
            self.senders.hang_up(node)
        self.process = STOPPED
        self.threads.tell("server")

    def crash(self) -> None:
        """The postmaster is killed, and all sessions with it."""
        if self.state == PRIMARY:
            self.crashed = self.killed = True
            self.stop(fast=False)

    # ---- starting --------------------------------------------------------------------------------
    def restart(self, journal: list[Any]) -> None:
        """The machine, or the container, boots: there is no server before Patroni starts one."""
        super().restart(journal)
        self.crashed = self.state == PRIMARY
        self.process, self.state = STOPPED, ""

    def lose_data(self) -> None:
        super().lose_data()
        self.process = STOPPED

    def start_takes(self) -> int:
        """How long the next start takes, or another of PostgreSQL's programs, microseconds."""
        settings = self.owner.settings
        return int(settings.start_us + self.owner.stream.below(settings.start_jitter_us + 1))

    def start(self, upstream: int) -> Thread[None]:
        """pg_ctl start, as a standby of this server, or of nobody (-1)."""
        self.process, self.upstream = STARTING, upstream
        self.killed = False
        yield from self._come_up(STANDBY)

    def start_as_primary(self) -> Thread[None]:
        """pg_ctl start after a crash: it recovers, and goes on with its timeline."""
        self.process = STARTING
        yield from self._come_up(PRIMARY)
        self.crashed = self.killed = False

    def _come_up(self, state: str) -> Thread[None]:
        yield Wait("", self.start_takes())
        self.process = ""
        self._all_is_applied()
        self._change("role", 0, (state, self.upstream))
        self.begin()
        self.threads.tell("server")

    def _promoted(self) -> None:
        self.alone = False  # Patroni has said for whom commits wait
        super()._promoted()
        self.threads.tell("server")

    def diverged(self, timeline: int, forks: tuple[Fork, ...]) -> bool:
        """Return whether this server needs a rewind before it can follow a primary.

        `timeline` and `forks` are the primary's timeline and its history. A rewind is needed if
        this server is on a newer timeline, or has records past the point where the primary's
        history left this server's timeline (Patroni, rewind.py, _check_timeline_and_lsn)."""
        return self.log.timeline > timeline or any(
            later > self.log.timeline and fork < self.log.lsn for later, fork in forks
        )

    def copy_branch(
        self, timeline: int, forks: tuple[Fork, ...], records: tuple[Entry, ...]
    ) -> None:
        """Run pg_rewind against a primary with this timeline, history and WAL.

        The records after the last common ancestor are dropped. Patroni remarks that pg_rewind
        cannot always go back to an older timeline, but here it always succeeds."""
        keep = self.log.common_ancestor(forks, records)
        for key, value, order in self.log.cut(keep, self.log.lsn):
            self.owner.discarded(key, value, order)
        self.log.timeline, self.log.forks = timeline, forks
        self._all_is_applied()
        self.owner.persist(("rewound", timeline, (forks, keep)))
