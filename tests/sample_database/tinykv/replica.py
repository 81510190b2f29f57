"""The model of TinyKV. Node 0 is always the primary, and the other nodes poll its log."""

from typing import Any, ClassVar, Literal

from capray.replica import LONG_AGO_US, Message, Replica, Request, Settings

PRIMARY = 0
POLL_US = 200_000


class Forward(Message, frozen=True):
    request: int
    f: str
    key: str
    value: Any


class Result(Message, frozen=True):
    request: int
    value: Any


class Poll(Message, frozen=True):
    start: int


class Entries(Message, frozen=True):
    start: int
    entries: tuple[tuple[str, Any], ...]


class TinyKvSettings(Settings, frozen=True):
    """The settings of TinyKV.

    reads: Whether the primary serves all reads, or each node serves reads from its own replica.
    max_lag: How long a node serves local reads after it last heard from the primary.
    """

    usual: ClassVar = {"reads": ("primary", "local")}

    reads: Literal["primary", "local"] = "primary"
    max_lag_us: int = 3_000_000


class TinyKv(Replica):
    name = "tinykv"
    database_profile = "tinykv.profile:Profile"
    claims = "Writes need the primary, and local reads can be stale."
    has_leader = True
    datagrams = False
    Settings = TinyKvSettings
    MESSAGES = (Forward, Result, Poll, Entries)

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.log: list[tuple[str, Any]] = []
        self.data: dict[str, Any] = {}
        self.forwarded: set[int] = set()
        self.heard_at = LONG_AGO_US

    def on_start(self) -> None:
        self.role("leader" if self.node == PRIMARY else "follower")
        if self.node != PRIMARY:
            self.poll()

    def on_restart(self, journal: list[Any]) -> None:
        for key, value in journal:
            self.apply(key, value)
        self.on_start()

    def poll(self) -> None:
        self.send(PRIMARY, Poll(len(self.log)))
        self.later(POLL_US, self.poll)

    def on_request(self, request: Request) -> None:
        if self.node == PRIMARY:
            value = self.execute(request.f, request.key, request.value)
            self.when_synced(self.reply, request.id, "ok", value)
        elif request.f != "read" or self.settings.reads == "primary":
            self.forwarded.add(request.id)
            self.send(PRIMARY, Forward(request.id, request.f, request.key, request.value))
        elif self.elapsed - self.heard_at > self.settings.max_lag_us:
            self.reply(request.id, "fail", error="the replica lags")
        else:
            self.reply(request.id, "ok", self.peek(request.key))

    def on_message(self, src: int, message: Any) -> None:
        # The primary waits for its disk, so that nobody sees a write that a crash could undo.
        match message:
            case Forward(request, f, key, value):
                self.when_synced(self.send, src, Result(request, self.execute(f, key, value)))
            case Poll(start):
                self.when_synced(self.send, src, Entries(start, tuple(self.log[start:])))
            case Result(request, value) if request in self.forwarded:
                self.forwarded.remove(request)
                self.reply(request, "ok", value)
            case Entries(start, entries) if start <= len(self.log):
                self.heard_at = self.elapsed
                for key, value in entries[len(self.log) - start :]:
                    self.execute("write", key, value)

    def execute(self, f: str, key: str, value: Any) -> Any:
        if f == "read":
            return self.peek(key)
        self.persist((key, value))
        self.apply(key, value)
        return None

    def apply(self, key: str, value: Any) -> None:
        replaced = (self.data[key],) if key in self.data else ()
        self.log.append((key, value))
        self.data[key] = value
        self.applied(key, value, (len(self.log),), replaced)

    def peek(self, key: str) -> Any:
        return self.data.get(key)
