"""A MongoDB driver, which sends each request to a suitable member and retries it once.

The clients on the nodes (replica.py) and the remote clients (client_library.py) both use
this driver. It knows the primary only from what the members report (driver_server_selection.py).

- Each request has a connection to itself, and has no timeout unless `socket_timeout` is set. If the
  member becomes unreachable, the request waits until the member's monitor times out.
- A retried write carries the same transaction number, so the server applies it only once.
- When the application's deadline passes, the request's connection is closed, as with timeoutMS.

In this model a connection pool has no size limit, and all requests of a client form one session.

Sources: PyMongo 4 and the drivers' specifications "Retryable Writes", "Retryable Reads", "Causal
Consistency", "Connection Monitoring and Pooling" and "Server Discovery and Monitoring" (error
handling).
"""

from collections.abc import Callable, Iterable
from functools import partial
from typing import Any

from capray.policies.mongodb.connections import (
    CLOSED,
    SILENT,
    UNREACHED,
    PeerConnection,
    PeerConnections,
)
from capray.policies.mongodb.driver_server_selection import Topology
from capray.policies.mongodb.messages import (
    NOBODY,
    NOT_PRIMARY,
    STEPPED_DOWN,
    UNKNOWN,
    Read,
    Result,
    Write,
)
from capray.policies.mongodb.settings import ClientSettings
from capray.replica import Replica, Request

# The consistency levels that a single request can name. Each is a read concern, and maps to the
# write concern that a write at that level uses.
LEVELS: dict[str, int | str] = {"local": 1, "majority": "majority", "linearizable": "majority"}
NO_SERVER, CLEARED = "ServerSelectionTimeoutError", "connection pool cleared"
NO_RESPONSE = (NO_SERVER, CLEARED, CLOSED, SILENT, UNREACHED)
Tell = Callable[[Request, str, Any, str | None], None]


class Operation:
    """A client's request that the driver has not completed yet, with the state of its retry."""

    __slots__ = ("error", "line", "may_be_done", "may_retry", "number", "request")

    def __init__(self, request: Request, number: int, may_retry: bool) -> None:
        self.request = request
        self.number = number
        self.may_retry = may_retry
        self.line: PeerConnection | None = None  # None while it waits for server selection
        self.error = ""  # the error of the first try
        self.may_be_done = False  # whether a failed try may have taken effect


