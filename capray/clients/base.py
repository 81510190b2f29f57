"""A store's client library, on a machine of its own that knows several servers.

Decides: what a library may do. It is a state machine as a policy's replica is: it is told what
happens and records effects; it sees its machine's clock, its random stream, its connections.
May not know: faults, whether a server is reachable, what a server holds.

A library of its own is one file here and one line in the table of `capray/clients/__init__.py`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import partial
from typing import Annotated, Any, ClassVar

from msgspec import Meta
from msgspec.structs import replace

from capray.clients.messages import Answer, Call
from capray.replica.messages import Request
from capray.replica.random_streams import Stream
from capray.replica.replica import Replica

Time = Annotated[int, Meta(ge=1000)]  # microseconds
Then = Callable[[str, Any, str | None], None]  # is told of a request: outcome, value, error

FIRST_OWN = 1 << 40  # what a library asks as its user would is numbered from here
FIRST_PAUSE_US = 1_000_000
NO_NUMBER = "the value is no number"
DIFFERS = "the value differs"  # how a store's refusal of a condition ends


class Library(Replica):
    """Which server is asked, when the client goes elsewhere, and what its user is told.

    Override `choose`, which picks a server and calls it, and where that is not enough `on_answer`
    and `on_lost`. At the start the machine has an open connection to each server. `connected` are
    those with which it has one, as far as it knows.
    """

    claims: ClassVar[str] = ""  # one line: how it chooses a server, and its source
    # what is asked again where its connection breaks; whether also what was not sent yet; and what
    # the user is told of all else
    repeats: ClassVar[tuple[str, ...]] = ("acquire",)
    repeats_unsent: ClassVar[bool] = False
    broken: ClassVar[str] = "connection lost"
    # whether it increments by reading, and writing on condition; and after which errors it begins
    # anew
    increments: ClassVar[bool] = False
    begins_again_after: ClassVar[tuple[str, ...]] = (DIFFERS,)

    def __init__(
        self, node: int, nodes: int, settings: Any, stream: Stream, servers: tuple[int, ...]
    ) -> None:
        """`node`: this machine's number; `servers`: those that it is told of, of `nodes`."""
        super().__init__(node, nodes, settings, stream)
        self.servers = servers
        # the nodes that hold a key, for libraries whose store tells them
        self.replicas_of: Callable[[str], tuple[int, ...]] = lambda key: servers
        self.connected = set(servers)
        self.waiting: dict[int, Request] = {}  # what was asked and has no answer yet, by number
        self.asked: dict[int, int] = {}  # the server that was last asked, by the same
        self.unsent: set[int] = set()  # what still waits for a connection, by the same
        self.unplaced: dict[int, Request] = {}  # what no server was chosen for yet, by the same
        self.then: dict[int, Then] = {}  # who is told of what the library asks for itself
        self.numbered = 0  # how much that was so far
        self.pauses: dict[int, int] = {}  # by server: the pause before it is dialled again
        self.checks = False  # whether updates are written on condition
        self.store_adds = False  # whether the store increments by itself
        self.steps: dict[int, Request] = {}  # the parts of updates under way -> the update
        self.read: dict[int, Any] = {}  # what an update under way has read
        # increments under way -> the pause before they begin again
        self.adding: dict[int, int] = {}
        self.held: set[str] = set()  # the locks that its user takes for its own
        # what it was told of them unasked: when, `lost` or `acquire` (it has it again), lock, why
        self.news: list[tuple[int, str, str, str]] = []

    # ---- for libraries to call -------------------------------------------------------------------
    def call(self, server: int, request: Request, value: Any = None) -> None:
        """Ask a server, on the open connection or once a new one stands; `value` in place of the
        request's own."""
        self.waiting[request.id] = request
        if request.f == "release":
            self.held.discard(request.key)
        self.asked[request.id] = server
        if request.id in self.steps:
            self.asked[self.steps[request.id].id] = server
        if server not in self.connected:
            self.unsent.add(request.id)
        self.send(server, Call(request if value is None else replace(request, value=value)))

    def ask(
        self, server: int, f: str, then: Then, value: Any = None, key: str = "", level: str = ""
    ) -> int:
        """Ask a server something for the library itself, and tell `then`.  Returns its number."""
        self.numbered += 1
        self.then[-self.numbered] = then
        self.call(server, Request(-self.numbered, f, key, value, 0, level=level))
        return -self.numbered

    def number(self, then: Then) -> int:
        """A number for what the library asks as its user would; `then` is told in the user's
        place."""
        self.numbered += 1
        self.then[FIRST_OWN + self.numbered] = then
        return FIRST_OWN + self.numbered

    def tell(
        self, request: Request, outcome: str, value: Any = None, error: str | None = None
    ) -> None:
        """Tell who asked what became of a request."""
        if request.id in self.then:
            then = self.then[request.id]
            self.forget(request.id)
            then(outcome, value, error)
            return
        if request.f == "acquire" and outcome == "ok":
            self.held.add(request.key)
        self.reply(request.id, outcome, value, error)

    def tell_lost(self, request: Request, why: str) -> None:
        """Tell who asked that there will be no answer: what was sent may have taken effect."""
        sent = request.id not in self.unsent
        self.tell(request, "info" if sent and request.f != "read" else "fail", None, why)

    def take_unplaced(self) -> list[Request]:
        """Take out and return the requests that waited for a server to be chosen."""
        waited, self.unplaced = self.unplaced, {}
        return list(waited.values())

    def in_line(self) -> list[Request]:
        """The locks that its user waits for."""
        return [request for request in self.waiting.values() if request.f == "acquire"]

    def dial_again(self, server: int, growth: float, most_us: int, jitter: float = 0) -> None:
        """Dial a server that was lost after 1 s, and ever later while it does not answer: `growth`
        times the pause before, at most `most_us`, more or less by `jitter`."""
        pause = self.pauses.get(server, FIRST_PAUSE_US)
        self.pauses[server] = min(int(pause * growth), most_us)
        early = int(pause * jitter)
        later = self.stream.below(2 * early) - early if early else 0
        self.later(pause + later, self.connect, server)

    def lose_locks(self, why: str) -> None:
        """Tell the user that it holds no lock any more."""
        self.news += [(self.now, "lost", key, why) for key in sorted(self.held)]
        self.held.clear()

    def regain_locks(self, keys: Iterable[str]) -> None:
        """Tell the user that these are its own after all."""
        self.news += [(self.now, "acquire", key, "") for key in sorted(keys)]
        self.held.update(keys)

    # ---- updates: what is written follows from what was read -------------------------------------
    def begin_again(self, update: Request) -> None:
        """Read first; what is written then is sent on condition that it still stands."""
        self._step(update, "read", None)

    def _step(self, update: Request, f: str, value: Any) -> None:
        """Ask for the next part of an update."""
        step = self.number(partial(self._go_on, update, f, value))
        self.steps[step] = update
        asks = Request(step, f, update.key, value, update.session, update.timeout_us, to=update.to)
        self.on_request(asks)

    def _go_on(
        self, update: Request, f: str, asked: Any, outcome: str, value: Any, error: str | None
    ) -> None:
        """A part of an update has its answer."""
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
            read = asked[0] if f == "cas" else self.read.pop(update.id, None)
            result = asked[1] if adds and outcome == "ok" else read
            self.reply(update.id, "fail" if f == "read" else outcome, result, error)

    def _try_again(self, number: int) -> None:
        """Place a request anew, unless it is over."""
        if number in self.waiting:
            self.on_request(self.waiting[number])

    # ---- for libraries to override ---------------------------------------------------------------
    def choose(self, request: Request) -> None:
        """The user asks: `call` a server."""
        raise NotImplementedError

    def go_to(self, server: int, request: Request) -> None:
        """The user asks this server, and no other."""
        self.call(server, request)

    def on_answer(self, server: int, request: Request, answer: Answer) -> None:
        """A server has answered. By default the user is told what it said."""
        self.tell(request, answer.outcome, answer.value, answer.error)

    def on_lost(self, server: int, requests: list[Request]) -> None:
        """The connection with a server is gone, or was refused: these wait for its answer.

        By default some are asked again (`repeats`), and of the others the user is told so.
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
        if request is None or self.asked[request.id] != src:
            return
        if request.id < 0:
            self.tell(request, message.outcome, message.value, message.error)
        else:
            self.on_answer(src, request, message)

    def on_connected(self, peer: int) -> None:
        self.connected.add(peer)
        self.pauses.pop(peer, None)
        self.unsent = {number for number in self.unsent if self.asked[number] != peer}

    def on_disconnected(self, peer: int) -> None:
        self.connected.discard(peer)
        self.on_lost(
            peer, [request for request in self.waiting.values() if self.asked[request.id] == peer]
        )

    def forget(self, request: int) -> int | None:
        """A request is over, by an answer or by its deadline.

        Returns the server that was last asked; None where none was.
        """
        self.waiting.pop(request, None)
        self.unsent.discard(request)
        self.unplaced.pop(request, None)
        self.then.pop(request, None)
        self.steps.pop(request, None)
        self.adding.pop(request, None)
        if self.read.pop(request, None) is None:  # an update given up while it reads
            for step in [one for one, update in self.steps.items() if update.id == request]:
                self.forget(step)
        return self.asked.pop(request, None)
