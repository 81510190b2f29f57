"""The commands that a MongoDB member serves for clients: hello, reads and writes.

This module implements the read concerns and the write concerns:

- The primary always performs a write first. The write concern only decides how long the response
  waits, and a timeout does not undo the write.
- Among reads, only a linearizable read involves other members. The primary reads the document,
  writes a no-op, and responds once a majority has that no-op.
- A causal session sends afterClusterTime once it has seen a result. The server rejects that field
  unless the read concern is local, majority or snapshot (read_concern_args.cpp).
- If `w` exceeds the number of data-bearing members, the primary performs the write and returns
  UnsatisfiableWriteConcern at once (ReplSetConfig::checkIfWriteConcernCanBeSatisfied).

Sources: read_concern_mongod.cpp (waitForReadConcernImpl, waitForLinearizableReadConcernImpl) and
topology_coordinator.cpp (haveNumNodesReachedOpTime); "Write Concern", "Read Concern" and "Retryable
Writes" in the MongoDB 8.0 manual; the drivers' specification "Server Monitoring".
"""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, Any, NamedTuple

from capray.policies.mongodb.connections import Alarm
from capray.policies.mongodb.messages import (
    ARBITER,
    NOT_PRIMARY,
    NOWHERE,
    PRIMARY,
    QUIESCING,
    SECONDARY,
    STARTUP,
    STARTUP2,
    STEPPED_DOWN,
    Greeting,
    Hello,
    Position,
    Read,
    Result,
    Write,
)

if TYPE_CHECKING:
    from capray.policies.mongodb.replica import MongoDB

DIFFERS, NO_NUMBER = "the value differs", "the value is no number"
COMMITTED = ("majority", "snapshot")  # read concerns that return only majority-committed data
NOT_IN_CAUSAL_SESSION = ("linearizable", "available")  # read concerns without afterClusterTime
INVALID_OPTIONS = "InvalidOptions: a causal session needs read concern local, majority or snapshot"
Concern = tuple[int | str, bool]  # a write concern, as its options w and j


class ConcernWaiter(NamedTuple):
    """A completed command whose response waits until oplog position `at` meets its concern."""

    at: Position
    client: int
    asked: Read | Write
    value: Any
    refusal: str | None = None


class Watcher:
    """The server's side of a driver's monitoring connection, on which it streams hello
    responses.
    """

    def __init__(self, commands: Commands, client: int, asked: Hello) -> None:
        self.commands = commands
        self.client = client
        self.asked = asked
        self.idle = Alarm(commands.me, self.greet)

    def greet(self) -> None:
        """Send this member's state to the driver, and schedule the next periodic response."""
        me = self.commands.me
        state = me.state
        if me.maintenance.is_quiescing:
            state = QUIESCING
        elif state == PRIMARY and not me.accepts_writes:
            state = SECONDARY
        about = state, me.term, self.commands.version, me.oplog.applied[1]
        me.answer(self.client, self.asked, Greeting, *about)
        self.idle.set(self.asked.every_us)


