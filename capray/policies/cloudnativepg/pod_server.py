"""The PostgreSQL server in a pod, with its rules for a smart shutdown and for a full disk.

- A smart shutdown refuses every new connection, so a standby that has disconnected cannot return.
- The server panics at the first WAL record for which the disk has no room.

Sources: PostgreSQL 15, postmaster.c (canAcceptConnections) and manual 29.2.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from capray.policies.common.sql_messages import Ready, Startup
from capray.policies.postgres.server import STANDBY, WAL_FULL, Server
from capray.policies.postgres.wal import StartReplication, Wal

if TYPE_CHECKING:
    from capray.policies.cloudnativepg.replica import CloudNativePg


class PodServer(Server):
    """A server that runs under an instance manager."""

    owner: CloudNativePg

    def _on_startup(self, src: int, message: Startup) -> None:
        if self.owner.manager.is_terminating:
            self.owner.send_named(src, message.connection, Ready(message.id, read_only=True))
        else:
            super()._on_startup(src, message)

    def _on_start_replication(self, src: int, message: StartReplication) -> None:
        if self.owner.manager.is_terminating:
            self.senders.hang_up(src)
        else:
            super()._on_start_replication(src, message)

    def refuses_wal(self) -> bool:
        self._panic()
        return True

    def _on_wal(self, src: int, message: Wal) -> None:
        if self.owner.is_disk_full and self.state == STANDBY and message.records:
            self._panic()
        else:
            super()._on_wal(src, message)

    def _panic(self) -> None:
        self.crash(WAL_FULL)
        self.owner.manager.terminate()
