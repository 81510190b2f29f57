"""The client's side of a database server: PostgreSQL manual 34.1 (libpq: several hosts,
target_session_attrs), and a pool as asyncpg's.

Decides: which connection a query goes out on, when that is given up, and what its caller is then
told.
May not know: what the server does.

- A query is never sent twice. One that was sent and not answered before its connection ended is of
  unknown outcome (a write: `info`; a read: `fail`). One that was never sent certainly did not
  happen (`fail`).
- Each query has a connection for itself: an idle one, or else a new one is opened (`Startup`,
  `Ready`) and the query follows.
- A query that is given up, or refused, takes its connection with it, and no other's. A
  CancelRequest for it goes out on a new one.
- Where the owner wants it (`keep_alive`), a pool that was not used for two minutes asks for a sign
  of life, as HikariCP's does (its README: `keepaliveTime`, `validationTimeout`).
- A host that refuses a connection, or takes no writes, is followed by the next. Later requests begin
  at the one that took the last, or after the one that was silent.
- One person who asks once (a story's step) and has several hosts does as psql: she opens a
  connection of her own, and closes it after the answer. A silent host is followed by the next, too:
  `connect_timeout` holds for each (34.1.2), as far as her deadline leaves time to ask. Only a
  connection within her node, which cannot fall silent, is the pool's.

So a cut leaves as many queries of unknown outcome as there were connections, and after that nothing
is sent: the clients of the measured run (docs/measured-servers.md) had 1 such write, and 288
refused. That one landed after heal: what was sent on a connection that is given up the kernel goes
on sending (tcp.py).

A pool's first connection is the one that two nodes have from the start: its clients have been at
work for a while. The others have names.
"""

# The messages are offered here too: whoever has a pool needs them.
# ruff: noqa: PLC0414
from __future__ import annotations

from collections.abc import Callable, Mapping
from operator import attrgetter
from typing import Any, Generic, TypeVar

import msgspec
from mypy_extensions import mypyc_attr

from capray.policies.common.sql_messages import Cancel as Cancel
from capray.policies.common.sql_messages import Ready as Ready
from capray.policies.common.sql_messages import Result as Result
from capray.policies.common.sql_messages import Select as Select
from capray.policies.common.sql_messages import Startup as Startup
from capray.policies.common.sql_messages import Update as Update
from capray.replica import LONG_AGO_US, NEVER_US, Doing, Replica, Request
from capray.replica.status_text import node_placeholder
from capray.replica.validation import takes_connection_name

RESET = "connection reset with the request in flight"
REFUSED = "connection refused"
UNREACHED = "could not connect"
EXPIRED = "timeout expired"  # libpq's words, where a host was silent
READ_ONLY = "cannot execute in a read-only transaction"
TERMINATED = "terminating connection: the server was rewound"
SILENT = "request timed out"
OF_CLIENTS = "client "  # how the names of a pool's connections begin
KEEP_ALIVE_US = 120_000_000
SIGN_OF_LIFE_US = 5_000_000
T = TypeVar("T")


@mypyc_attr(allow_interpreted_subclasses=True)
class PendingQuery:
    """A query that waits for its answer from `server`, or for its connection to be open.

    `at`: when its client asked, by `Replica.elapsed`, as all times here; `sent`: whether it has
    gone out; `refused`: by how many hosts; `due`: when its time is up. `until`: the deadline of one
    person who asks once, 0 for an application; her `at` is when she turned to `server`, and
    `silent` says that a host was."""

    def __init__(
        self,
        query: Select | Update,
        server: int,
        at: int,
        sent: bool,
        refused: int = 0,
        due: int = 0,
    ) -> None:
        self.query = query
        self.server = server
        self.at = at
        self.sent = sent
        self.refused = refused
        self.due = due
        self.until = 0
        self.silent = False

    @property
    def connection(self) -> str:
        """The name of the one that it goes by."""
        return self.query.connection


