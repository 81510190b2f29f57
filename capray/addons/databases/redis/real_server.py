"""Real Redis servers with a Sentinel on each node, used through redis-py.

As in the simulation, the client asks its local Sentinel for the primary before each command. It
uses bare connections, because redis-py's high-level client retries commands.

Redis keeps no log that a client can read. Each write is therefore a script that sets the key and
appends the write to a list in one atomic step. The list is replicated, and rolled back, together
with the keys.

The servers run for 15 s before time 0, because a Sentinel does not replace an unresponsive
connection that is younger than 15 s.
"""

import asyncio
import json
from collections.abc import Sequence
from functools import cached_property
from typing import Any, ClassVar

from capray.addons.real_servers.database import ConnectionPool, Database, LogEntry, Rejected
from capray.policies.redis.failover import ABORTED, CANNOT_NAME
from capray.policies.redis.node_connections import MIN_RECONNECT_US
from capray.replica import Action

SERVER_PORT, SENTINEL_PORT = 6379, 26379
GROUP, LOG, EPOCHS = "capray", "capray log", "capray epochs"
# Redis draws a new replication ID at each promotion and restart (initServerConfig in server.c). The
# epoch's digits are Sentinel's configuration epoch and then the time, in milliseconds, of the first
# write under that ID. By time alone, a write to a replaced primary that has just restarted would
# outrank all later writes of the real primary, and every later read of its key would count as
# stale. The epoch is text, because cjson rounds numbers to 14 digits.
WRITE_SCRIPT = """
local id = redis.call('INFO', 'replication'):match('master_replid:(%x+)')
local time = redis.call('TIME')
redis.call('SET', KEYS[1], ARGV[1])
local milliseconds = time[1] .. string.format('%03d', math.floor(time[2] / 1000))
redis.call('HSETNX', KEYS[3], id, ARGV[2] .. milliseconds)
local epoch = redis.call('HGET', KEYS[3], id)
return redis.call('RPUSH', KEYS[2], cjson.encode({KEYS[1], ARGV[1], epoch}))
"""


