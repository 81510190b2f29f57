"""Base backups, with which a server without data becomes a standby (pg_basebackup).

- The primary first performs a checkpoint, which takes `backup_checkpoint`.
- The copy takes `database_size / backup_rate`. It is fetched in parts, so it stalls while the two
  servers cannot reach each other.
- The WAL written in the meantime is included (-X stream, with its own replication slot).
- The backup fails if the connection ends or the source is no longer the primary.

Sources: pg_basebackup.c and basebackup.c of PostgreSQL 15, and manual 55.4 (BASE_BACKUP).
"""

from capray.policies.common.generator_threads import FOREVER, Thread, Threads, Wait, sleep
from capray.policies.postgres.server import PRIMARY, Server
from capray.policies.postgres.wal import Entry, Fork
from capray.replica import READ, WRITE, Message, messages_in
from capray.replica import SECOND as SECOND_US

MOST_PARTS = 100
CONNECT_US = 2_000_000  # how long a backup waits for the source's first response
RECORD_BYTES = 100  # the size of the WAL record of one write
STOPPED_FOR_GOOD = "stopped: taken away"


class Fetch(Message, frozen=True):
    """A request for the next part of the data directory."""

    kind = READ
    client = between_servers = True
    last: bool


class Part(Message, frozen=True):
    """One part of a backup. The last part carries the WAL. Only a `primary` serves backups."""

    kind = WRITE
    client = between_servers = True
    primary: bool
    timeline: int = 0
    forks: tuple[Fork, ...] = ()
    records: tuple[Entry, ...] = ()


class Stop(Message, frozen=True):
    """An operator's command to stop this server and the other processes on its node permanently."""

    client = between_servers = True


MESSAGES = messages_in(__name__)


def backup_connection_name(node: int) -> str:
    """Return the name of the connection on which `node` fetches a base backup."""
    return f"copy for {node}"


class Backup:
    """Both sides of a base backup: fetching a backup, and serving one to another server."""

    def __init__(self, server: Server, threads: Threads) -> None:
        self.server = server
        self.owner = server.owner
        self.threads = threads
        self.name = backup_connection_name(server.owner.node)
        self.source = -1  # the node that is being copied
        self.answered = False  # whether the source has responded

    def copy(self, source: int) -> Thread[bool]:
        """Copy the data of the primary on node `source`, and return whether the backup
        succeeded.
        """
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
        """Fail the running backup if its connection to `node` has ended.

        A backup whose source has not responded yet is left to time out instead.
        """
        if node == self.source and self.answered:
            self.threads.tell("backup", False)

    def on_part(self, src: int, message: Part) -> None:
        """Pass a received part to the running backup."""
        if src == self.source:
            self.answered = True
            self.threads.tell("backup", message)

    def on_fetch(self, src: int, message: Fetch) -> None:
        """Serve one part of a backup to another server."""
        log, part = self.server.log, Part(self.server.state == PRIMARY)
        if part.primary and message.last:
            part = Part(True, log.timeline, log.forks, tuple(log.entries[: self.server.flushed]))
        self.owner.send_named(src, backup_connection_name(src), part)