@mypyc_attr(allow_interpreted_subclasses=True)
class Alarm(Generic[T]):
    """One timer of a replica for the time-outs of many queries: it rings for the earliest."""

    def __init__(
        self,
        owner: Replica,
        ring: Callable[[], None],
        waiting: Mapping[int, T],
        due_of: Callable[[T], int],
        soonest_of: Callable[[T], int] = lambda asked: LONG_AGO_US,
    ) -> None:
        """`ring` is called then; `waiting`: the queries, by request; `due_of`: when one's time is
        up, by `Replica.elapsed`; `soonest_of`: before when it is up neither for this one nor for any
        behind it, so that those need no look."""
        self.owner = owner
        self.ring = ring
        self.waiting = waiting
        self.due_of = due_of
        self.soonest_of = soonest_of
        self.due = 0  # when it rings; 0: not set

    def watch(self, asked: T) -> None:
        """Watch one more query."""
        self._set(self.due_of(asked))

    def overdue(self) -> list[T]:
        """The queries whose time is up, once the alarm has rung."""
        self.due, now, late = 0, self.owner.elapsed, []
        for asked in self.waiting.values():
            if self.due_of(asked) <= now:
                late.append(asked)
            elif self.soonest_of(asked) > now:
                break
        return late

    def watch_the_rest(self) -> None:
        """Set the alarm again for the queries that are left."""
        first = NEVER_US
        for asked in self.waiting.values():
            if (due := self.due_of(asked)) < first:
                first = due
            elif self.soonest_of(asked) >= first:
                break
        if self.waiting:
            self._set(first)

    def _set(self, due: int) -> None:
        if not self.due or due < self.due:
            self.due = due
            self.owner.later(due - self.owner.elapsed, self.ring)


