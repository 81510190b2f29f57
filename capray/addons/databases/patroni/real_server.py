"""Real PostgreSQL servers under Patroni, used through asyncpg.

Every node runs Patroni, which starts PostgreSQL, and the nodes in the setting `etcd` also run an etcd
member. As in the simulation, node 0 is the first primary, node 1 is the synchronous standby, and
each Patroni starts with the etcd member on its own node, if there is one. Each write also inserts a
row into the table `log`, with its timeline as the epoch.

The leader of etcd is left to chance. A failover takes longer if that leader is on the minority
side, so `capray run` prints which node it was. If Patroni exits after a restart, it is started
again, as under systemd.
"""

import asyncio
import json
import os
import sysconfig
from collections.abc import Sequence
from contextlib import suppress
from functools import cached_property
from http import HTTPStatus
from typing import Any, ClassVar

from capray.addons.real_servers import (
    ConnectionPool,
    Database,
    LogEntry,
    PrimaryPool,
    Rejected,
    unix,
)
from capray.common.install_advice import command_to_install_extra
from capray.policies.patroni.settings import PatroniSettings
from capray.replica import Action

PORT, API_PORT, ETCD_PORT, PEER_PORT = 5432, 8008, 2379, 2380
STREAMING = "select application_name, sync_state from pg_stat_replication where state = 'streaming'"
SCHEMA = """
create table kv (key text primary key, value text);
create table log (id bigserial primary key, key text, value text, timeline int);
create function put(text, text) returns void language sql as $$
    insert into kv values ($1, $2) on conflict (key) do update set value = $2;
    insert into log (key, value, timeline)
        values ($1, $2, ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::int);
$$;
"""
# Restarts its arguments after a failure, and passes SIGTERM on to them.
SUPERVISOR = """
trap 'kill $child; wait $child; exit' TERM
until "$@" & child=$!; wait $child; do sleep 0.1; done
"""
TIMEOUTS = ("ttl", "loop_wait", "retry_timeout")
MODES = ("synchronous_mode", "synchronous_mode_strict", "failsafe_mode")


UPSTREAM = "select sender_host from pg_stat_wal_receiver where sender_host is not null"


async def _connect(host: str, port: int = PORT) -> Any:
    import asyncpg

    # The servers trust every client. Giving a password stops asyncpg from looking for one.
    return await asyncpg.connect(f"postgres://postgres:unused@{host}:{port}/postgres", ssl=False)


async def _connect_to_primary(host: str) -> Any:
    connection = await _connect(host)
    if connection.get_settings().in_hot_standby == "on":
        connection.terminate()
        raise Rejected("read-only")
    return connection


async def _is_closed(connection: Any) -> bool:
    return bool(connection.is_closed())