class Redis(Database):
    """One Redis server and one Sentinel."""

    name = "Redis"
    policy = "redis"
    programs = ("redis-server",)
    conda_packages = ("redis-server=8.8.0",)
    libraries = ("redis",)
    client_port = SERVER_PORT
    operator_actions = ("switchover",)
    process_commands: ClassVar = {"redis": 0}
    supported_settings = (
        *("primary", "down_after_us", "quorum", "failover_timeout_us", "parallel_syncs"),
        *("replica_priorities", "min_replicas_to_write", "min_replicas_max_lag_us", "appendonly"),
        *("repl_timeout_us", "repl_ping_replica_period_us", "repl_diskless_sync_delay_us"),
        *("query_timeout_us", "connect_timeout_us", "save"),
    )

    def files(self) -> dict[str, str]:
        settings, primary = self.settings, f"{self.address(self.settings.primary)} {SERVER_PORT}"
        server = [
            "protected-mode no",
            f"min-replicas-to-write {settings.min_replicas_to_write}",
            f"min-replicas-max-lag {settings.min_replicas_max_lag_us // 1_000_000}",
            f"repl-diskless-sync-delay {settings.repl_diskless_sync_delay_us // 1_000_000}",
            f"repl-timeout {self.whole_units('repl_timeout_us', 1_000_000)}",
            f"repl-ping-replica-period {self.whole_units('repl_ping_replica_period_us', 10**6)}",
        ]
        if self.node != settings.primary:
            server.append(f"replicaof {primary}")
        if settings.replica_priorities:
            server.append(f"replica-priority {settings.replica_priorities[self.node]}")
        if settings.appendonly != "no":
            server += ["appendonly yes", f"appendfsync {settings.appendonly}"]
        if not settings.save:
            server.append('save ""')
        sentinel = [
            "protected-mode no",
            f"sentinel monitor {GROUP} {primary} {settings.quorum}",
            f"sentinel down-after-milliseconds {GROUP} {self.whole_units('down_after_us', 1000)}",
            f"sentinel failover-timeout {GROUP} {self.whole_units('failover_timeout_us', 1000)}",
            f"sentinel parallel-syncs {GROUP} {settings.parallel_syncs}",
        ]
        return {"redis.conf": "\n".join(server), "sentinel.conf": "\n".join(sentinel)}

    def commands(self) -> list[list[str]]:
        program = self.paths[self.programs[0]]
        return [[program, "./redis.conf"], [program, "./sentinel.conf", "--sentinel"]]

    async def is_ready(self) -> bool:
        known = await self._sentinel_state()
        replication = await self._ask_primary("INFO", "replication")
        counts = {int(known["num-slaves"]), int(known["num-other-sentinels"])}
        return counts == {replication.count("state=online")} == {self.nodes - 1}

    async def prepare(self, keys: Sequence[str], leader: int) -> None:
        """Wait until the Sentinels' connections are as old as those of a cluster in service.

        A Sentinel replaces an unresponsive connection only if it is older than 15 s. On a younger
        one, REPLICAOF can wait for TCP's next retransmission until the failover has ended.
        """
        await asyncio.sleep(MIN_RECONNECT_US / 1e6)

    async def has_caught_up(self) -> bool:
        primary = (await self._sentinel_state())["ip"]
        lines = (await self._ask_locally(SERVER_PORT, "INFO", "replication")).splitlines()
        if primary != self.address(self.node):
            return {f"master_host:{primary}", "master_link_status:up"} <= set(lines)
        has_replica = any("state=online" in line for line in lines)
        return "role:master" in lines and (has_replica or self.nodes == 1)

    async def on_action(self, action: Action) -> None:
        """Run SENTINEL FAILOVER, and wait until the local Sentinel has ended that failover."""
        if action.to >= 0:
            raise Rejected(CANNOT_NAME)
        old = (await self._sentinel_state())["ip"]
        await self._ask_locally(SENTINEL_PORT, "SENTINEL", "FAILOVER", GROUP)
        while "failover_in_progress" in (state := await self._sentinel_state())["flags"]:
            await asyncio.sleep(0.05)
        if state["ip"] == old:
            raise Rejected(ABORTED)

    def is_timeout(self, error: Exception) -> bool:
        from redis import exceptions

        # The subclasses of ConnectionError, such as BusyLoadingError, are responses.
        return type(error) in (exceptions.ConnectionError, exceptions.TimeoutError)

    async def read(self, key: str) -> str | None:
        value: str | None = await self._ask_primary("GET", key)
        return value

    async def write(self, key: str, value: str) -> None:
        config_epoch = (await self._sentinel_state())["config-epoch"]
        await self._ask_primary("EVAL", WRITE_SCRIPT, 3, key, LOG, EPOCHS, value, config_epoch)

    async def role(self) -> str:
        role, *_ = await self._ask_locally(SERVER_PORT, "ROLE")
        return "leader" if role == "master" else "follower"

    async def read_log(self, start: int) -> list[LogEntry]:
        entries = await self._ask_locally(SERVER_PORT, "LRANGE", LOG, start, -1)
        return [LogEntry(key, value, int(epoch)) for key, value, epoch in map(json.loads, entries)]

    async def close(self) -> None:
        await self._pool.close()

    @cached_property
    def _pool(self) -> ConnectionPool[Any]:
        from redis.asyncio import Connection

        async def connect(host: str, port: int) -> Any:
            timeouts = {"socket_timeout": None, "socket_connect_timeout": None}
            connection = Connection(
                host=host, port=port, decode_responses=True, protocol=2, **timeouts
            )
            await asyncio.wait_for(connection.connect(), self.settings.connect_timeout_us / 1e6)
            return connection

        async def is_broken(connection: Any) -> bool:
            # redis-py has no public test that leaves a healthy connection untouched.
            stream = connection._reader
            return stream is None or stream.at_eof() or stream.exception() is not None

        return ConnectionPool(connect, is_broken, lambda idle: idle.disconnect(nowait=True))

    async def _ask(self, host: str, port: int, *command: object) -> Any:
        from redis.exceptions import ResponseError

        async with self._pool.borrow(host, port) as connection:
            await connection.send_command(*command)
            try:
                async with asyncio.timeout(self.settings.query_timeout_us / 1e6):
                    return await connection.read_response()
            except ResponseError as error:  # For example, READONLY or NOREPLICAS.
                raise Rejected(str(error).partition(" script: ")[0]) from None

    async def _ask_locally(self, port: int, *command: object) -> Any:
        return await self._ask("127.0.0.1", port, *command)

    async def _sentinel_state(self) -> dict[str, str]:
        reply = await self._ask_locally(SENTINEL_PORT, "SENTINEL", "MASTER", GROUP)
        return dict(zip(reply[::2], reply[1::2]))

    async def _ask_primary(self, *command: object) -> Any:
        question = ("SENTINEL", "GET-MASTER-ADDR-BY-NAME", GROUP)
        host, port = await self._ask_locally(SENTINEL_PORT, *question)
        return await self._ask(host, int(port), *command)


DATABASE = Redis
