"""The operator that sets up replication on real MySQL servers, and promotes a replica.

It follows the simulated operator in `capray/policies/mysql/failover.py`. A server with errant
transactions is rebuilt by dropping its data and replaying the new source's whole binary log.

A source asks for a switchover over TCP, with one line in each direction, so that a partition or a
stop of the operator's node affects the request as it does in the simulation.
"""

import asyncio
import json
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, closing, suppress
from pathlib import Path
from typing import Any

from capray.addons.databases.mysql.real_server_sql import (
    connect,
    is_writable,
    query,
    replica_status,
)
from capray.common.atomic_write import replace_file
from capray.policies.mysql import source_switchover as switchover
from capray.policies.mysql.failover import POLL_US
from capray.policies.mysql.settings import MySqlSettings

OPERATOR_PORT = 3000
RECEIVED = "select received_transaction_set from performance_schema.replication_connection_status"
FOLLOW = """change replication source to source_host = %s, source_auto_position = 1,
source_ssl = 0, get_source_public_key = 1,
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


async def request_switchover(
    operator_host: str, source: int, to: int, no_response: str = switchover.NO_OPERATOR
) -> None:
    """Ask the operator to replace `source`, and raise RuntimeError if that does not succeed."""
    try:
        async with asyncio.timeout(switchover.REQUEST_TIMEOUT_US / 1e6):
            reader, writer = await asyncio.open_connection(operator_host, OPERATOR_PORT)
            with closing(writer):
                writer.write(f"{source} {to}\n".encode())
                why = (await reader.readuntil()).decode().strip()
    except OSError, EOFError:
        why = no_response
    if why:
        raise RuntimeError(why)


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
        self.is_switching = False

    async def set_up(self) -> None:
        """Make the first host the source, and the other hosts its replicas."""
        for host in self.hosts:
            async with session(host) as server:
                await (self._promote if host == self.source else self._repoint)(server)

    async def run(self) -> None:
        """Check the servers, change their roles and serve requests, until the task is cancelled."""
        async with asyncio.TaskGroup() as changes:

            def accept(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
                changes.create_task(self._serve(reader, writer))

            host = self.hosts[self.settings.operator_node(len(self.hosts))]
            with closing(await asyncio.start_server(accept, host, OPERATOR_PORT)):
                await self._watch(changes)

    async def _watch(self, changes: asyncio.TaskGroup) -> None:
        silent_us, promote_after_us = 0, self.settings.promote_after_us
        while True:
            responses: dict[str, int] = {}
            hosts = self.hosts if promote_after_us or self.journal.exists() else ()
            checks = (self._check(host, responses, changes) for host in hosts)
            await asyncio.gather(asyncio.sleep(POLL_US / 1e6), *checks)
            silent_us = 0 if self.source in responses else silent_us + POLL_US
            has_quorum = 2 * len(responses) >= len(self.hosts)
            if 0 < promote_after_us <= silent_us and has_quorum and not self.is_switching:
                order = self.settings.promotion_order(len(self.hosts))
                candidates = [self.hosts[node] for node in order if self.hosts[node] in responses]
                self.source = max(candidates, key=responses.__getitem__)
                self.epoch, silent_us = self.epoch + 1, 0
                self._save()

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with closing(writer), suppress(OSError, EOFError):
            source, to = map(int, (await reader.readuntil()).split())
            if self.is_switching or self.hosts[source] != self.source:
                why = switchover.BUSY if self.is_switching else switchover.NOT_SOURCE
            else:
                self.is_switching = True
                why = await self._switch_over(source, to)
                self.is_switching = False
            writer.write(f"{why}\n".encode())

    async def _switch_over(self, source: int, to: int) -> str:
        """Take the steps of source_switchover.py, and return the reason if they fail."""
        progress: dict[int, int] = {}
        await asyncio.gather(*(self._measure(node, progress) for node in range(len(self.hosts))))
        candidate, refusal = switchover.choose_candidate(progress, source, to)
        if refusal:
            return refusal
        old, new = self.source, self.hosts[candidate]
        # If the switchover fails, the periodic check makes the old source writable again.
        self.applied[old] = self.epoch - 1
        self.changing.add(old)
        self._save()
        try:
            async with asyncio.timeout(switchover.TIMEOUT_US / 1e6):
                async with session(old) as server, session(new) as replica:
                    await query(server, "set persist super_read_only = on, persist read_only = on")
                    [(executed,)] = await query(server, "select @@gtid_executed")
                    await query(replica, "select wait_for_executed_gtid_set(%s)", executed)
                self.epoch, self.source = self.epoch + 1, new
                self._save()
                reachable = {old, *(self.hosts[node] for node in progress)}
                self.changing |= reachable
                await asyncio.gather(*(self._assign(host, self.epoch) for host in reachable))
        except TimeoutError:
            return switchover.TOO_SLOW
        except Exception as error:  # noqa: BLE001 (A server has stopped or is unreachable.)
            return f"a server failed with {error!r}"
        finally:
            self.changing.discard(old)
        return "" if self.applied[new] == self.epoch else "the promotion failed"

    async def _measure(self, node: int, progress: dict[int, int]) -> None:
        """Add the node's number of transactions to `progress` if it is replicating."""
        with suppress(Exception):
            async with (
                asyncio.timeout(switchover.CHECK_US / 1e6),
                session(self.hosts[node]) as server,
            ):
                status = await replica_status(server)
                if status.get("Replica_IO_Running") == "Yes":
                    progress[node] = count_transactions(status["Executed_Gtid_Set"])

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
        try:
            with suppress(Exception):  # The next check tries again.
                async with session(host) as server:
                    await (self._promote if host == self.source else self._repoint)(server)
                self.applied[host] = epoch
                self._save()
        finally:
            self.changing.discard(host)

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