@mypyc_attr(allow_interpreted_subclasses=True)
class Pool:
    """A node's connections to servers, and its queries under way, each on one for itself. The owner
    passes on what it hears; answers go to the owner's clients."""

    def __init__(
        self, owner: Replica, server: int, query_timeout_us: int, connect_timeout_us: int
    ) -> None:
        """A connection to `server` is open. `query_timeout_us` runs from the request to the answer;
        `connect_timeout_us` from the request to the sending, where there is no idle connection."""
        self.owner = owner
        self.query_timeout_us = query_timeout_us
        self.connect_timeout_us = connect_timeout_us
        self.first = server
        self.idle = [(server, "")]  # the connections without a query, by server and name
        # by server those that are open or being opened, each a bit; and their names, and the bits
        self.open = {server: 1}
        self.names = [""]
        self.bits = {"": 1}
        # whether the owner knows connections by their names; if not, all are one
        policy: Any = type(owner)
        self.has_names = takes_connection_name(policy, "on_disconnected")
        self.pending: dict[int, PendingQuery] = {}
        self.least_us = min(query_timeout_us, connect_timeout_us)  # that any query has
        self.alarm = Alarm(owner, self.on_timer, self.pending, attrgetter("due"), self._soonest)
        self.heard = LONG_AGO_US

    def _soonest(self, pending: PendingQuery) -> int:
        return pending.at + self.least_us

    def lost_at_boot(self) -> None:
        """The process was started again: no connection is open."""
        self.idle, self.open = [], {}

    # ---- asking ----------------------------------------------------------------------------------
    def ask(self, request: Request, server: int) -> None:
        """Send a client's request to a server, on an idle connection or a new one."""
        self._begin(request, server, 0)

    def _begin(self, request: Request, server: int, once_us: int) -> None:
        """`once_us`: how long one person waits, with a connection of her own; 0: it is the pool's."""
        owner, number = self.owner, request.id
        now = owner.now - owner.clock_set_us  # `elapsed`, at a fraction of its cost
        found = self._take_idle(server) if self.idle and not once_us else None
        name = self._new_name(server) if found is None else found
        if request.f == "read":
            query: Select | Update = Select(number, request.key, name)
        else:
            query = Update(number, request.key, request.value, name)
        if found is None:
            pending = PendingQuery(query, server, now, False, 0, now + self.connect_timeout_us)
            owner.send_named(server, name, Startup(number, name))
            if once_us:
                pending.until, self.least_us = now + once_us, LONG_AGO_US  # hers may be any
                self._time_host(pending)
        else:
            pending = PendingQuery(query, server, now, True, 0, now + self.query_timeout_us)
            owner.send_named(server, name, query)
        self.pending[number] = pending
        if not self.alarm.due or pending.due < self.alarm.due:
            self.alarm.watch(pending)

    def _time_host(self, pending: PendingQuery) -> None:
        """One person turns to a host: half of her time is left for those that follow."""
        pending.at = now = self.owner.elapsed
        pending.due = now + min(self.connect_timeout_us, (pending.until - now) // 2)

    def _take_idle(self, server: int) -> str | None:
        """The name of an idle connection: "" if it can be, which costs least to simulate."""
        idle = self.idle
        if (usual := (server, "")) in idle:
            idle.remove(usual)
            return ""
        for one in reversed(idle):
            if one[0] == server:
                idle.remove(one)
                return one[1]
        return None

    def _new_name(self, server: int) -> str:
        """A name for one more connection to a server: the first that is free. The connection without
        one is for the first server: by others that server's own clients may come."""
        if not self.has_names:
            return ""
        opened = self.open.get(server, 0)
        taken = opened if server == self.first else opened | 1
        bit = ~taken & (taken + 1)
        self.open[server] = opened | bit
        number = bit.bit_length() - 1
        if number == len(self.names):
            self.names.append(f"{OF_CLIENTS}{number} of {self.owner.node}")
            self.bits[self.names[number]] = bit
        return self.names[number]

    def _close(self, server: int, name: str) -> None:
        """Close a connection."""
        self.owner.close_named(server, name)
        self._forget(server, name)

    def _forget(self, server: int, name: str) -> None:
        while self.idle and (server, name) in self.idle:
            self.idle.remove((server, name))
        self.open[server] = self.open.get(server, 0) & ~self.bits[name]

    # ---- what comes ------------------------------------------------------------------------------
    def ready(self, src: int, message: Ready) -> None:
        """A new connection is open: its query follows."""
        self.heard = self.owner.elapsed
        pending = self.pending.get(message.id)
        if pending is not None and not pending.sent and pending.server == src:
            pending.sent, pending.due = True, pending.at + self.query_timeout_us
            self.owner.send_named(src, pending.query.connection, pending.query)

    def answered(self, src: int, result: Result) -> None:
        """A server has answered: the connection is idle again, or closed after an error. An answer
        to a query that was given up is ignored."""
        owner, pending = self.owner, self.pending.get(result.id)
        if pending is None or not pending.sent or pending.server != src:
            return
        del self.pending[result.id]
        self.heard = owner.now - owner.clock_set_us
        if result.outcome == "ok" and (not pending.until or src == owner.node):
            self.idle.append((src, pending.query.connection))
        else:
            self._close(src, pending.query.connection)
        owner.reply(result.id, result.outcome, result.value, result.error)

    def on_connected(self, peer: int, name: str = "") -> None:
        """Nothing to do. Policies of earlier versions pass it on."""

    def on_disconnected(self, peer: int, name: str = "") -> None:
        """A connection was reset, or its dial refused: perhaps one of these."""
        if name not in self.bits:
            return
        self._forget(peer, name)
        for pending in list(self.pending.values()):
            if pending.server == peer and pending.query.connection == name:
                if pending.sent:
                    self._give_up(pending, RESET)
                else:
                    self._refused(pending, REFUSED)

    def _refused(self, pending: PendingQuery, why: str) -> None:
        """A server did not take a query's new connection."""
        self._give_up(pending, why)

    # ---- giving up -------------------------------------------------------------------------------
    def on_timer(self) -> None:
        """Give up what is due, each with its connection."""
        for pending in self.alarm.overdue():
            self._time_out(pending)
        self.alarm.watch_the_rest()

    def _time_out(self, pending: PendingQuery) -> None:
        self._close(pending.server, pending.query.connection)
        self._give_up(pending, SILENT if pending.sent else UNREACHED)

    def _give_up(self, pending: PendingQuery, why: str) -> None:
        """Tell its client that there will be no answer: a write that was sent may have happened,
        anything else has not."""
        query = self.pending.pop(pending.query.id).query
        outcome = "info" if pending.sent and type(query) is Update else "fail"
        self.owner.reply(query.id, outcome, None, why)


@mypyc_attr(allow_interpreted_subclasses=True)
class Driver(Pool):
    """A node's pool of connections to the first of `hosts` that takes writes."""

    def __init__(
        self,
        owner: Replica,
        hosts: tuple[int, ...],
        query_timeout_us: int,
        connect_timeout_us: int,
    ) -> None:
        super().__init__(owner, hosts[0], query_timeout_us, connect_timeout_us)
        self.hosts = hosts
        self.after = dict(zip(hosts, (*hosts[1:], hosts[0])))  # the next one of each
        self.server = hosts[0]  # the first that a new connection is tried with
        # idle connections that were asked for a sign of life
        self.looked_at: dict[int, tuple[int, str]] = {}

    def doing(self) -> Doing:
        """The owner's state as its clients see it."""
        if self.pending:
            return Doing(f"asks {node_placeholder(self.server)}, and waits", (self.server,))
        return Doing(f"keeps nothing: its clients are served by {node_placeholder(self.server)}")

    def ask(self, request: Request, server: int | None = None) -> None:
        """Send a client's request to a server: by choice that of an idle connection."""
        once_us = 0
        if server is None:
            server = self.idle[-1][0] if self.idle else self.server
            if request.once and len(self.hosts) > 1:
                once_us = 0 if self.idle and server == self.owner.node else request.timeout_us
        self._begin(request, server, once_us)

    def ready(self, src: int, message: Ready) -> None:
        """A connection is open. A standby will not do: the query goes on to the next host."""
        pending = self.pending.get(message.id)
        if message.id < 0:
            self.heard = self.owner.elapsed
            if message.id in self.looked_at:
                self.idle.append(self.looked_at.pop(message.id))
        elif message.read_only:
            if pending is not None and pending.server == src:
                self._close(src, pending.query.connection)
                self._refused(pending, READ_ONLY)
        else:
            self.server = src
            super().ready(src, message)

    def _refused(self, pending: PendingQuery, why: str) -> None:
        """The next host, unless all have refused it."""
        pending.refused += 1
        if pending.refused >= len(self.hosts):
            self._give_up(pending, EXPIRED if pending.silent else why)
            return
        pending.server = server = self.after[pending.server]
        name = self._new_name(server)
        if name != pending.query.connection:
            pending.query = msgspec.structs.replace(pending.query, connection=name)
        self.owner.send_named(server, name, Startup(pending.query.id, name))
        if pending.until:
            self._time_host(pending)
            self.alarm.watch(pending)

    def _time_out(self, pending: PendingQuery) -> None:
        if pending.until and not pending.sent:
            self._close(pending.server, pending.query.connection)
            pending.silent = True
            self._refused(pending, UNREACHED)
            return
        super()._time_out(pending)
        if pending.sent:
            name = self._new_name(pending.server)
            self.owner.send_named(pending.server, name, Cancel(pending.query.id, name))
        else:
            self.server = self.after[pending.server]

    # ---- a pool that is not used -----------------------------------------------------------------
    def keep_alive(self) -> None:
        """See to it, from now on, that an unused pool does not rest on silent connections."""
        self.owner.later(KEEP_ALIVE_US, self._look_after)

    def _look_after(self) -> None:
        """Ask for a sign of life on the idle connections, unless a server has given one since the
        last time."""
        if self.owner.elapsed - self.heard >= KEEP_ALIVE_US:
            self.looked_at = {-1 - number: one for number, one in enumerate(self.idle)}
            self.idle = []
            for number, (server, name) in self.looked_at.items():
                self.owner.send_named(server, name, Startup(number, name))
            self.owner.later(SIGN_OF_LIFE_US, self._judge)
        self.keep_alive()

    def _judge(self) -> None:
        """Close the connections that have given none."""
        for server, name in self.looked_at.values():
            self._close(server, name)
            if server == self.server:
                self.server = self.after[server]
        self.looked_at = {}
