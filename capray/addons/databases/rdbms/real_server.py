"""A single real PostgreSQL server for the policy `rdbms`, used through asyncpg.

One node runs the server, and every node runs a client with a pool of connections. Each write also
appends a row to the table `log`. The write first increments a counter, whose row lock makes the
order of the log equal to the order of the commits.
"""

import signal
from collections.abc import Sequence
from functools import cached_property
from typing import Any

from capray.addons.real_servers.database import SUBNET, ConnectionPool, Database, LogEntry
from capray.policies.rdbms.replica import RdbmsSettings

PORT = 5432
# The shell receives the paths of `initdb` and `postgres` as $1 and $2.
START = """
[ -e data/PG_VERSION ] || "$1" --username capray --auth trust --encoding UTF8 --no-sync data || exit
exec "$2" -D data -h '*' -k '' -c hba_file=hba.conf -c max_connections=1000
"""
SCHEMA = """
create table kv (key text primary key, value text);
create table log (place bigint primary key, key text, value text);
create table counter as select 0::bigint as length;
create function put(text, text) returns void language sql as $$
    update counter set length = length + 1;
    insert into log select length - 1, $1, $2 from counter;
    insert into kv values ($1, $2) on conflict (key) do update set value = $2;
$$;
"""


class Postgres(Database):
    """The driver for one node in a trial on a real, unreplicated PostgreSQL server.

    Every node runs a client. The node that the setting `server` names also runs the server.
    """

    name = "PostgreSQL"
    policy = "rdbms"
    settings: RdbmsSettings
    programs = ("postgres", "initdb")
    program_directories = ("/usr/lib/postgresql/*/bin",)
    conda_packages = ("postgresql=18.6",)
    libraries = ("asyncpg",)
    supported_settings = ("server", "query_timeout_us", "connect_timeout_us")
    client_port = PORT
    stop_signal = signal.SIGINT  # a fast shutdown, which pg_ctl and the usual service files ask for

    def files(self) -> dict[str, str]:
        return {"hba.conf": f"host all all {SUBNET} trust"}

    def commands(self) -> list[list[str]]:
        if self.node != self.settings.server:
            return []
        return [["/bin/sh", "-c", START, "sh", self.paths["initdb"], self.paths["postgres"]]]

    async def is_ready(self) -> bool:
        return bool(await self._query("select 1"))

    async def prepare(self, keys: Sequence[str], leader: int) -> None:
        async with self._pool.borrow(self.address(self.settings.server), PORT) as connection:
            await connection.execute(SCHEMA)

    async def accepts_clients(self) -> bool:
        return self.node != self.settings.server or await self.is_ready()

    def is_timeout(self, error: Exception) -> bool:
        from asyncpg import ConnectionDoesNotExistError

        return isinstance(error, ConnectionDoesNotExistError)

    async def read(self, key: str) -> str | None:
        rows = await self._query("select value from kv where key = $1", key)
        return str(rows[0]["value"]) if rows else None

    async def write(self, key: str, value: str) -> None:
        await self._query("select put($1, $2)", key, value)

    async def role(self) -> str:
        is_serving = self.node == self.settings.server and await self.is_ready()
        return "leader" if is_serving else "client"

    async def read_log(self, start: int) -> list[LogEntry]:
        query = "select key, value from log where place >= $1 order by place"
        return [LogEntry(*row) for row in await self._query(query, start)]

    async def close(self) -> None:
        await self._pool.close()

    @cached_property
    def _pool(self) -> ConnectionPool[Any]:
        import asyncpg

        async def connect(host: str, port: int) -> Any:
            # The server trusts every client. Giving a password stops asyncpg from looking for one.
            address = f"postgres://capray:unused@{host}:{port}/postgres"
            timeout_s = self.settings.connect_timeout_us / 1e6
            return await asyncpg.connect(address, ssl=False, timeout=timeout_s)

        async def is_broken(connection: Any) -> bool:
            return bool(connection.is_closed())

        async def close(connection: Any) -> None:
            connection.terminate()

        return ConnectionPool(connect, is_broken, close)

    async def _query(self, query: str, *arguments: object) -> list[Any]:
        timeout_s = self.settings.query_timeout_us / 1e6
        async with self._pool.borrow(self.address(self.settings.server), PORT) as connection:
            return list(await connection.fetch(query, *arguments, timeout=timeout_s))


DATABASE = Postgres
