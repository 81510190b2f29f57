"""The base class of client libraries, which run on a remote client's machine.

A library decides which server gets each request, when to retry, and what the application is told.
Like a policy's replica, it is a state machine that receives events and records effects. It sees
only its own clock, random stream and connections, and never the faults or a server's state.

The base class also implements read-modify-write updates and increments. To add a library, write a
module in this package and list it in `capray/policies/clients/__init__.py`.
"""

from collections.abc import Callable, Iterable
from functools import partial
from typing import Annotated, Any, ClassVar

from msgspec import Meta
from msgspec.structs import replace

from capray.policies.clients.messages import Answer, Call
from capray.replica.messages import Request
from capray.replica.random_streams import Stream
from capray.replica.replica import Replica

Time = Annotated[int, Meta(ge=1000)]  # microseconds
Then = Callable[[str, Any, str | None], None]  # receives a request's outcome, value and error

# the base of the IDs of requests that a library makes on its application's behalf
FIRST_OWN = 1 << 40
FIRST_PAUSE_US = 1_000_000
NO_NUMBER = "the value is no number"
DIFFERS = "the value differs"  # the suffix of every error for a failed compare-and-set


class Library(Replica):
    """A client library, which routes an application's requests to servers and reports outcomes.

    A subclass overrides `choose` to select a server and `call` it, and may also override
    `on_answer` and `on_lost`. The client starts with an open connection to every server.
    `connected` holds the servers to which it believes that it is still connected.
    """

    claims: ClassVar[str] = ""  # how the library chooses a server, with the source
    # When a connection breaks, the operations in `repeats` are retried, and so are unsent requests
    # if `repeats_unsent` is set. All other requests end with the error `broken`.
    repeats: ClassVar[tuple[str, ...]] = ("acquire",)
    repeats_unsent: ClassVar[bool] = False
    broken: ClassVar[str] = "connection lost"
    # Whether the library increments with a read and a compare-and-set, and the errors after which
    # it restarts an increment.
    increments: ClassVar[bool] = False
    begins_again_after: ClassVar[tuple[str, ...]] = (DIFFERS,)

    def __init__(
        self, node: int, nodes: int, settings: Any, stream: Stream, servers: tuple[int, ...]
    ) -> None:
        """Create the library on machine `node`, configured with `servers` out of `nodes` nodes."""
        super().__init__(node, nodes, settings, stream)
        self.servers = servers
        # returns the nodes that hold a key, for libraries that route by key
        self.replicas_of: Callable[[str], tuple[int, ...]] = lambda key: servers
        self.cluster_settings: Any = (
            None  # the policy's settings, which a running client has learnt
        )
        self.connected = set(servers)
        self.waiting: dict[int, Request] = {}  # requests that await a response, by ID
        self.server_of_request: dict[int, int] = {}  # the last server used for each request ID
        self.unsent: set[int] = set()  # IDs of requests that wait for a connection
        self.unanswered: set[int] = set()  # IDs of requests that end without a response
        self.unplaced: dict[int, Request] = {}  # requests that have no server yet, by ID
        self.then: dict[int, Then] = {}  # callbacks of the library's own requests, by ID
        self.numbered = 0  # the number of requests that the library has made itself
        self.pauses: dict[int, int] = {}  # the next reconnect backoff of each server
        self.checks = False  # whether updates use compare-and-set
        self.store_adds = False  # whether the database has its own increment operation
        self.steps: dict[int, Request] = {}  # maps each pending step's ID to its update
        self.read: dict[int, Any] = {}  # the value that each pending update has read
        # the retry backoff of each pending increment
        self.adding: dict[int, int] = {}
        self.held: set[str] = set()  # the locks that the application believes it holds
        # lock notifications, as (time, "lost" or "acquire", lock, reason)
        self.news: list[tuple[int, str, str, str]] = []

    # ---- for libraries to call -------------------------------------------------------------------
    def call(self, server: int, request: Request, value: Any = None) -> None:
        """Send a request to `server`, connecting first if necessary.

        If `value` is given, it replaces the request's value.
        """
        self.waiting[request.id] = request
        if request.f == "release":
            self.held.discard(request.key)
        self.server_of_request[request.id] = server
        if request.id in self.steps:
            self.server_of_request[self.steps[request.id].id] = server
        if server not in self.connected:
            self.unsent.add(request.id)
        self.send(server, Call(request if value is None else replace(request, value=value)))

    def ask(
        self, server: int, f: str, then: Then, value: Any = None, key: str = "", level: str = ""
    ) -> int:
        """Send one of the client library's own requests, such as a ping, and return its ID.

        These requests have negative IDs, so that they cannot be confused with the application's
        requests. The callback `then` receives the outcome.
        """
        self.numbered += 1
        self.then[-self.numbered] = then
        self.call(server, Request(-self.numbered, f, key, value, 0, level=level))
        return -self.numbered

    def number(self, then: Then) -> int:
        """Allocate an ID for a request that is routed like an application's but reports to
        `then`.
        """
        self.numbered += 1
        self.then[FIRST_OWN + self.numbered] = then
        return FIRST_OWN + self.numbered

    def tell(
        self,
        request: Request,
        outcome: str,
        value: Any = None,
        error: str | None = None,
        timed_out: bool = False,
    ) -> None:
        """Report a request's outcome to the application, or to the library's own callback.

        `timed_out` declares a timeout whose `error` can also mean a rejection, and therefore cannot
        be in `timeout_errors`.
        """
        if timed_out:
            self.unanswered.add(self.steps.get(request.id, request).id)
        if request.id in self.then:
            then = self.then[request.id]
            self.forget(request.id)
            then(outcome, value, error)
            return
        if request.f == "acquire" and outcome == "ok":
            self.held.add(request.key)
        self.reply(request.id, outcome, value, error)

    def tell_lost(self, request: Request, why: str) -> None:
        """End a request that will get no response, with an unknown outcome if it was a sent
        write.
        """
        sent = request.id not in self.unsent
        outcome = "info" if sent and request.f != "read" else "fail"
        self.tell(request, outcome, None, why, timed_out=sent)

    def take_unplaced(self) -> list[Request]:
        """Remove and return the requests that were waiting for a server to be chosen."""
        waited, self.unplaced = self.unplaced, {}
        return list(waited.values())

    def in_line(self) -> list[Request]:
        """Return the application's pending requests to acquire a lock."""
        return [request for request in self.waiting.values() if request.f == "acquire"]

    def dial_again(self, server: int, growth: float, most_us: int, jitter: float = 0) -> None:
        """Schedule a reconnect to `server` with exponential backoff.

        The pause starts at 1 s, grows by the factor `growth` up to `most_us`, and varies randomly
        by the fraction `jitter`.
        """
        pause = self.pauses.get(server, FIRST_PAUSE_US)
        self.pauses[server] = min(int(pause * growth), most_us)
        early = int(pause * jitter)
        later = self.stream.below(2 * early) - early if early else 0
        self.later(pause + later, self.connect, server)

    def lose_locks(self, why: str) -> None:
        """Notify the application that it has lost all of its locks."""
        for key in sorted(self.held):
            self.lose_lock(key, why)

    def lose_lock(self, key: str, why: str) -> None:
        """Notify the application that it has lost the lock `key`, if it holds that lock."""
        if key in self.held:
            self.held.remove(key)
            self.news.append((self.now, "lost", key, why))

    def regain_locks(self, keys: Iterable[str]) -> None:
        """Notify the application that it holds the locks `keys` again."""
        self.news += [(self.now, "acquire", key, "") for key in sorted(keys)]
        self.held.update(keys)

    # ---- read-modify-write updates ---------------------------------------------------------------
    def begin_again(self, update: Request) -> None:
        """Restart a read-modify-write update from its read."""
        self._step(update, "read", None)

    def _step(self, update: Request, f: str, value: Any) -> None:
        """Issue the next read, write or compare-and-set of a read-modify-write update."""
        step = self.number(partial(self._go_on, update, f, value))
        self.steps[step] = update
        request = Request(
            step, f, update.key, value, update.session, update.timeout_us, to=update.to
        )
        self.on_request(request)

    def _go_on(
        self, update: Request, f: str, request: Any, outcome: str, value: Any, error: str | None
    ) -> None:
        """Continue, restart or finish a read-modify-write update after one of its steps has
        ended.
        """
        adds = update.f == "increment"
        if adds and isinstance(value, str):
            self.reply(update.id, "fail", None, NO_NUMBER)
        elif f == "read" and outcome == "ok":
            self.read[update.id] = value
            new = (value or 0) + update.value if adds else update.value
            if self.checks:
                self._step(update, "cas", (value, new))
            else:
                self._step(update, "write", new)
        elif update.id in self.adding and (error or "").endswith(self.begins_again_after):
            self.begin_again(update)
        else:
            read = request[0] if f == "cas" else self.read.pop(update.id, None)
            result = request[1] if adds and outcome == "ok" else read
            self.reply(update.id, "fail" if f == "read" else outcome, result, error)

    def _try_again(self, number: int) -> None:
        """Route a request again, unless it has completed or timed out in the meantime."""
        if number in self.waiting:
            self.on_request(self.waiting[number])

    # ---- for libraries to override ---------------------------------------------------------------
    def choose(self, request: Request) -> None:
        """Select a server for the application's request and `call` it. Subclasses must implement
        this.
        """
        raise NotImplementedError

    def go_to(self, server: int, request: Request) -> None:
        """Send a request to the specific server that the application has named."""
        self.call(server, request)

    def on_answer(self, server: int, request: Request, answer: Answer) -> None:
        """Handle a server's response. The default passes the response on to the application."""
        self.tell(request, answer.outcome, answer.value, answer.error)

    def on_lost(self, server: int, requests: list[Request]) -> None:
        """Handle the pending `requests` of a connection that was closed or refused.

        The default retries requests as `repeats` and `repeats_unsent` allow, and ends the others
        with the error `broken`. Internal requests that were sent with `ask` are never retried.
        """
        for request in requests:
            unsent = self.repeats_unsent and request.id in self.unsent
            if request.id > 0 and (request.f in self.repeats or unsent):
                self.unsent.discard(request.id)
                self.choose(request)
            else:
                self.tell_lost(request, self.broken)

    # ---- what the simulation calls ---------------------------------------------------------------
    def on_request(self, request: Request) -> None:
        if request.f == "increment" and not self.store_adds:
            self.adding[request.id] = 0
            self._step(request, "read", None)
        elif request.f == "update":
            self._step(request, "read", None)
        elif request.to < 0:
            self.choose(request)
        else:
            self.go_to(request.to, request)

    def on_message(self, src: int, message: Any) -> None:
        request = self.waiting.get(message.id) if type(message) is Answer else None
        if request is None or self.server_of_request[request.id] != src:
            return
        if request.id < 0:
            self.tell(request, message.outcome, message.value, message.error)
        else:
            self.on_answer(src, request, message)

    def on_connected(self, peer: int) -> None:
        self.connected.add(peer)
        self.pauses.pop(peer, None)
        self.unsent = {number for number in self.unsent if self.server_of_request[number] != peer}

    def on_disconnected(self, peer: int) -> None:
        self.connected.discard(peer)
        self.on_lost(
            peer,
            [
                request
                for request in self.waiting.values()
                if self.server_of_request[request.id] == peer
            ],
        )

    def forget(self, request: int) -> int | None:
        """Discard the state of a request that has completed or timed out.

        Return the last server that was used for the request, or None if there was none.
        """
        self.waiting.pop(request, None)
        self.unsent.discard(request)
        self.unanswered.discard(request)
        self.unplaced.pop(request, None)
        self.then.pop(request, None)
        self.steps.pop(request, None)
        self.adding.pop(request, None)
        if self.read.pop(request, None) is None:  # an update may have timed out during its read
            for step in [part for part, update in self.steps.items() if update.id == request]:
                self.forget(step)
        return self.server_of_request.pop(request, None)
