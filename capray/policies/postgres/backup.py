"""pg_basebackup: how a server without data becomes a standby (PostgreSQL 15, pg_basebackup.c,
basebackup.c; manual 55.4, BASE_BACKUP).

Decides: when the copy is complete.
May not know: who asked for it, what its server does next.

- The primary first does a checkpoint: `backup_checkpoint`.
- The copy takes the data's size by the rate, and stands still while the two do not reach each
  other.
- The log that is written meanwhile comes along (-X stream), on a slot of its own.
- Where the connection ends, or the other server is no primary any more, all was in vain.
"""

from __future__ import annotations

from capray.policies.common.generator_threads import FOREVER, Thread, Threads, Wait, sleep
from capray.policies.postgres.server import PRIMARY, Server
from capray.policies.postgres.wal import Entry, Fork
from capray.replica import READ, WRITE, Message, messages_in

SECOND_US = 1_000_000
MOST_PARTS = 100
CONNECT_US = 2_000_000  # for so long whoever makes the copy waits for a server that is silent
RECORD_BYTES = 100  # of the log, for each write
STOPPED_FOR_GOOD = "stopped: taken away"


class Fetch(Message, frozen=True):
    """The next part of the data directory, please."""

    kind = READ
    client = between_servers = True
    last: bool


class Part(Message, frozen=True):
    """A part; the last one has the log with it. Not `primary`: there is none to be had here."""

    kind = WRITE
    client = between_servers = True
    primary: bool
    timeline: int = 0
    forks: tuple[Fork, ...] = ()
    records: tuple[Entry, ...] = ()


class Stop(Message, frozen=True):
    """An operator stops this server for good, and all that runs beside it."""

    client = between_servers = True


MESSAGES = messages_in(__name__)


def backup_connection_name(node: int) -> str:
    """The name of the connection by which a server on this node copies another."""
    return f"copy for {node}"


class Backup:
    """Copies another server's data to this one."""

    def __init__(self, server: Server, threads: Threads) -> None:
        self.server = server
        self.owner = server.owner
        self.threads = threads
        self.name = backup_connection_name(server.owner.node)
        self.source = -1  # whom it copies now
        self.answered = False  # by that server

    def copy(self, source: int) -> Thread[bool]:
        """Copy the data of the primary on this node: whether it worked out."""
        settings, server = self.server.settings, self.server
        whole = settings.database_size * SECOND_US // settings.backup_rate
        parts = min(MOST_PARTS, whole // SECOND_US + 1)
        self.source, self.answered = source, False
        self.owner.close_named(source, self.name)
        answer = yield from self._fetch(False, CONNECT_US)
        pause = settings.backup_checkpoint_us
        for left in reversed(range(parts)):
            if answer is None:
                return False
            yield from sleep(pause + whole // parts)
            answer = yield from self._fetch(left == 0)
            pause = 0
        if answer is None:
            return False
        server.take_copy(answer.timeline, answer.forks, answer.records)
        server.owner.received(settings.database_size + RECORD_BYTES * len(answer.records))
        return True

    def _fetch(self, last: bool, patience_us: int = FOREVER) -> Thread[Part | None]:
        self.owner.send_named(self.source, self.name, Fetch(last))
        answer = yield Wait("backup", patience_us)
        return answer if answer and answer.primary else None

    def lost(self, node: int) -> None:
        """The connection has ended."""
        if node == self.source and self.answered:
            self.threads.tell("backup", False)

    def on_part(self, src: int, message: Part) -> None:
        """The next part of the copy has come."""
        if src == self.source:
            self.answered = True
            self.threads.tell("backup", message)

    def on_fetch(self, src: int, message: Fetch) -> None:
        """Another server copies this one."""
        log, part = self.server.log, Part(self.server.state == PRIMARY)
        if part.primary and message.last:
            part = Part(True, log.timeline, log.forks, tuple(log.entries[: self.server.flushed]))
        self.owner.send_named(src, backup_connection_name(src), part)
