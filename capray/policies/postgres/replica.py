"""PostgreSQL 15: one server, or a primary and its standbys, with repmgr or an operator: manual
chapter 27 (27.2 log shipping, 27.2.5 streaming, 27.2.8 synchronous, 27.3 failover).

Decides: who serves which client, who is told of a promotion, what an operator may ask.
May not know: who is reachable.

- The server is server.py: its commits (commit_path.py, row_locks.py), its standbys (senders.py,
  standby_names.py), a standby's part (receiver.py, replay.py).
- An operator promotes `standby` at `promote_at` (0: never), or repmgr does (repmgr.py).
- Nobody fences the old primary, so two may take writes (27.3: "you must have a mechanism for
  informing the old primary that it is no longer the primary. This is sometimes known as STONITH").
- With `rejoin = "rewind"` an operator runs pg_rewind wherever a server meets the newer timeline.
- A promoted server goes on waiting for synchronous_standby_names (syncrep.c, SyncRepWaitForLSN;
  seen on 15.18), unless `after_promotion` is "alone".
- A new standby, or one whose disk was lost, copies the primary (backup.py) and streams from there
  on (27.2.5; repmgr standby clone, register). A primary whose disk was lost waits until another
  leads.
- Clients on all nodes name all hosts and want one that takes writes
  (capray/policies/common/sql_driver.py).

Simplified: no cascading replication.
"""

from __future__ import annotations

from typing import Any, ClassVar

from capray.policies.common.generator_threads import Thread, Threads, sleep
from capray.policies.common.sql_driver import Driver, Ready, Result
from capray.policies.postgres import backup, repmgr
from capray.policies.postgres.backup import STOPPED_FOR_GOOD, Backup, Fetch, Part, Stop
from capray.policies.postgres.repmgr import (
    REGISTERED,
    Follow,
    Manager,
    Ping,
    Pong,
    Register,
    probe_connection_name,
)
from capray.policies.postgres.server import MESSAGES, PRIMARY, STANDBY, Server
from capray.policies.postgres.settings import PostgresSettings
from capray.replica import Change, Doing, Message, Replica, Request, Stream
from capray.replica.status_text import node_placeholder

CLIENT = "client"
COPY_AGAIN_US = 1_000_000  # until an operator whose copy has failed tries again


