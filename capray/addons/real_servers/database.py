"""The interface between capray and a real database.

A subclass of `Database` says how to start the servers of one node and how a client on that node
reads and writes. capray does the rest: it isolates the servers, sends the scenario's requests,
applies the faults and records the history. docs/real-servers.md shows how to add a database.
"""

import asyncio
import os
import signal
from abc import ABC, abstractmethod
from collections import defaultdict
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import asynccontextmanager, contextmanager
from pathlib import Path
from typing import Any, ClassVar, NamedTuple

from capray.errors import invalid_value
from capray.record.record import CLIENT_TIMEOUT
from capray.replica import Action

SUBNET = "10.0.0.0/24"  # This network exists only inside a trial's private namespaces.
UNSENT = "The request had not been sent."
POLL_TIMEOUT_S = 3.0  # The time that a server has for one of capray's own questions.
MAX_ERROR_LENGTH = 80


def address_of(node: int) -> str:
    """Return the IP address of a node inside the trial's private network."""
    return f"10.0.0.{node + 1}"


class Rejected(Exception):
    """The request certainly had no effect, because it was never sent or the server rejected it.

    capray records a write that raises this error as `fail`. After any other error, the write is
    recorded as `info`, which means that it may or may not take effect.
    """


class TimedOut(Rejected):
    """The request certainly had no effect, but it timed out, for example while connecting."""


@contextmanager
def before_sending() -> Iterator[None]:
    """Mark a block, such as a connection attempt, that runs before a write has left the client.

    If the request's deadline interrupts the block, capray records the write as `fail`.
    """
    try:
        yield
    except asyncio.CancelledError as cancellation:
        cancellation.add_note(UNSENT)
        raise


def was_unsent(error: BaseException) -> bool:
    """Return whether `error` is a timeout that interrupted a block of `before_sending`."""
    return isinstance(error, TimeoutError) and UNSENT in getattr(error.__context__, "__notes__", ())