class Commands:
    """Serves the clients of one MongoDB member, and holds the commands that have to wait."""

    def __init__(self, me: MongoDB) -> None:
        self.me = me
        self.version = 0
        self.watchers: dict[int, Watcher] = {}
        self.waiting: dict[Concern, deque[ConcernWaiter]] = {}  # each queue is in oplog order
        self.held: list[tuple[int, Read]] = []  # reads that wait for the oplog to advance
        # whether a client is known whose acknowledged writes can be rolled back
        self.has_weak_writer = me.default_w != "majority"

    # ---- monitors --------------------------------------------------------------------------------
    def on_hello(self, src: int, asked: Hello) -> None:
        self.hung_up(src, asked.line)
        self.watchers[src] = Watcher(self, src, asked)
        self.watchers[src].greet()
        self.watchers[src].idle.set(asked.first_us)

    def hung_up(self, client: int, name: str) -> None:
        if client in self.watchers and self.watchers[client].asked.line == name:
            self.watchers.pop(client).idle.stop()

    def changed(self) -> None:
        """Tell all drivers that this member has started or stopped accepting writes.

        Every command that is waiting for its concern ends with PrimarySteppedDown, which means that
        its outcome is unknown.
        """
        self.version += 1
        for watcher in self.watchers.values():
            watcher.greet()
        waiting, self.waiting = self.waiting, {}
        for queue in waiting.values():
            for waiter in queue:
                self._answer(waiter.client, waiter.asked, "info", error=STEPPED_DOWN)
        self.go_on()

    # ---- reads and writes ------------------------------------------------------------------------
    def on_read(self, src: int, asked: Read) -> None:
        """Serve a read according to its read concern, or hold it until the oplog has advanced."""
        me = self.me
        concern = me.settings.read_concern if asked.concern == "default" else asked.concern
        me.cluster_time = max(me.cluster_time, asked.after)
        sees = min(me.oplog.applied, me.committed) if concern in COMMITTED else me.oplog.applied
        if asked.after and concern in NOT_IN_CAUSAL_SESSION:
            self._answer(src, asked, "fail", error=INVALID_OPTIONS)
        elif not me.accepts_writes and (concern == "linearizable" or not asked.secondary_ok):
            self._answer(src, asked, "fail", error=NOT_PRIMARY)
        elif me.state == ARBITER:
            self._answer(src, asked, "fail", error="an arbiter has no data")
        elif me.state in (STARTUP, STARTUP2):
            self._answer(src, asked, "fail", error="NotPrimaryOrSecondary")
        elif sees == NOWHERE or sees[1] < asked.after:
            self.held.append((src, asked))
        elif concern == "linearizable":
            value = me.oplog.read(asked.key, sees)
            self._wait(ConcernWaiter(me.log(), src, asked, value), ("majority", False))
        else:
            self._answer(src, asked, "ok", me.oplog.read(asked.key, sees), time=sees[1])

    def on_write(self, src: int, asked: Write) -> None:
        """Perform a write if this member accepts writes, and wait for the write concern.

        A performed write with w=0 gets no response.
        """
        me, settings = self.me, self.me.settings
        me.cluster_time = max(me.cluster_time, asked.after)
        if not me.accepts_writes:
            self._answer(src, asked, "fail", error=NOT_PRIMARY)
            return
        self.has_weak_writer |= isinstance(asked.w, int)
        value, refusal = self._write(asked)
        if asked.w == 0:
            me.progressed()
            return
        w, j, limit_us = asked.w, asked.j, asked.wtimeout_us
        if w == "default":
            w, j, limit_us = me.default_w, j or settings.j, limit_us or settings.wtimeout_us
        if isinstance(w, int) and w > len(settings.holders(me.nodes)):
            self._answer(src, asked, "info", error="UnsatisfiableWriteConcern")
            me.progressed()
            return
        if limit_us:
            me.later(limit_us, self._on_wtimeout, (w, j), src, asked.number)
        self._wait(ConcernWaiter(me.oplog.last, src, asked, value, refusal), (w, j))

    def _write(self, request: Write) -> tuple[Any, str | None]:
        """Apply a write to its document, unless it is a retry of a write that is already applied.

        Return the result and None, or None and the reason why the write was rejected.
        """
        oplog = self.me.oplog
        done = None if request.write is None else oplog.writes.get(request.write)
        if done is not None:
            return done.value if request.f == "increment" else None, None
        held, value = oplog.read(request.key, oplog.applied), request.value
        if request.f == "cas":
            if held != value[0]:
                return None, DIFFERS
            value = value[1]
        elif request.f == "increment":
            if isinstance(held, str):
                return None, NO_NUMBER
            value = (held or 0) + value
        self.me.log(request.key, value, request.write)
        return value if request.f == "increment" else None, None

    # ---- waiting for write concerns --------------------------------------------------------------
    def _wait(self, waiter: ConcernWaiter, concern: Concern) -> None:
        self.waiting.setdefault(concern, deque()).append(waiter)
        if concern[1] or concern[0] == "majority":
            self.me.oplog.flush(now=True)
        self.me.progressed()

    def reached(self, concern: Concern) -> Position:
        """Return the newest oplog position that satisfies the write concern `concern`.

        The primary itself must always be among the members that have that position.
        """
        me, (w, j) = self.me, concern
        journalled = j or (w == "majority" and me.settings.write_concern_majority_journal_default)
        own = me.oplog.durable if journalled else me.oplog.applied
        if isinstance(w, str):
            return min(own, me.committed)
        if w <= 1:
            return own
        reported = [peer.progress for peer in me.peers.values()]
        positions = [
            min(progress.applied, progress.durable) if j else progress.applied
            for progress in reported
        ]
        return min(own, sorted(positions, reverse=True)[w - 2])

    def go_on(self) -> None:
        """Respond to the commands whose concern is now satisfied, and retry the held reads."""
        for concern, queue in self.waiting.items():
            reached = self.reached(concern) if queue else NOWHERE
            while queue and queue[0].at <= reached:
                waiter = queue.popleft()
                outcome = "fail" if waiter.refusal else "ok"
                self._answer(
                    waiter.client, waiter.asked, outcome, waiter.value, waiter.refusal, waiter.at[1]
                )
        held, self.held = self.held, []
        for client, request in held:
            self.on_read(client, request)

    def _on_wtimeout(self, concern: Concern, client: int, number: int) -> None:
        """Return a write concern error for a write that is still waiting when its `wtimeout`
        ends.
        """
        for waiter in self.waiting.get(concern, ()):
            if (waiter.client, waiter.asked.number) == (client, number):
                self.waiting[concern].remove(waiter)
                self._answer(client, waiter.asked, "info", error="WriteConcernFailed: wtimeout")
                return

    def _answer(
        self,
        client: int,
        request: Read | Write,
        outcome: str,
        value: Any = None,
        error: str | None = None,
        time: int = 0,
    ) -> None:
        self.me.answer(client, request, Result, outcome, value, error, time, self.version)
