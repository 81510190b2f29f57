"""This policy models PostgreSQL 15 as a single server, or as a primary with standbys and failover
by repmgr 5 or an operator. It follows chapter 27 of the manual (27.2 log shipping, 27.2.5
streaming, 27.2.8 synchronous replication, 27.3 failover).

The primary flushes each commit to its write-ahead log (WAL) and streams the WAL to the standbys. By
default, a commit is acknowledged after the local flush, or after the synchronous standbys have
acknowledged it if synchronous standbys are configured. The clients on every node list all hosts and
look for a host that accepts writes.

- An operator promotes the first standby at `promote_at`, or repmgr elects a standby if `promotion`
  is `automatic`.
- A promoted server keeps waiting for synchronous_standby_names (syncrep.c, SyncRepWaitForLSN;
  observed on 15.18), unless `after_promotion` is `alone` or `async`.
- With `rejoin = "rewind"`, an operator runs pg_rewind on any server that meets a newer timeline.
- A new standby, or a standby that lost its disk, takes a base backup and then streams (27.2.5;
  repmgr standby clone, register). A primary that lost its disk waits until another server is the
  primary.
- A clean stop is a fast shutdown, which hands over to nobody. A switchover follows `repmgr standby
  switchover --siblings-follow`.

Nothing fences the old primary after a failover (27.3: "you must have a mechanism for informing the
old primary that it is no longer the primary. This is sometimes known as STONITH"). During a network
partition, two servers can therefore accept writes. With asynchronous replication, the old primary
acknowledges writes that its rewind later discards. With synchronous replication, the old primary's
commits wait, but the old primary still serves stale reads.

Simplifications:

- Cascading replication is not modelled.
- Log sequence numbers count records, and not bytes.
- A rewind takes no time.
- A time limit, `wal_kept`, stands in for wal_keep_size and checkpoints.
- Statements take no time.
- Transactions access rows by name, so there are no phantoms.
- Transactions use a separate table that single writes never touch. Single reads see that table only
  on a standby, with `standby_reads`.
- At SERIALIZABLE, a predicate lock can cover a whole page of 226 rows, so transactions on different
  rows can conflict. The number at the end of a key's name decides its page, and keys without a
  number share the first page.
- A row stays on its heap page, and many predicate locks are never promoted to a table lock.
"""

from typing import Any, ClassVar

from capray.policies.common.generator_threads import Thread, Threads, sleep
from capray.policies.common.sql_driver import NO_RESPONSE, Driver
from capray.policies.common.sql_messages import Ready, Result
from capray.policies.postgres import backup, repmgr, switchover
from capray.policies.postgres.backup import STOPPED_FOR_GOOD, Backup, Fetch, Part, Stop
from capray.policies.postgres.recovery import server_work
from capray.policies.postgres.repmgr import (
    REGISTERED,
    Follow,
    Manager,
    Ping,
    Pong,
    Register,
    probe_connection_name,
)
from capray.policies.postgres.server import (
    MESSAGES,
    PRIMARY,
    SHUT_DOWN,
    STANDBY,
    START_US,
    STOPPED,
    Server,
)
from capray.policies.postgres.settings import PostgresSettings
from capray.policies.postgres.status_text import describe_primary, describe_standby
from capray.replica import Action, Activity, Change, Message, PendingWork, Replica, Request, Stream
from capray.replica.actions import SWITCHOVER
from capray.replica.status_text import node_placeholder

CLIENT = "client"
COPY_AGAIN_US = 1_000_000  # the pause before a failed base backup is retried


