"""A PostgreSQL server that Patroni can stop, start, promote and rewind.

On a full disk, a primary either fails its writes or panics, as the setting `full_disk` says. A
standby stops at the first WAL record that it can neither store nor replay.

Sources: Patroni, postgresql/__init__.py (start, stop, follow, promote); PostgreSQL 15 manual, 29.2.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from capray.policies.common.generator_threads import Thread, Wait
from capray.policies.common.sql_driver import TERMINATED
from capray.policies.postgres.server import (
    PRIMARY,
    PROMOTING,
    STANDBY,
    STOPPED,
    STOPPING,
    WAL_FULL,
    Server,
)
from capray.policies.postgres.standby_names import Names
from capray.policies.postgres.wal import (
    Fork,
    StartReplication,
    Wal,
    wal_connection_name,
)

if TYPE_CHECKING:
    from capray.policies.patroni.replica import Patroni

STARTING = "starting"
CLEAN = "clean"  # the tag of the journal record that says that the server was shut down cleanly
TABLE_FULL = "53100 could not extend file: No space left on device"


class Instance(Server):
    """A server whose process can be down.

    While the server is not running, `state` is empty and `process` is STOPPING, STOPPED or
    STARTING.
    """

    def __init__(self, owner: Patroni) -> None:
        super().__init__(owner, owner.settings, lambda: None)
        # Threads get the event "server" when a stop, start or promotion completes.
        self.threads = owner.threads
        if owner.settings.full_disk == "table":
            self.sessions.database.full_disk_error = TABLE_FULL
        self.on_stopped = lambda: self.threads.tell("server")
        self.crashed = False  # whether the server crashed as a primary
        self.killed = False  # the primary was killed under a live Patroni, and has not restarted
        self.start_failed = False  # whether the latest start as a primary has failed
        self.killed_upstream: int | None = None  # the upstream at a kill, until the next start
        # the standbys that have connected before this server's promotion
        self.early: dict[int, StartReplication] = {}

    def set_names(self, names: Names | None) -> None:
        """Set synchronous_standby_names, and reload the configuration."""
        self.names = names
        if self.state == PRIMARY:
            self.senders.require(names)

    @property
    def leads(self) -> bool:
        """Whether this server is a primary, including a primary that is stopping (is_leader)."""
        return self.state == PRIMARY or (self.process == STOPPING and self.was_primary)

    # ---- stopping --------------------------------------------------------------------------------
    def stop(self, fast: bool, error: str = TERMINATED) -> None:
        if fast and self.state == PRIMARY and self.is_wal_full:  # The checkpoint causes a panic.
            self.crash(WAL_FULL)
        super().stop(fast, error)
        while self.early:
            self.senders.hang_up(self.early.popitem()[0])

    def crash(self, error: str = TERMINATED) -> None:
        self.killed_upstream = self.upstream
        if self.state == PRIMARY:
            self.crashed = self.killed = True
        super().crash(error)

    def may_have_diverged(self, leader: int) -> bool:
        """Return whether this server was killed while it was not following `leader`."""
        upstream = self.killed_upstream
        return upstream is not None and (upstream < 0 or upstream != leader)

    def mark_clean_shutdown(self) -> None:
        """Record in the journal that the next start needs no crash recovery (pg_control)."""
        if not (self.crashed or self.is_empty):
            self.owner.persist((CLEAN, 0, None), sync=False)

    # ---- a full disk -----------------------------------------------------------------------------
    @property
    def is_wal_full(self) -> bool:
        """Whether the WAL cannot grow."""
        return self.owner.is_disk_full and self.owner.settings.full_disk == "wal"

    def refuses_wal(self) -> bool:
        if self.is_wal_full:
            self.crash(WAL_FULL)
        return bool(self.process)

    def _on_wal(self, src: int, message: Wal) -> None:
        if self.owner.is_disk_full and self.state == STANDBY and message.records:
            self.crash(WAL_FULL)
        else:
            super()._on_wal(src, message)

    # ---- starting --------------------------------------------------------------------------------
    def restart(self, journal: list[Any]) -> None:
        """Recover the data after the host boots. The server stays stopped until Patroni
        starts it.
        """
        super().restart([record for record in journal if record[0] != CLEAN])
        self.crashed = self.state == PRIMARY and journal[-1:] != [(CLEAN, 0, None)]
        self.process, self.state = STOPPED, ""

    def lose_data(self) -> None:
        super().lose_data()
        self.process = STOPPED

    def start_takes(self) -> int:
        """Sample how many microseconds a start, a crash recovery or a pg_rewind takes."""
        settings = self.owner.settings
        return int(settings.start_us + self.owner.stream.below(settings.start_jitter_us + 1))

    def start(self, upstream: int) -> Thread[None]:
        """Start the server as a standby of `upstream`, or of no server if that is -1 (pg_ctl
        start).
        """
        self.process, self.upstream = STARTING, upstream
        self.killed, self.killed_upstream = False, None
        yield Wait("", self.start_takes())
        self._come_up(STANDBY)

    def start_as_primary(self) -> Thread[None]:
        """Restart a crashed primary, which recovers and stays on its timeline (pg_ctl start).

        The start fails if the checkpoint at the end of the recovery cannot be written.
        """
        self.process = STARTING
        yield Wait("", self.start_takes())
        if self.is_wal_full:
            self.process, self.start_failed = STOPPED, True
            return
        self._come_up(PRIMARY)
        self.crashed, self.killed, self.killed_upstream = False, False, None

    def _come_up(self, state: str) -> None:
        self.start_again(state, self.upstream)
        self.threads.tell("server")

    def _promoted(self) -> None:
        self.alone = False  # Patroni has already set synchronous_standby_names
        super()._promoted()
        while self.early:
            self._on_start_replication(*self.early.popitem())
        self.threads.tell("server")

    def _on_start_replication(self, src: int, message: StartReplication) -> None:
        """Keep a standby connected that arrives before this server's promotion.

        A real standby accepts such a connection as cascading replication (manual 27.2.7). A
        rejection would delay synchronous commits by up to wal_retrieve_retry_interval.
        """
        if self.state in (STANDBY, PROMOTING):
            self.early[src] = message
        else:
            self.early.pop(src, None)
            super()._on_start_replication(src, message)

    def lost(self, peer: int, name: str) -> None:
        if self.early and name == wal_connection_name(peer):
            self.early.pop(peer, None)
        super().lost(peer, name)

    def diverged(self, forks: tuple[Fork, ...], timeline: int | None = None) -> bool:
        """Return whether this server needs a rewind before it can follow a primary.

        `timeline` and `forks` are the primary's timeline and its history. A rewind is needed if
        this server is on a newer timeline, or has records past the point where the primary's
        history left this server's timeline (Patroni, rewind.py, _check_timeline_and_lsn)."""
        is_newer = timeline is not None and self.log.timeline > timeline
        return is_newer or any(
            later > self.log.timeline and fork < self.log.lsn for later, fork in forks
        )