class Driver:
    """One MongoClient, with its view of the replica set, its connection pools and its requests."""

    def __init__(
        self, owner: Replica, lines: PeerConnections, settings: ClientSettings, tell: Tell
    ) -> None:
        self.owner, self.lines, self.settings, self.tell = owner, lines, settings, tell
        self.topology = Topology(owner, lines, settings, self._place_all, self._clear_pool)
        self.operations: dict[int, Operation] = {}  # by request id
        self.unplaced: dict[int, Operation] = {}  # those that wait for server selection
        self.pools: dict[int, list[PeerConnection]] = {}  # by member
        # A hook that is called with each request and its member, so that the history can name the
        # member.
        self.asks: Callable[[int, int], None] = lambda request, node: None
        # The last transaction number. Its random upper bits identify the session.
        self.number = owner.stream.below(1 << 30) << 24
        self.seen = 0  # the highest operationTime in any response so far

    def start(self, seeds: Iterable[int]) -> None:
        self.topology.watch(seeds)

    def ask(self, request: Request) -> None:
        settings = self.settings
        self.number += 1
        may_retry = settings.retry_reads if request.f == "read" else settings.retry_writes
        operation = self.operations[request.id] = Operation(request, self.number, may_retry)
        if request.timeout_us:
            self.owner.later(request.timeout_us, self.forget, request.id)
        self._place(operation)

    def forget(self, request: int) -> None:
        """Drop a request that has ended or timed out, and close its connection if that is in
        use.
        """
        operation = self.operations.pop(request, None)
        if operation is None:
            return
        self.owner.cancel_later(self.forget, request)
        if self.unplaced.pop(request, None) is not None:
            self.owner.cancel_later(self._no_server, request)
        if operation.line is not None and operation.line.then is not None:
            operation.line.close()

    def _end(self, operation: Operation, outcome: str, value: Any, error: str | None) -> None:
        """Report the outcome of a request to the application.

        A failure is reported as an unknown outcome if any attempt may have taken effect.
        """
        self.forget(operation.request.id)
        unsure = outcome == "fail" and operation.may_be_done
        self.tell(operation.request, "info" if unsure else outcome, value, error)

    # ---- server selection ------------------------------------------------------------------------
    def _place(self, operation: Operation) -> None:
        """Send a request to a suitable member, or queue it until server selection finds a member.

        A request that names a member goes directly to that member.
        """
        request = operation.request
        node = request.to if request.to != NOBODY else self.topology.choose(self._prefers(request))
        if node is not None:
            if self.unplaced.pop(request.id, None) is not None:
                self.owner.cancel_later(self._no_server, request.id)
            self._send(operation, node)
            return
        for monitor in self.topology.monitors.values():
            monitor.hurry()
        if request.id not in self.unplaced:
            self.unplaced[request.id] = operation
            self.owner.later(self.settings.server_selection_timeout_us, self._no_server, request.id)

    def _prefers(self, request: Request) -> str:
        """Return the request's read preference, which is `primary` for writes and linearizable
        reads.
        """
        anywhere = request.f == "read" and request.level != "linearizable"
        return self.settings.read_preference if anywhere else "primary"

    def _place_all(self) -> None:
        for operation in list(self.unplaced.values()):
            self._place(operation)

    def _no_server(self, request: int) -> None:
        operation = self.operations[request]
        self._end(operation, "fail", None, operation.error or NO_SERVER)

    # ---- connection pools ------------------------------------------------------------------------
    def _check_out(self, node: int) -> PeerConnection:
        """Return an idle connection to `node`, preferably an open one, or add a new connection."""
        pool = self.pools.setdefault(node, [])
        idle = [line for line in pool if line.then is None]
        if not idle:
            pool.append(self.lines.to(node, f"pool {len(pool)}"))
        return next((line for line in idle if line.is_open), idle[0] if idle else pool[-1])

    def _send(self, operation: Operation, node: int) -> None:
        settings, request = self.settings, operation.request
        operation.line = line = self._check_out(node)
        self.asks(request.id, node)
        ask = partial(
            line.ask,
            partial(self._take, operation, line),
            settings.socket_timeout_us,
            dial_us=settings.connect_timeout_us,
        )
        if request.f == "read":
            secondary_ok = request.to != NOBODY or self._prefers(request) != "primary"
            after = self.seen if settings.causal_consistency else 0
            ask(Read, request.key, request.level or settings.read_concern, secondary_ok, after)
            return
        w = LEVELS.get(request.level, settings.w)
        write = (self.owner.node, operation.number) if settings.retry_writes and w != 0 else None
        concern = w, settings.j, settings.wtimeout_us
        ask(Write, request.f, request.key, request.value, write, *concern, self.seen)
        if w == 0:
            line.then = None
            line.alarm.stop()
            self._end(operation, "ok", None, None)

    def _clear_pool(self, node: int, interrupts: bool) -> None:
        """Close the idle connections to `node`. With `interrupts`, also close the busy connections,
        whose requests are then retried or end with an error.
        """
        for line in list(self.pools.get(node, ())):
            then = line.then
            if (then is None and line.is_open) or (then is not None and interrupts):
                line.close()
            if then is not None and interrupts:
                then(CLEARED)

    # ---- responses and retries -------------------------------------------------------------------
    def _take(self, operation: Operation, line: PeerConnection, result: Result | str) -> None:
        """Handle a response or a network error, and retry the request if the error allows that."""
        operation.line = None
        monitor = self.topology.monitors.get(line.peer)
        if isinstance(result, str):
            # A socket timeout does not mark the member as unknown, because the request may just be
            # slow.
            if monitor is not None and result not in (SILENT, CLEARED):
                monitor.begin_anew()
                self._clear_pool(line.peer, interrupts=False)
            self._try_again(operation, "info", result)
        elif result.error in (NOT_PRIMARY, STEPPED_DOWN):
            if monitor is not None and result.version > monitor.version:
                monitor.state = UNKNOWN
            self._try_again(operation, result.outcome, result.error)
        else:
            self.seen = max(self.seen, result.time)
            self._end(operation, result.outcome, result.value, result.error)

    def _try_again(self, operation: Operation, outcome: str, error: str | None) -> None:
        operation.may_be_done |= outcome == "info"
        if operation.may_retry:
            operation.may_retry, operation.error = False, error or ""
            self._place(operation)
        else:
            self._end(operation, "fail", None, error)