class Postgres(Replica):
    """A node that runs a client driver, and also a server if the settings place one on the node."""

    name = "postgres"
    timeout_errors = NO_RESPONSE
    claims = (
        "A single server is consistent, and is available to the clients that can reach it. A "
        "failover can lose acknowledged writes with an asynchronous standby, but not with a "
        "synchronous standby. An old primary that is not fenced keeps serving stale reads "
        "(PostgreSQL manual 27.2.8, 27.3)."
    )
    has_leader = True
    transport = "tcp"
    datagrams = False  # libpq and streaming replication are byte streams
    Settings = PostgresSettings
    settings: PostgresSettings
    operator_actions = ("promote", SWITCHOVER)
    stop_rules = (
        "PostgreSQL makes a fast shutdown, in which connected standbys receive all WAL. A primary "
        "hands over to nobody."
    )
    start_time_us = START_US
    member_changes = ("add", "remove", "replace", "wipe")
    MESSAGES = (*MESSAGES, *repmgr.MESSAGES, *backup.MESSAGES, *switchover.MESSAGES)
    SERVER: ClassVar[type[Server]] = Server

    def __init__(self, node: int, nodes: int, settings: PostgresSettings, stream: Stream) -> None:
        super().__init__(node, nodes, settings, stream)
        hosts = self.placement("", nodes, settings)
        # the nodes of the other servers, or empty if this node runs no server
        self.others = tuple(host for host in hosts if host != node) if node in hosts else ()
        self.server = self.SERVER(self, settings, lambda: self.manager.begin())
        if node in hosts:
            self.server.take_first_role()
        self.driver = Driver(self, hosts, settings.query_timeout_us, settings.connect_timeout_us)
        self.threads = Threads(self)
        self.manager = Manager(self)
        self.backup = Backup(self.server, self.threads)
        self.has_no_source = False  # whether all other servers have declined a base backup
        self.switchover = switchover.Switchover(self)
        self.server.on_stopped = lambda: self.threads.tell("stopped")
        self.handlers: dict[type[Message], Any] = {
            **self.server.handlers,
            Result: self.driver.answered,
            Ready: self.driver.ready,
            Ping: self._on_ping,
            Pong: lambda src, message: self.manager.answered(message),
            Follow: lambda src, message: self.manager.follow(src),
            Register: self.manager.on_register,
            switchover.Promote: self.switchover.on_promote,
            Fetch: self.backup.on_fetch,
            Part: self._on_part,
            Stop: lambda src, message: self.exit(STOPPED_FOR_GOOD, removed=True),
        }

    @classmethod
    def placement(cls, key: str, nodes: int, settings: PostgresSettings) -> tuple[int, ...]:
        return (settings.server, *settings.all_standbys)

    @classmethod
    def deletes(cls, settings: PostgresSettings) -> str:
        return "delete"

    @classmethod
    def answers(cls, settings: PostgresSettings) -> tuple[str, ...]:
        return "increment", "acquire", "release"

    def peek(self, key: str) -> Any:
        return self.server.peek(key)

    def describe_activity(self) -> Activity:
        server = self.server
        if server.is_empty:
            return Activity("has no data yet: copies the primary's", self.others)
        if server.process:
            return Activity("shuts down", tuple(server.senders.connected))
        if not server.state:
            return self.driver.describe_activity()
        if server.state == STANDBY:
            return describe_standby(server)
        if server.sessions.waits():
            waits = ", ".join(map(node_placeholder, self.others))
            return Activity(f"is the primary: waits for {waits} to have it too", self.others)
        return describe_primary(server, "answers writes and reads")

    # ---- start and restart -----------------------------------------------------------------------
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
            self.act_later(settings.promote_at_us - self.elapsed, Action("promote"))
        self.server.begin()

    def on_restart(self, journal: list[Any]) -> None:
        self.driver.lost_at_boot()
        self.server.restart([record for record in journal if record[0] != REGISTERED])
        self.manager.restart()
        self.on_start()
        for what, removed, registered in journal:
            if what == REGISTERED:
                self.manager.removed, self.manager.registered = set(removed), set(registered)

    def on_join(self, wiped: bool) -> None:
        self.driver.lost_at_boot()
        if self.others:
            self.server.lose_data()
        self.on_start()

    def _copy_primary(self) -> Thread[None]:
        """Try base backups from the other servers until one succeeds, and then start as a
        standby.
        """
        while True:
            declined = 0
            for host in self.others:
                if (yield from self.backup.copy(host)):
                    self.server.stand_by(host)
                    self.manager.register()
                    return
                declined += self.backup.answered
            self.has_no_source = declined == len(self.others)
            yield from sleep(COPY_AGAIN_US)

    def on_stop(self) -> None:
        """Stop repmgrd, make a fast shutdown as pg_ctl and the usual service files do, and exit."""
        for name in list(self.threads.waiting):
            self.threads.end(name)
        self.switchover.finish("the node was stopped")
        if self.server.process == STOPPED or not (self.server.state or self.server.process):
            self.finish_stop()
            return
        self.server.on_stopped = self.finish_stop
        self.server.stop(fast=True, error=SHUT_DOWN)

    def has_caught_up(self) -> bool:
        return not self.others or self.server.has_caught_up

    def pending_work(self) -> PendingWork | None:
        settings = self.settings
        is_promotion_due = (
            settings.promotion == "automatic" or settings.promote_at_us > self.elapsed
        )
        if self.server.is_empty and self.has_no_source and not is_promotion_due:
            what = "had no data, and no other server was a primary"
            return PendingWork(what, "promote a standby, or restore a backup")
        rewind_us = 2 * settings.monitor_interval_us if settings.rejoin == "rewind" else 0
        rebuild = "rebuild it from a new base backup"
        return self.manager.pending_work() or server_work(self.server, rebuild, rewind_us)

    # ---- membership changes ----------------------------------------------------------------------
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
            self.report_members(tuple(sorted(manager.registered | newcomer | {self.node})))

    def _refusal(self, change: Change) -> str:
        """Return why a membership change is rejected, or an empty string if the change is allowed.

        A change must name only server nodes, and cannot remove a reachable primary.
        """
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
    def on_action(self, action: Action) -> None:
        """Begin a switchover, or run pg_promote, which is complete once its timeline is on disk."""
        if action.what == SWITCHOVER:
            self.switchover.begin(action)
            return
        why = "" if self.server.state == STANDBY else "the server is not a standby"
        self.server.promote()
        self.finish_action(action, why)

    def on_request(self, request: Request) -> None:
        reads = request.f == "read" and self.settings.standby_reads
        if reads and self.server.state == STANDBY:
            self.reply(request.id, "ok", self.peek(request.key))
        else:
            self.driver.ask(request)

    def on_call(self, client: int, request: Request) -> None:
        self.server.clients.add(client)
        self.server.call(request, client)

    def on_hang_up(self, client: int) -> None:
        self.server.hung_up(client)

    def on_message(self, src: int, message: Any) -> None:
        # Client traffic says nothing about a server, because clients can be outside a partition.
        # A request for a base backup comes from a node whose server is not running.
        is_from_server = message.between_servers or not message.client
        if is_from_server and self.others and src != self.node and type(message) is not Fetch:
            self.manager.hear(src)
        self.handlers[type(message)](src, message)
        if self.server.process:
            self.server.look_whether_stopped()

    def on_timer(self, name: Any) -> None:
        super().on_timer(name)
        if self.server.process:
            self.server.look_whether_stopped()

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
            self.server.look_whether_stopped()

    def _on_part(self, src: int, message: Part) -> None:
        if message.primary:
            self.has_no_source = False
        self.backup.on_part(src, message)

    def _on_ping(self, src: int, message: Ping) -> None:
        """Respond to another server's check.

        With `rejoin = "rewind"`, also rewind this server if the sender is a primary on a newer
        timeline.
        """
        server = self.server
        if server.process or server.is_empty:  # PostgreSQL cannot start without its data.
            self.close_named(src, probe_connection_name(src))
            return
        pong = Pong(
            message.id,
            server.state == PRIMARY,
            server.log.lsn,
            server.log.timeline,
            self.manager.is_running,
        )
        self.send_named(src, probe_connection_name(src), pong)
        if message.primary and server.is_primary and message.timeline == server.log.timeline:
            self.manager.rivals[src] = self.elapsed
        if (
            message.primary
            and server.state in (PRIMARY, STANDBY)
            and message.timeline > server.log.timeline
            and self.settings.rejoin == "rewind"
        ):
            server.rewind(message.timeline, message.forks, src)
            self.manager.register()
