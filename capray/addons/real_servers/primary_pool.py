"""A connection pool that searches a list of hosts for the writable server.

The pool follows the simulated SQL clients in `capray/policies/common/sql_driver.py`:

- A request takes the most recently used idle connection, or else opens a connection of its own.
- A new connection starts at the host that last accepted, and passes over hosts that refuse the
  connection or are read-only.
- If a host is silent, the request fails, and later requests start at the following host.
- A failed request closes only its own connection, and is never sent again.
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager

from capray.addons.real_servers.database import Rejected, TimedOut, before_sending


class PrimaryPool[Connection]:
    """Connections to whichever of several hosts accepts writes."""

    def __init__(
        self,
        hosts: Sequence[str],
        connect: Callable[[str], Awaitable[Connection]],
        is_broken: Callable[[Connection], Awaitable[bool]],
        close: Callable[[Connection], Awaitable[None]],
        connect_timeout_us: int,
        query_timeout_us: int,
    ) -> None:
        """Create an empty pool from the functions that open, test and close a connection.

        `connect` must raise an error if the host is read-only. Both timeouts count from the start
        of a request.
        """
        self._hosts = list(hosts)
        self._connect, self._is_broken, self._close = connect, is_broken, close
        self._connect_s, self._query_s = connect_timeout_us / 1e6, query_timeout_us / 1e6
        self._first = 0  # The index of the host at which the next search starts.
        self._idle: list[Connection] = []

    def add_host(self, host: str) -> None:
        """Append an address to the hosts that the pool tries, unless it is already listed."""
        if host not in self._hosts:
            self._hosts.append(host)

    @asynccontextmanager
    async def borrow(self) -> AsyncIterator[Connection]:
        """Lend a connection for one request, and close the connection if the request fails.

        Raises:
            Rejected: No connection could be opened, so nothing was sent.
        """
        async with asyncio.timeout(self._query_s):
            with before_sending():
                connection = await self._take()
            try:
                yield connection
            except BaseException:
                await self._close(connection)
                raise
            self._idle.append(connection)

    async def close(self) -> None:
        """Close all idle connections."""
        while self._idle:
            await self._close(self._idle.pop())

    async def _take(self) -> Connection:
        while self._idle:
            connection = self._idle.pop()
            if not await self._is_broken(connection):
                return connection
            await self._close(connection)
        count, due_s = len(self._hosts), asyncio.get_running_loop().time() + self._connect_s
        for index in [(self._first + step) % count for step in range(count)]:
            try:
                async with asyncio.timeout_at(due_s):
                    connection = await self._connect(self._hosts[index])
            except asyncio.CancelledError:  # The request's deadline preceded the connect timeout.
                self._first = (index + 1) % count
                raise
            except TimeoutError:
                self._first = (index + 1) % count
                raise TimedOut("could not connect") from None
            except Exception:  # noqa: BLE001, S112 (The host is down, starting or read-only.)
                continue
            self._first = index
            return connection
        raise Rejected("no host accepts writes")