def describe_error(error: BaseException) -> str:
    """Return a short text for a client's error, using the simulation's word for a timeout."""
    if isinstance(error, TimeoutError):
        return CLIENT_TIMEOUT
    return (str(error) or type(error).__name__)[:MAX_ERROR_LENGTH]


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
    block the event loop, and they must not retry a write unless the simulated client does. capray
    cancels a request at its deadline. Crashes and pauses spare a process that the client starts.

    Attributes:
        name: The product's name, for messages.
        policy: The name of the policy that simulates this database, or `module:Class`.
        programs: The executables that must exist. `self.paths` maps each name to its full path.
        program_directories: Glob patterns of directories that are searched after `PATH`.
        jar: A glob pattern for one of the server's jars, if the server is a Java program.
            `self.paths["jars"]` is then the directory that holds the jar.
        conda_packages: The packages of conda-forge, as `name=version`, with which
            `capray servers install` provides the programs.
        maven_artifacts: The artifacts of Maven Central, as `group:name:version`, with which that
            command provides the jars. It also provides Java.
        install_hint: The commands that install what that command does not provide.
        libraries: The Python modules that the client imports.
        supported_settings: The policy's settings that this class applies. capray refuses a scenario
            that changes any other setting.
        client_port: The TCP port on which a node's server accepts clients at the node's address.
            The faults `stop` and `rolling-restart` need it to see when a restart has ended.
        node_load: The number of ordinary nodes that one node counts as when a sweep decides how
            many clusters run at once. A large JVM keeps a core busy for seconds when it restarts.
        memory_mb: The megabytes that one node's servers need, including their files, which are in
            memory too. capray refuses a cluster that would not fit.
        start_cpu_s: The CPU seconds that one node's first start takes, from which capray estimates
            the duration of a sweep.
        stop_signal: The signal that begins a clean shutdown.
        operator_actions: The policy's actions that `on_action` carries out, and the processes
            without a command of their own that it kills for the fault `crash-one-process`.
        process_commands: For each process that the fault `crash-one-process` can kill, the position
            of its command in `commands`. The process must not leave children that hold its port.
        last_write_wins: Whether the write with the highest timestamp wins. If so, `write` returns
            its timestamp, timestamps serve as the epochs of `read_log`, and the log may omit
            overwritten writes.
        node: The number of this node, starting at 0.
        nodes: The number of nodes in the cluster.
        settings: The policy's settings, with durations in microseconds.
        directory: The directory in which the node's servers run. Only the coroutines can use it.
        is_prepared: Whether `prepare` has finished, which `is_ready` may need to know.
        known_log: The entries that `read_log` has returned so far, including those from before the
            loss of the host.
        reads_per_second: The mean rate at which the workload will read on this node.
    """

    name: ClassVar[str]
    policy: ClassVar[str]
    programs: ClassVar[tuple[str, ...]]
    program_directories: ClassVar[tuple[str, ...]] = ()
    jar: ClassVar[str] = ""
    conda_packages: ClassVar[tuple[str, ...]] = ()
    maven_artifacts: ClassVar[tuple[str, ...]] = ()
    install_hint: ClassVar[str] = ""
    libraries: ClassVar[tuple[str, ...]] = ()
    supported_settings: ClassVar[tuple[str, ...]] = ()
    client_port: ClassVar[int] = 0
    node_load: ClassVar[int] = 1
    memory_mb: ClassVar[int] = 200
    start_cpu_s: ClassVar[float] = 3
    stop_signal: ClassVar[int] = signal.SIGTERM
    operator_actions: ClassVar[tuple[str, ...]] = ()
    process_commands: ClassVar[Mapping[str, int]] = {}
    last_write_wins: ClassVar[bool] = False
    directory: Path
    is_prepared = False
    reads_per_second = 0.0
    known_log: Sequence[LogEntry] = ()

    def __init__(self, node: int, nodes: int, settings: Any, paths: Mapping[str, str]) -> None:
        """Store the arguments. A constructor must not connect, because no server runs yet."""
        self.node, self.nodes, self.settings, self.paths = node, nodes, settings, paths

    def address(self, node: int) -> str:
        """Return the IP address of `node`."""
        return address_of(node)

    def installation_of(self, program: str) -> str:
        """Return the directory in which `program` is installed, following symbolic links."""
        return os.path.dirname(os.path.realpath(self.paths[program]))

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

    @classmethod
    def settings_of_release(cls, version: str) -> dict[str, Any]:
        """Return the policy's settings that describe an installed version, such as `version`.

        A real trial that does not give one of these settings gets its value.
        """
        return {}

    def check_version(self, version: str, given_settings: Mapping[str, Any]) -> None:
        """Raise InputError if the installed version cannot apply the scenario's settings."""
        return

    def files(self) -> dict[str, str]:
        """Return the files, by name, to write into the node's directory before the first start."""
        return {}

    def setup_commands(self) -> list[list[str]]:
        """Return the commands that run once, in order, before the node's first start."""
        return []

    @abstractmethod
    def commands(self) -> list[list[str]]:
        """Return the command line of each server process of this node.

        The processes run in the node's directory, which is kept across crashes, and they must stay
        in the foreground. A node that only runs a client returns an empty list. A clean stop sends
        `stop_signal` to one process after another in reverse order, and waits for each to exit. A
        shell must therefore pass the signal on to its server, or start the server with `exec`.
        """

    async def before_first_start(self, leader: int) -> None:
        """Delay this node's first start, for example so that `leader` wins the first election."""
        return

    @abstractmethod
    async def is_ready(self) -> bool:
        """Return whether this node sees a healthy cluster. An error counts as False.

        capray waits for this condition before `prepare`, and again afterwards.
        """

    async def prepare(self, keys: Sequence[str], leader: int) -> None:
        """Set the cluster up for the trial, once, on node 0, after all nodes are ready.

        Create what requests for `keys` need, such as a table. If the database can move its
        leadership, move it to `leader`, which is the node that leads in the simulation.
        """
        return

    async def start_client(self, keys: Sequence[str]) -> None:
        """Set up this node's client for requests to `keys`.

        capray calls this method on every node when the prepared cluster is ready, and again when a
        lost host returns. In the second case, the servers have only just been started.
        """
        return

    async def warm_up(self, keys: Sequence[str]) -> None:
        """Send the requests that the settings place before time 0, which are not recorded.

        capray calls this method once on every node, when all clients have started.
        """
        return

    def end_warm_up(self) -> None:
        """Stop any requests that `warm_up` has left running in the background.

        capray calls this method when the node's first request or the trial's first fault is due.
        """
        return

    def warm_up_time_us(self) -> int:
        """Return how long `warm_up` takes on an idle machine."""
        return 0

    def timer_period_us(self) -> int:
        """Return the period of the server's timers whose phase affects the results, or 0.

        capray delays time 0 by a random part of this period. Otherwise, a fault would always
        arrive at the same phase of those timers.
        """
        return 0

    async def describe_cluster(self) -> dict[str, str]:
        """Return facts for the record, such as a second leader or a further program's version.

        capray asks node 0 shortly before time 0.
        """
        return {}

    @classmethod
    def settings_for_cluster(cls, facts: Mapping[str, str]) -> dict[str, Any]:
        """Return the settings with which a simulation begins as a real cluster did.

        `facts` is the result of `describe_cluster`. A comparison needs these settings if the servers
        choose something by chance that the policy takes from a setting.
        """
        return {}

    async def operate(self) -> None:
        """Run a task of this node beside its servers, such as a failover tool, from time 0 on.

        capray cancels the task when the node crashes or pauses, and starts it again afterwards.
        """
        return

    async def on_action(self, action: Action) -> None:
        """Carry out one of `operator_actions` on this node, and return when it is complete.

        For a `switchover`, `action.to` is the new leader, or -1 for the product's own choice.
        Any error counts as a refusal, and its text becomes the fault's note.
        """
        raise NotImplementedError

    async def accepts_clients(self) -> bool:
        """Return whether this node's restarted server has opened `client_port`.

        capray asks every 50 ms after the start command of a clean restart. An error counts as False.
        """
        _, connection = await asyncio.open_connection(self.address(self.node), self.client_port)
        connection.close()
        return True

    async def has_caught_up(self) -> bool:
        """Return whether the product reports this restarted node as a full, up-to-date member.

        capray asks every 50 ms once `accepts_clients` has returned True. An error counts as False.
        """
        return True

    @abstractmethod
    async def read(self, key: str) -> str | None:
        """Return the value of `key`, or None if the key has no value."""

    @abstractmethod
    async def write(self, key: str, value: str) -> int | None:
        """Write `value`, and return when the database has acknowledged the write.

        With `last_write_wins`, return the write's timestamp. A `LogDatabase` appends `value` and
        returns its offset. Otherwise, capray ignores the result.

        Raises:
            Rejected: The write certainly had no effect. The subclass `TimedOut` says that the
                reason was a timeout.
        """

    def is_timeout(self, error: Exception) -> bool:
        """Return whether an error of the client library means that a read got no response in time.

        That includes a connection that broke while the read was in flight. capray recognises
        Python's own `TimeoutError` and `ConnectionResetError`, and counts other errors as rejections.
        """
        return False

    async def role(self) -> str | None:
        """Return `leader` if this node's server considers itself the leader, or another word.

        capray asks up to ten times per second. None means that the database has no roles. If the
        method raises an error or takes longer than 3 s, capray records the role `down`.
        """
        return None

    async def read_log(self, start: int) -> list[LogEntry] | None:
        """Return the writes that this node's replica has applied, from position `start` on.

        On a node that stores data, capray asks after each successful call of `role`, and derives
        lost writes and convergence from the answers. If the method returns None, the metrics that
        need a replica's contents are null. They are also null if the method raises an error at the
        end of the trial.
        """
        return None

    async def close(self) -> None:
        """Close the client's connections and stop its threads, after a host crash or the trial."""
        return


class LogDatabase(Database):
    """A database whose keys are append-only logs, like Kafka's topics."""

    async def read(self, key: str) -> str | None:
        """Reject the request, because a log has no single value. capray calls `poll` instead."""
        raise Rejected("a log can only be polled")

    @abstractmethod
    async def poll(self, key: str, start: int | None) -> list[tuple[int, str]]:
        """Return records of the log `key` as (offset, value).

        Without `start`, return the records that this node's consumer has not returned yet. With
        `start`, return all records from that offset to the end of the log.
        """


class ConnectionPool[Connection]:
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
        except TimeoutError as error:
            raise TimedOut("could not connect") from error
        except Exception as error:  # Each client library has its own classes of errors.
            raise Rejected("could not connect") from error
