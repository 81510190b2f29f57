"""The interface between capray and a real database.

A subclass of `Database` says how to start the servers of one node and how a client on that node
reads and writes. capray does the rest: it isolates the servers, sends the scenario's requests,
applies the faults and records the history. docs/real-servers.md shows how to add a database.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections import defaultdict
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import asynccontextmanager
from typing import Any, ClassVar, Generic, NamedTuple, TypeVar

from capray.errors import invalid_value

Connection = TypeVar("Connection")
SUBNET = "10.0.0.0/24"  # This network exists only inside a trial's private namespaces.


def address_of(node: int) -> str:
    """Return the IP address of a node inside the trial's private network."""
    return f"10.0.0.{node + 1}"


class Rejected(Exception):
    """The request certainly had no effect, because it was never sent or the server rejected it.

    capray records a write that raises this error as `fail`. After any other error, the write is
    recorded as `info`, which means that it may or may not take effect.
    """


class LogEntry(NamedTuple):
    """One write in a replica's log.

    Attributes:
        key: The key that was written.
        value: The text that `Database.write` received.
        epoch: A number that is larger for the writes of a later leader. It orders the writes of two
            replicas whose logs have diverged, and can stay 0 if logs never diverge.
    """

    key: str
    value: str
    epoch: int = 0


class Database(ABC):
    """The servers of one node, and the client that runs on the same node.

    capray creates one instance for each node, and a new instance when a lost host returns. The
    coroutines run in the node's network namespace, so `127.0.0.1` is the node itself. They must not
    block the event loop, and they must not retry a write. capray cancels a request at its deadline.

    Attributes:
        name: The product's name, for messages.
        policy: The name of the policy that simulates this database, or `module:Class`.
        programs: The executables that must exist. `self.paths` maps each name to its full path.
        program_directories: Glob patterns of directories that are searched after `PATH`.
        install_hint: The commands that install the programs.
        libraries: The Python modules that the client imports.
        supported_settings: The policy's settings that this class applies. capray refuses a scenario
            that changes any other setting.
        node: The number of this node, starting at 0.
        nodes: The number of nodes in the cluster.
        settings: The policy's settings, with durations in microseconds.
    """

    name: ClassVar[str]
    policy: ClassVar[str]
    programs: ClassVar[tuple[str, ...]]
    program_directories: ClassVar[tuple[str, ...]] = ()
    install_hint: ClassVar[str] = ""
    libraries: ClassVar[tuple[str, ...]] = ()
    supported_settings: ClassVar[tuple[str, ...]] = ()

    def __init__(self, node: int, nodes: int, settings: Any, paths: Mapping[str, str]) -> None:
        """Store the arguments. A constructor must not connect, because no server runs yet."""
        self.node, self.nodes, self.settings, self.paths = node, nodes, settings, paths

    def address(self, node: int) -> str:
        """Return the IP address of `node`."""
        return address_of(node)

    def whole_units(self, setting: str, unit_us: int) -> int:
        """Convert a duration setting to the server's unit, such as 1000 for milliseconds.

        Raises:
            InputError: The conversion would have to round the duration.
        """
        duration_us: int = getattr(self.settings, setting)
        if duration_us % unit_us:
            unit = "seconds" if unit_us == 1_000_000 else "milliseconds"
            raise invalid_value(setting, duration_us, f"whole {unit} on a real {self.name} server")
        return duration_us // unit_us

    def version_command(self) -> list[str]:
        """Return a command that prints the server's version number and exits."""
        return [self.paths[self.programs[0]], "--version"]

    def check_version(self, version: str, given_settings: Mapping[str, Any]) -> None:
        """Raise InputError if the installed version cannot apply the scenario's settings."""
        return

    def files(self) -> dict[str, str]:
        """Return the files, by name, to write into the node's directory before the first start."""
        return {}

    @abstractmethod
    def commands(self) -> list[list[str]]:
        """Return the command line of each server process of this node.

        The processes run in the node's directory, which is kept across crashes, and they must stay
        in the foreground. A node that only runs a client returns an empty list.
        """

    async def before_first_start(self, leader: int) -> None:
        """Delay this node's first start, if the order of starts decides that `leader` leads."""
        return

    @abstractmethod
    async def is_ready(self) -> bool:
        """Return whether this node sees a healthy cluster. An error counts as False."""

    async def prepare(self, keys: Sequence[str], leader: int) -> None:
        """Set the cluster up for the trial, once, on node 0, after all nodes are ready.

        Create what requests for `keys` need, such as a table. If the database can move its
        leadership, move it to `leader`, which is the node that leads in the simulation.
        """
        return

    @abstractmethod
    async def read(self, key: str) -> str | None:
        """Return the value of `key`, or None if the key has no value."""

    @abstractmethod
    async def write(self, key: str, value: str) -> None:
        """Write `value`, and return when the database has acknowledged the write.

        Raises:
            Rejected: The write certainly had no effect.
        """

    async def role(self) -> str | None:
        """Return `leader` if this node's server considers itself the leader, or another word.

        capray asks up to ten times per second. None means that the database has no roles.
        """
        return None

    async def read_log(self, start: int) -> list[LogEntry] | None:
        """Return the writes that this node's replica has applied, from position `start` on.

        On a node that stores data, capray asks after each successful call of `role`, and derives
        lost writes and convergence from the answers. If the method returns None, the metrics that
        need a replica's contents are null.
        """
        return None

    async def close(self) -> None:
        """Close the client's connections and stop its threads, after a host crash or the trial."""
        return


class ConnectionPool(Generic[Connection]):
    """Idle connections by address, so that each request has a connection of its own.

    The simulated clients of Redis and PostgreSQL work in the same way.
    """

    def __init__(
        self,
        connect: Callable[[str, int], Awaitable[Connection]],
        is_broken: Callable[[Connection], Awaitable[bool]],
        close: Callable[[Connection], Awaitable[None]],
    ) -> None:
        """Create an empty pool from the functions that open, test and close a connection."""
        self._connect, self._is_broken, self._close = connect, is_broken, close
        self._idle: defaultdict[tuple[str, int], list[Connection]] = defaultdict(list)

    @asynccontextmanager
    async def borrow(self, host: str, port: int) -> AsyncIterator[Connection]:
        """Lend a connection for one request, and close the connection if the request fails.

        Raises:
            Rejected: No connection could be opened, so nothing was sent.
        """
        connection = await self._take(host, port)
        try:
            yield connection
        except BaseException:
            await self._close(connection)
            raise
        self._idle[host, port].append(connection)

    async def close(self) -> None:
        """Close all idle connections."""
        for connections in list(self._idle.values()):
            while connections:
                await self._close(connections.pop())

    async def _take(self, host: str, port: int) -> Connection:
        idle = self._idle[host, port]
        while idle:
            connection = idle.pop()
            if not await self._is_broken(connection):
                return connection
            await self._close(connection)
        try:
            return await self._connect(host, port)
        except Exception as error:  # Each client library has its own classes of errors.
            raise Rejected("could not connect") from error
