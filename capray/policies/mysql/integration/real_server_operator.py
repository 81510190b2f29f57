"""The operator that sets up replication on real MySQL servers, and promotes a replica.

It follows the simulated operator in `capray/policies/mysql/failover.py`. A server with errant
transactions is rebuilt by dropping its data and replaying the new source's whole binary log.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, closing, suppress
from pathlib import Path
from typing import Any

from capray.atomic_write import replace_file
from capray.policies.mysql.failover import POLL_US
from capray.policies.mysql.integration.real_server_sql import connect, is_writable, query
from capray.policies.mysql.settings import MySqlSettings

RECEIVED = "select received_transaction_set from performance_schema.replication_connection_status"
FOLLOW = """change replication source to source_host = %s, source_auto_position = 1,
source_user = 'repl', source_password = 'repl', source_connect_retry = %s, source_retry_count = %s"""


def count_transactions(gtid_set: str) -> int:
    """Return the size of a GTID set.

    >>> count_transactions("first:1-5:8,second:1-2")
    8
    """
    ranges = [part.split("-") for each in gtid_set.split(",") for part in each.split(":")[1:]]
    return sum(int(ends[-1]) - int(ends[0]) + 1 for ends in ranges)


@asynccontextmanager
async def session(host: str) -> AsyncIterator[Any]:
    """Yield a new administrator's connection to `host`, and close it afterwards."""
    with closing(await connect(host)) as connection:
        yield connection
        await connection.ensure_closed()  # Otherwise, the server logs an aborted connection.


class Operator:
    """Checks all servers once a second, and promotes a replica if the source stays silent."""

    def __init__(self, settings: MySqlSettings, hosts: Sequence[str], journal: Path) -> None:
        """Continue from the decisions in the file `journal`, which outlives a crash."""
        self.settings, self.hosts, self.journal = settings, hosts, journal
        self.epoch, self.source = 0, hosts[0]
        self.applied = dict.fromkeys(hosts, 0)  # The epoch whose role each host has received.
        if journal.exists():
            self.epoch, self.source, self.applied = json.loads(journal.read_text())
        self.changing: set[str] = set()  # The hosts that are receiving their role.

    async def set_up(self) -> None:
        """Make the first host the source, and the other hosts its replicas."""
        for host in self.hosts:
            async with session(host) as server:
                await (self._promote if host == self.source else self._repoint)(server)

    async def run(self) -> None:
        """Check the servers and change their roles, until the task is cancelled."""
        silent_us = 0
        async with asyncio.TaskGroup() as changes:
            while True:
                responses: dict[str, int] = {}
                checks = (self._check(host, responses, changes) for host in self.hosts)
                await asyncio.gather(asyncio.sleep(POLL_US / 1e6), *checks)
                silent_us = 0 if self.source in responses else silent_us + POLL_US
                has_quorum = 2 * len(responses) >= len(self.hosts)
                if silent_us >= self.settings.promote_after_us and has_quorum:
                    candidates = [host for host in self.hosts if host in responses]
                    self.source = max(candidates, key=responses.__getitem__)
                    self.epoch, silent_us = self.epoch + 1, 0
                    self._save()

    def _save(self) -> None:
        replace_file(self.journal, json.dumps([self.epoch, self.source, self.applied]))

    async def _check(
        self, host: str, responses: dict[str, int], changes: asyncio.TaskGroup
    ) -> None:
        """Count the host's transactions, and start to give the host its role if it lacks it."""
        with suppress(Exception):  # The host then counts as silent.
            async with asyncio.timeout(POLL_US / 1e6), session(host) as server:
                [(executed,)] = await query(server, "select @@gtid_executed")
                responses[host] = count_transactions(executed)
        if host in responses and self.applied[host] < self.epoch and host not in self.changing:
            self.changing.add(host)
            changes.create_task(self._assign(host, self.epoch))

    async def _assign(self, host: str, epoch: int) -> None:
        with suppress(Exception):  # The next check tries again.
            async with session(host) as server:
                await (self._promote if host == self.source else self._repoint)(server)
            self.applied[host] = epoch
            self._save()
        self.changing.remove(host)

    async def _promote(self, server: Any) -> None:
        await query(server, "stop replica io_thread")
        for (transactions,) in await query(server, RECEIVED):
            await query(server, "select wait_for_executed_gtid_set(%s)", transactions)
        await query(server, "stop replica")
        await query(server, "reset replica all")
        await query(server, "set global super_read_only = off, global read_only = on")
        if self.epoch:
            await query(server, "insert ignore into trial.promotions values (%s)", self.epoch)
        is_semisync = int(self.settings.replication == "semisync")
        await query(server, "set persist rpl_semi_sync_source_enabled = %s", is_semisync)
        await query(server, "set persist super_read_only = off, persist read_only = off")

    async def _repoint(self, server: Any) -> None:
        settings, discards = self.settings, self.settings.errant_transactions == "discard"
        if not discards and await is_writable(server):
            return  # Nothing fences the old source.
        # Commits that wait for a replica would block `read_only`, so semisync is switched off first.
        # That acknowledges them, although no replica has them, unless their clients are gone by then.
        await query(server, "set global offline_mode = on")
        await query(server, "set persist rpl_semi_sync_source_enabled = off")
        await query(server, "set persist super_read_only = on, persist read_only = on")
        await query(server, "set global offline_mode = off")
        await query(server, "stop replica")
        if discards:
            await self._discard_errant_transactions(server)
        await query(server, "reset replica")
        retries = (settings.source_connect_retry_us // 1_000_000, settings.source_retry_count)
        await query(server, FOLLOW, self.source, *retries)
        await query(server, "start replica")

    async def _discard_errant_transactions(self, server: Any) -> None:
        [(executed,)] = await query(server, "select @@gtid_executed")
        async with session(self.source) as source:
            [(errant,)] = await query(source, "select gtid_subtract(%s, @@gtid_executed)", executed)
        if not errant:
            return
        # A replica skips transactions with its own server ID, so the old source needs a new ID.
        await query(server, "set persist server_id = @@server_id + 100")
        await query(server, "set global super_read_only = off, session sql_log_bin = off")
        await query(server, "drop database if exists trial")
        await query(server, "reset binary logs and gtids")
        await query(server, "set global super_read_only = on")