class Patroni(Database):
    """PostgreSQL, Patroni and etcd on one node, and a client that looks for the primary."""

    name = "Patroni"
    policy = "patroni"
    settings: PatroniSettings
    programs = ("patroni", "etcd", "postgres")
    program_directories = ("/usr/lib/postgresql/*/bin", sysconfig.get_path("scripts"))
    conda_packages = ("postgresql=18.6", "etcd=3.4.16")
    install_hint = f"`{command_to_install_extra('real')}`"
    libraries = ("asyncpg", "aiohttp")
    supported_settings = (
        *(f"{name}_us" for name in TIMEOUTS),
        *MODES,
        *("etcd", "use_pg_rewind", "query_timeout_us", "connect_timeout_us"),
        *("client_hosts", "client_discovery"),
    )
    client_port = PORT
    operator_actions = ("switchover", "postgres")
    process_commands: ClassVar = {"patroni": -1}  # Only some nodes run etcd before it.

    @property
    def _etcd_nodes(self) -> Sequence[int]:
        return sorted(self.settings.etcd) or range(self.nodes)

    def _etcd_section(self) -> dict[str, object]:
        """Return the endpoints from which Patroni learns the list of all etcd members."""
        if self.node in self._etcd_nodes:
            return {"host": f"{self.address(self.node)}:{ETCD_PORT}"}
        return {"hosts": [f"{self.address(node)}:{ETCD_PORT}" for node in self._etcd_nodes]}

    def files(self) -> dict[str, str]:
        settings, address = self.settings, self.address(self.node)
        users = {"superuser": {"username": "postgres"}, "replication": {"username": "replicator"}}
        config = {
            "scope": "capray",
            "name": f"n{self.node}",
            "restapi": dict.fromkeys(("listen", "connect_address"), f"{address}:{API_PORT}"),
            "etcd3": self._etcd_section(),
            "tags": {"sync_priority": 2 if self.node == 1 else 1},
            "postgresql": {
                **dict.fromkeys(("listen", "connect_address"), f"{address}:{PORT}"),
                "data_dir": "data",
                "bin_dir": self.installation_of("postgres"),
                "authentication": users,
                "basebackup": {"checkpoint": "fast"},
                "pg_hba": ["host all all all trust", "host replication all all trust"],
                "parameters": {"unix_socket_directories": "", "shared_buffers": "32MB"},
            },
        }
        if self.node == 0:  # A member without this section waits for a leader.
            # Patroni's default is 10. A base backup needs two WAL senders and a temporary slot.
            limits = dict.fromkeys(
                ("max_wal_senders", "max_replication_slots"), max(10, 2 * self.nodes)
            )
            dynamic = {
                **{name: self.whole_units(f"{name}_us", 1_000_000) for name in TIMEOUTS},
                **{name: getattr(settings, name) for name in MODES},
                "postgresql": {"use_pg_rewind": settings.use_pg_rewind, "parameters": limits},
            }
            config["bootstrap"] = {"dcs": dynamic, "initdb": ["data-checksums", "no-sync"]}
        return {"patroni.yml": json.dumps(config)}

    def commands(self) -> list[list[str]]:
        peers = [f"http://{self.address(node)}:{PEER_PORT}" for node in range(self.nodes)]
        client_url = f"http://{self.address(self.node)}:{ETCD_PORT}"
        flags = {
            "name": f"n{self.node}",
            "initial-cluster": ",".join(f"n{node}={peers[node]}" for node in self._etcd_nodes),
            **dict.fromkeys(("listen-peer-urls", "initial-advertise-peer-urls"), peers[self.node]),
            **dict.fromkeys(("listen-client-urls", "advertise-client-urls"), client_url),
        }
        etcd = [self.paths["etcd"], *(f"--{name}={value}" for name, value in flags.items())]
        patroni = [self.paths["patroni"], "patroni.yml"]
        # Patroni 4.1 exits if it loses etcd while it starts (`create_lease` in dcs/etcd3.py does not
        # catch EtcdConnectionFailed). The model assumes systemd's `Restart=on-failure`. The first
        # start has no such loop, so that an invalid setting is reported at once.
        supervisor = ["/bin/sh", "-c", SUPERVISOR, "sh"]
        if self.is_prepared:
            patroni = [*supervisor, *patroni]
        return [etcd, patroni] if self.node in self._etcd_nodes else [patroni]

    async def is_ready(self) -> bool:
        async with self._pool.borrow() as primary:
            standbys = dict(await primary.fetch(STREAMING))
        needs_standby = self.settings.synchronous_mode and self.nodes > 1
        return len(standbys) == self.nodes - 1 and (not needs_standby or standbys["n1"] == "sync")

    async def prepare(self, keys: Sequence[str], leader: int) -> None:
        async with self._observer.borrow(self.address(0), PORT) as primary:
            await primary.execute(SCHEMA)
        # In their next cycle, the members publish the state on which a failover relies.
        await asyncio.sleep(self.settings.loop_wait_us / 1e6)

    def timer_period_us(self) -> int:
        return self.settings.loop_wait_us

    async def describe_cluster(self) -> dict[str, str]:
        from aiohttp import ClientSession

        [(postgres,)] = await self._ask_locally("show server_version")
        facts = {"PostgreSQL version": postgres.split()[0]}
        async with ClientSession() as http:
            for node in self._etcd_nodes:
                url = f"http://{self.address(node)}:{ETCD_PORT}/v3/maintenance/status"
                async with http.post(url, json={}) as response:
                    status = await response.json(content_type=None)
                if status.get("leader") == status["header"]["member_id"]:
                    facts |= {"etcd version": status["version"], "etcd leader": f"node {node}"}
        return facts

    async def on_action(self, action: Action) -> None:
        if action.process:
            await self._kill_postgres()
            return
        request = {"leader": f"n{self.node}"}
        if action.to >= 0:
            request["candidate"] = f"n{action.to}"
        status, text = await self._call_api("POST", "switchover", request)
        if status != HTTPStatus.OK:
            raise Rejected(text)

    async def _kill_postgres(self) -> None:
        """Kill the postmaster, and wait until Patroni has started the server again."""
        await self.role()  # Fails unless the server runs, so that the file's process ID is current.
        pid = (self.directory / "data" / "postmaster.pid").read_text().split()[0]
        os.kill(int(pid), unix.SIGKILL)
        while True:
            await asyncio.sleep(0.05)
            with suppress(OSError):
                await self.accepts_clients()
                return

    async def has_caught_up(self) -> bool:
        status, _ = await self._call_api("GET", "readiness")
        return status == HTTPStatus.OK

    async def _call_api(self, method: str, path: str, body: object = None) -> tuple[int, str]:
        from aiohttp import ClientSession

        url = f"http://{self.address(self.node)}:{API_PORT}/{path}"
        async with ClientSession() as http, http.request(method, url, json=body) as response:
            return response.status, await response.text()

    def is_timeout(self, error: Exception) -> bool:
        from asyncpg import ConnectionDoesNotExistError

        return isinstance(error, ConnectionDoesNotExistError)

    async def read(self, key: str) -> str | None:
        async with self._pool.borrow() as primary:
            value: str | None = await primary.fetchval("select value from kv where key = $1", key)
        return value

    async def write(self, key: str, value: str) -> None:
        async with self._pool.borrow() as primary:
            await primary.execute("select put($1, $2)", key, value)

    async def role(self) -> str:
        [(is_standby,)] = await self._ask_locally("select pg_is_in_recovery()")
        if self.settings.client_discovery:
            own = [(self.address(self.node),)]
            for (primary,) in await self._ask_locally(UPSTREAM) if is_standby else own:
                self._pool.add_host(primary)
        return "follower" if is_standby else "leader"

    async def read_log(self, start: int) -> list[LogEntry]:
        query = "select key, value, timeline from log order by id offset $1"
        return [LogEntry(*row) for row in await self._ask_locally(query, start)]

    async def close(self) -> None:
        await self._pool.close()
        await self._observer.close()

    @cached_property
    def _pool(self) -> PrimaryPool[Any]:
        closing: set[asyncio.Task[None]] = set()

        async def cancel_and_close(connection: Any) -> None:
            # `terminate` would abort asyncpg's CancelRequest, which the simulated clients do send.
            with suppress(Exception):
                await asyncio.wait_for(connection.close(), 1)
            connection.terminate()

        async def close(connection: Any) -> None:
            closing.add(task := asyncio.create_task(cancel_and_close(connection)))
            task.add_done_callback(closing.discard)

        hosts = [self.address(node) for node in self.settings.client_hosts or range(self.nodes)]
        timeouts = self.settings.connect_timeout_us, self.settings.query_timeout_us
        return PrimaryPool(hosts, _connect_to_primary, _is_closed, close, *timeouts)

    @cached_property
    def _observer(self) -> ConnectionPool[Any]:
        async def close(connection: Any) -> None:
            connection.terminate()

        return ConnectionPool(_connect, _is_closed, close)

    async def _ask_locally(self, query: str, *arguments: object) -> list[Any]:
        async with self._observer.borrow(self.address(self.node), PORT) as connection:
            return list(await connection.fetch(query, *arguments))


DATABASE = Patroni