class Postgres(Replica):
    """The servers on their nodes, a driver on every node."""

    name = "postgres"
    claims = (
        "one server: consistent, as available as it is reachable; a standby adds copies: "
        "asynchronous loses acknowledged writes at failover, synchronous none, but an old primary "
        "that nobody fenced goes on answering stale reads (manual 27.2.8, 27.3)"
    )
    has_leader = True
    transport = "tcp"
    datagrams = False  # libpq and streaming replication are byte streams
    Settings = PostgresSettings
    member_changes = ("add", "remove", "replace", "wipe")
    MESSAGES = (*MESSAGES, *repmgr.MESSAGES, *backup.MESSAGES)
    SERVER: ClassVar[type[Server]] = Server

    def __init__(self, node: int, nodes: int, settings: PostgresSettings, stream: Stream) -> None:
        super().__init__(node, nodes, settings, stream)
        hosts = self.placement("", nodes, settings)
        # the other servers' nodes, as a server knows them
        self.others = tuple(host for host in hosts if host != node) if node in hosts else ()
        self.server = self.SERVER(self, settings, lambda: self.manager.begin())
        if node in hosts:
            self.server.take_first_role()
        self.driver = Driver(self, hosts, settings.query_timeout_us, settings.connect_timeout_us)
        self.threads = Threads(self)
        self.manager = Manager(self)
        self.backup = Backup(self.server, self.threads)
        self.handlers: dict[type[Message], Any] = {
            **self.server.handlers,
            Result: self.driver.answered,
            Ready: self.driver.ready,
            Ping: self._on_ping,
            Pong: lambda src, message: self.manager.answered(message),
            Follow: lambda src, message: self.manager.follow(src),
            Register: self.manager.on_register,
            Fetch: self.backup.on_fetch,
            Part: self.backup.on_part,
            Stop: lambda src, message: self.exit(STOPPED_FOR_GOOD, removed=True),
        }

    @classmethod
    def placement(cls, key: str, nodes: int, settings: Any) -> tuple[int, ...]:
        return (settings.server, *settings.all_standbys)

    @classmethod
    def deletes(cls, settings: Any) -> str:
        return "delete"

    @classmethod
    def answers(cls, settings: Any) -> tuple[str, ...]:
        return "increment", "acquire", "release"

    def peek(self, key: str) -> Any:
        return self.server.peek(key)

    def doing(self) -> Doing:
        server = self.server
        if server.is_empty:
            return Doing("has no data yet: copies the primary's", self.others)
        if not server.state:
            return self.driver.doing()
        if server.state == STANDBY:
            what = "copies" if server.streams else "asks for"
            upstream = server.upstream
            return Doing(
                f"is the standby: {what} the log of {node_placeholder(upstream)}", (upstream,)
            )
        if server.sessions.waits():
            waits = ", ".join(map(node_placeholder, self.others))
            return Doing(f"is the primary: waits for {waits} to have it too", self.others)
        return Doing("is the primary: answers writes and reads")

    # ---- a process's life ------------------------------------------------------------------------
    def on_start(self) -> None:
        settings = self.settings
        self.driver.keep_alive()
        self.manager.count(self.first_members)
        if self.server.is_empty:
            self.role("down")
            self.threads.start("join", self._copy_primary())
            return
        if not self.server.state:
            self.role(CLIENT)
            return
        if self.node == settings.first_standby and settings.promote_at_us > self.elapsed:
            self.later(settings.promote_at_us - self.elapsed, self.server.promote)
        self.server.begin()

    def on_restart(self, journal: list[Any]) -> None:
        self.driver.lost_at_boot()
        self.server.restart([record for record in journal if record[0] != REGISTERED])
        self.on_start()
        for what, _, nodes in journal:
            if what == REGISTERED:
                self.manager.registered = set(nodes)

    def on_join(self, wiped: bool) -> None:
        self.driver.lost_at_boot()
        if self.others:
            self.server.lose_data()
        self.on_start()

    def _copy_primary(self) -> Thread[None]:
        """An operator makes a standby of a server without data."""
        while True:
            for host in self.others:
                if (yield from self.backup.copy(host)):
                    self.server.stand_by(host)
                    self.manager.register()
                    return
            yield from sleep(COPY_AGAIN_US)

    # ---- members that come and go ----------------------------------------------------------------
    def on_change(self, change: Change) -> None:
        why, manager = self._refusal(change), self.manager
        if not why and change.what != "add":
            self.send(change.node, Stop())
            left = Register(change.node, there=False)
            for node in sorted(manager.registered - {change.node}):
                self.send(node, left)
            manager.on_register(self.node, left)
        self.changed(change, why)
        if not why:
            newcomer = {change.newcomer} - {-1}
            self.counts(tuple(sorted(manager.registered | newcomer | {self.node})))

    def _refusal(self, change: Change) -> str:
        """Why this server's operator cannot do so: it is no server, or the primary."""
        server = self.server
        for node in {change.node, change.newcomer} - {-1}:
            if node not in (self.node, *self.others) or not server.state:
                return f"node {node} is no server: `standbys` names all that there will be"
        leads = self.node if server.state == PRIMARY else server.upstream
        reached = server.state == PRIMARY or server.streams
        if change.what != "add" and change.node == leads and reached:
            return "it is the primary: promote a standby first"
        return ""

    # ---- events ----------------------------------------------------------------------------------
    def on_request(self, request: Request) -> None:
        reads = request.f == "read" and self.settings.standby_reads
        if reads and self.server.state == STANDBY:
            self.reply(request.id, "ok", self.peek(request.key))
        else:
            self.driver.ask(request)

    def on_call(self, client: int, request: Request) -> None:
        self.server.call(request, client)

    def on_hang_up(self, client: int) -> None:
        self.server.hung_up(client)

    def on_message(self, src: int, message: Any) -> None:
        if self.others and src != self.node:
            self.manager.heard[src] = self.elapsed
        self.handlers[type(message)](src, message)

    def on_connected(self, peer: int, name: str = "") -> None:
        self.server.connected(name)

    def on_disconnected(self, peer: int, name: str = "") -> None:
        self.driver.on_disconnected(peer, name)
        if name == probe_connection_name(self.node):
            self.manager.refused(peer)
        elif name == self.backup.name:
            self.backup.lost(peer)
        else:
            self.server.lost(peer, name)

    def _on_ping(self, src: int, message: Ping) -> None:
        """Another server's manager: where that is a primary on a newer timeline, this server is
        to follow it."""
        server = self.server
        pong = Pong(message.id, server.state == PRIMARY, server.log.lsn)
        self.send_named(src, probe_connection_name(src), pong)
        if (
            message.primary
            and server.state in (PRIMARY, STANDBY)
            and message.timeline > server.log.timeline
            and self.settings.rejoin == "rewind"
        ):
            server.rewind(message.timeline, message.forks, src)
            self.manager.register()
