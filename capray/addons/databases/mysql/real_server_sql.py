"""The connections and queries that MySQL's real client and its operator share."""

from typing import Any

PORT = 3306


async def connect(host: str, port: int = PORT, user: str = "admin") -> Any:
    """Open a connection on which each statement is a transaction of its own."""
    import aiomysql

    return await aiomysql.connect(host=host, port=port, user=user, autocommit=True)


async def query(connection: Any, statement: str, *arguments: object) -> list[Any]:
    """Run a statement, and return its rows."""
    cursor = await connection.cursor()
    await cursor.execute(statement, arguments or None)
    return list(await cursor.fetchall())


async def is_writable(connection: Any) -> bool:
    """Return whether the server accepts the writes of ordinary users."""
    return await query(connection, "select @@read_only") == [(0,)]


async def replica_status(connection: Any) -> dict[str, Any]:
    """Return the columns of SHOW REPLICA STATUS, or nothing if the server is not a replica."""
    cursor = await connection.cursor()
    await cursor.execute("show replica status")
    names = [column[0] for column in cursor.description]
    return dict(zip(names, await cursor.fetchone() or ()))


async def is_broken(connection: Any) -> bool:
    """Return whether an idle connection has been closed."""
    # aiomysql has no public test that leaves a healthy connection untouched.
    return bool(connection.closed or connection._reader.at_eof() or connection._reader.exception())


async def close(connection: Any) -> None:
    """Close a connection without waiting for the server."""
    connection.close()
