"""This policy models Redis 7.0 with Sentinel. It follows replication.c, sentinel.c and the
documentation pages "Redis replication" and "High availability with Redis Sentinel".

By default, each node runs a Redis server and a Sentinel. The primary acknowledges a write without
waiting for its replicas, and replicates the write asynchronously. The clients on a node ask the
local Sentinel for the primary before each command.

A Sentinel considers the primary down if the primary has not responded for `down_after`. Once
`quorum` Sentinels agree that the primary is down, a majority of all Sentinels elects one Sentinel
to promote a replica and to reconfigure the other replicas.

In a network partition, both sides can have a primary. The old primary keeps acknowledging the
writes of the clients on its side. After the partition heals, the old primary becomes a replica of
the new primary and discards the writes that it accepted during the partition (example 2 in the
Sentinel documentation). `min_replicas_to_write` limits how long an isolated primary accepts writes.

A clean stop keeps the data but hands over to nobody, so the Sentinels still wait for `down_after`,
unless a `stop_hook` forces a failover. A switchover (SENTINEL FAILOVER) causes no outage, but loses
the writes of about 1 s, or of about 10 s for a client that keeps its connection to the old primary.

Sentinels with the same configuration epoch normally name the same primary. They can disagree if a
second failover overlaps the first and promotes the original primary again. Redis does not rule this
out, so `capray search` does not report it.

Simplifications:

- Every node runs a Sentinel. A Redis server can be absent or killed while its Sentinel runs
  (`sentinel_only`, `kill_at`), but a Sentinel cannot be absent or killed while its Redis server
  runs.
- A Sentinel does not send CLIENT KILL along with REPLICAOF. Leaving out CLIENT KILL affects only a
  command that is in flight at that instant, which gets READONLY instead of a connection reset.
- Clients do not verify a server's role with ROLE, and the clients in the runs on real servers did
  not verify the role either.
- Sentinel's scripts and authentication are not modelled.
- A Redis server relays only the hello messages that carry new information, except during the 4 s
  after a Sentinel subscribes.
- A Sentinel repeats an unanswered INFO after 1 s and an unanswered is-master-down-by-addr after 0.5
  s, and not at every tick.
- Replication offsets count writes and pings, not bytes.
- A full resynchronization takes no time to load. The keepalive newlines that a waiting replica
  receives are left out, so `repl_timeout` must be longer than `repl_diskless_sync_delay`.
- The primary deletes an expired key at the exact instant of expiry. A promoted replica does not
  delete expired keys, but hides them from reads.
- The Sentinels learn of a new node's Redis server together with its Sentinel, and SENTINEL RESET
  makes them forget only the removed node.
"""

from collections.abc import Callable
from functools import partial
from typing import Any, ClassVar

from mypy_extensions import mypyc_attr

from capray.policies.common.expiring_keys import unexpired_value, written_value
from capray.policies.common.sql_driver import NO_RESPONSE, Pool
from capray.policies.common.sql_messages import Ready, Result, Select, Startup, Update
from capray.policies.redis.membership_changes import Members
from capray.policies.redis.messages import (
    MESSAGES,
    NO_SENTINEL,
    NOBODY,
    REFUSED,
    Continue,
    Feed,
    ForceFailover,
    FullSync,
    Hello,
    Info,
    InfoReply,
    IsMasterDown,
    IsMasterDownReply,
    Ping,
    Pong,
    Psync,
    Publish,
    ReplAck,
    ReplicaOf,
    Subscribe,
    outcome_of,
)
from capray.policies.redis.node_connections import (
    COMMANDS,
    HELLOS,
    REPLICATION,
    SENTINEL,
    connection_name,
)
from capray.policies.redis.pending_work import work_of_sentinel, work_of_server
from capray.policies.redis.remote_requests import handle_remote_request
from capray.policies.redis.replication import ONLINE, Server
from capray.policies.redis.sentinel import Sentinel
from capray.policies.redis.sentinel_watched_process import PUBLISH_PERIOD_US
from capray.policies.redis.server_process import ServerProcess
from capray.policies.redis.settings import RedisSettings
from capray.policies.redis.shutdown import Shutdown
from capray.policies.redis.stop_hook import StopHook
from capray.replica import (
    Action,
    Activity,
    Change,
    Message,
    PendingWork,
    Replica,
    Request,
    Stream,
    majority,
)
from capray.replica.actions import SWITCHOVER
from capray.replica.status_text import node_placeholder


@mypyc_attr(allow_interpreted_subclasses=True)
class Redis(Replica):
    """One node with a Redis server, a Sentinel and the connection pool of the local clients."""

    name = "redis"
    timeout_errors = NO_RESPONSE
    claims = (
        "Every side of a network partition that has a primary, or elects one, stays available. "
        "Replication is asynchronous, so a failover can lose acknowledged writes (Sentinel "
        "documentation)."
    )
    has_leader = True
    survives_full_disk = True
    operator_actions = ("crash-one-process", SWITCHOVER)
    stop_rules = (
        "After any stop_hook, the Sentinel exits, and Redis waits for lagging replicas, saves its "
        "data if it is configured to, and exits without handing over its role."
    )
    start_time_us = 50_000  # A real Redis 7.0.15 with a few keys opened its port within 50 ms.
    process_names = ("redis",)
    member_changes = ("add", "remove", "replace", "wipe")
    transport = "tcp"
    # Redis needs the ordering of TCP. A scenario with datagrams gets a note and runs over TCP.
    datagrams = None
    Settings = RedisSettings
    SERVER: ClassVar[type[Server]] = Server
    SENTINEL: ClassVar[type[Sentinel]] = Sentinel
    MESSAGES = (Select, Update, Result, Startup, Ready, *MESSAGES)

    def __init__(self, node: int, nodes: int, settings: RedisSettings, stream: Stream) -> None:
        super().__init__(node, nodes, settings, stream)
        self.server = self.SERVER(self, settings)
        self.sentinel = self.SENTINEL(self, settings)
        timeouts = settings.query_timeout_us, settings.connect_timeout_us
        self.pools = Pool(self, settings.primary, *timeouts)
        # the Sentinels subscribed to this Redis's hello channel
        self.subscribers = set(range(nodes))
        self.runid = stream.bits() >> 1
        self.published = (0, 0)  # the newest epochs among the hellos that this Redis relayed
        self.published_at = 0
        self.catching_up = 0  # until this time every hello is relayed, for a new subscriber's sake
        self.process = ServerProcess(self)
        self.shutdown = Shutdown(self)
        self.stop_hook = StopHook(self)
        sentinel, pools = self.sentinel, self.pools
        self.handlers: dict[type[Message], Any] = {
            Startup: self._on_startup,
            Result: pools.answered,
            Ready: pools.ready,
            Ping: self._on_ping,
            Pong: sentinel.on_pong,
            InfoReply: sentinel.on_info,
            Hello: self._on_hello,
            ForceFailover: self._on_force_failover,
            IsMasterDown: sentinel.on_is_master_down,
            IsMasterDownReply: sentinel.on_is_master_down_reply,
        }
        self.route_server_messages()
        self.members = Members(self)
        self.handlers.update(self.members.handlers())

    def route_server_messages(self) -> None:
        """Route the messages for Redis to the current server, or drop them if it is not running."""
        server = self.server
        server.exit = self.process.exit_on_disk_error
        handlers: dict[type[Message], Any] = {
            Select: self._on_select,
            Update: self._on_update,
            Psync: server.on_psync,
            Continue: server.on_continue,
            FullSync: server.on_full_sync,
            Feed: server.on_feed,
            ReplAck: server.on_ack,
            ReplicaOf: server.on_replica_of,
            Info: self._on_info,
            Subscribe: self._on_subscribe,
            Publish: self._on_publish,
        }
        self.handlers.update(handlers if server.is_running else dict.fromkeys(handlers, self._drop))

    def drop_sentinel_messages(self) -> None:
        """Drop the messages for the Sentinel from now on, because it has exited."""
        for kind in (Pong, InfoReply, Hello, IsMasterDown, IsMasterDownReply):
            self.handlers[kind] = self._drop

    def _drop(self, src: int, message: Message) -> None:
        """Drop a message for a process that is not running. A client's command fails at once."""
        if isinstance(message, (Select, Update)):
            self.send_named(src, message.connection, Result(message.id, "fail", None, REFUSED))

    @classmethod
    def placement(cls, key: str, nodes: int, settings: RedisSettings) -> tuple[int, ...]:
        return tuple(node for node in range(nodes) if node not in settings.sentinel_only)

    @classmethod
    def deletes(cls, settings: RedisSettings) -> str:
        return "delete"

    @classmethod
    def answers(cls, settings: RedisSettings) -> tuple[str, ...]:
        return "cas", "increment", "write-for", "acquire", "release"

    def peek(self, key: str) -> Any:
        return written_value(self.server.read(key))

    def describe_activity(self) -> Activity:
        down = {instance.node for instance in self.sentinel.redis if instance.s_down}
        alive = tuple(node for node in range(self.nodes) if node not in down)
        master, elected = self.server.master, self.sentinel.failover.promoted
        if elected != NOBODY:
            return Activity(f"makes {node_placeholder(elected)} the primary", (elected,), alive)
        if not self.server.is_running:
            return Activity("runs only its Sentinel", (), alive)
        if master == NOBODY:
            return Activity("is primary: answers alone, and copies later", (), alive)
        if master in down:
            votes = max(majority(self.nodes), self.settings.quorum)
            others = tuple(node for node in range(self.nodes) if node != self.node)
            status = f"copied {node_placeholder(master)}: {votes} of {self.nodes} must vote for a new primary"
            return Activity(status, others, alive, needs=votes, lacks="has no primary")
        status = f"copies {node_placeholder(master)}"
        if self.pools.pending:
            status += ", and has asked it"
        return Activity(status, (master,), alive)

    # ---- starting and restarting -----------------------------------------------------------------
    def on_start(self) -> None:
        self.members.begin_with(self.first_members)
        self.process.boot(None)
        self.sentinel.boot()

    def on_restart(self, journal: list[Any]) -> None:
        self.members.recover(journal)
        self.subscribers.clear()
        self.pools.lost_at_boot()
        self.sentinel.reboot(journal)
        if self.settings.stop_hook != "none" and self.sentinel.master != self.node:
            # The start scripts of both charts make Redis follow the primary that Sentinel names.
            journal = [*journal, ("role", self.sentinel.master, 0)]
        self.process.boot(journal)

    def on_join(self, wiped: bool) -> None:
        if wiped:
            self.server.forget_all()
        else:
            self.members.join()
        self.on_restart([])
        self.members.begin_anew()

    def on_action(self, action: Action) -> None:
        if action.what == SWITCHOVER:
            self.sentinel.failover.force(action)
        else:
            self.process.kill(action)

    def on_stop(self) -> None:
        self.stop_hook.run()

    def pending_work(self) -> PendingWork | None:
        if self.shutdown.has_failed:
            what = "refused to exit when it could not save its data to a full disk"
            return PendingWork(what, "free the disk, and restart Redis and its Sentinel")
        if self.members.is_joining:
            return PendingWork("was still joining", can_lose_writes=False, can_cause_outage=False)
        return work_of_sentinel(self) or work_of_server(self)

    def has_caught_up(self) -> bool:
        """Return whether INFO shows working replication with the primary that Sentinel names.

        A restarted primary needs an online replica, because it may have been replaced unknowingly.
        """
        server, primary = self.server, self.sentinel.current_master
        if not server.is_running:
            return not self.process.is_installed
        if primary != self.node:
            return server.master == primary and server.link == ONLINE
        has_replica = any(replica.online for replica in server.replicas.values())
        is_alone = not any(self.sentinel.watches(node) for node in self.sentinel.known)
        return server.master == NOBODY and (has_replica or is_alone)

    def on_action_end(self, action: Action) -> None:
        self.process.restart(action)

    def on_change(self, change: Change) -> None:
        self.members.on_change(change)

    # ---- events ----------------------------------------------------------------------------------
    def on_request(self, request: Request) -> None:
        if self.sentinel.is_running:
            self.pools.ask(request, self.sentinel.current_master)
        else:
            self.reply(request.id, "fail", None, NO_SENTINEL)

    def on_call(self, client: int, request: Request) -> None:
        handle_remote_request(self, request)

    def on_message(self, src: int, message: Any) -> None:
        self.handlers[type(message)](src, message)

    def on_connected(self, peer: int, name: str = "") -> None:
        if name == connection_name(REPLICATION, self.node):
            self.server.connected()
        elif self.process.refuses(peer, name):
            self.close_named(peer, name)
        else:
            self.sentinel.connected(peer, name)

    def on_disconnected(self, peer: int, name: str = "") -> None:
        self.pools.on_disconnected(peer, name)
        if name == connection_name(REPLICATION, self.node):
            self.server.on_reset()
        elif name == connection_name(REPLICATION, peer):
            self.server.replicas.pop(peer, None)
        elif name == connection_name(HELLOS, peer):
            self.subscribers.discard(peer)
        else:
            self.sentinel.disconnected(peer, name)

    def tell_sentinel(self, node: int, what: str, message: Message) -> None:
        """Send a response to the Sentinel on `node`, over its connection for the purpose `what`."""
        if node == self.node:
            self.send(node, message)
        else:
            self.send_named(node, connection_name(what, node), message)

    # ---- the server's commands -------------------------------------------------------------------
    def tell_client(self, send: Callable[..., None], *answer: Any) -> None:
        """Respond to a client by calling `send(*answer)`.

        With `appendonly = always`, the response waits until all earlier writes are on disk, because
        beforeSleep in server.c calls flushAppendOnlyFile before handleClientsWithPendingWrites.
        """
        if self.settings.appendonly == "always":
            self.when_synced(send, *answer)
        else:
            send(*answer)

    def _on_select(self, src: int, message: Select) -> None:
        result = Result(message.id, "ok", unexpired_value(self.server.read(message.key), self.now))
        self.tell_client(self.send_named, src, message.connection, result)

    def _on_update(self, src: int, message: Update) -> None:
        if self.shutdown.held is not None:
            self.shutdown.held.append(partial(self._on_update, src, message))
            return
        error = self.server.write(message.key, message.value)
        result = Result(message.id, outcome_of(error), None, error)
        self.tell_client(self.send_named, src, message.connection, result)

    def _on_startup(self, src: int, message: Startup) -> None:
        self.send_named(src, message.connection, Ready(message.id))

    def _on_ping(self, src: int, message: Ping) -> None:
        if not (self.sentinel.is_running if message.sentinel else self.server.is_running):
            return
        what = SENTINEL if message.sentinel else COMMANDS
        is_error = self.server.has_disk_error and not message.sentinel
        self.tell_sentinel(
            src, what, Pong(message.sentinel, self.now - self.published_at, is_error)
        )

    def _on_hello(self, src: int, message: Hello) -> None:
        self.members.meet(message.sender)
        self.sentinel.on_hello(src, message)

    def _on_force_failover(self, src: int, message: ForceFailover) -> None:
        self.sentinel.failover.start_forced()

    def _on_info(self, src: int, message: Info) -> None:
        server = self.server
        up = server.master == NOBODY or server.link == ONLINE
        down_us = 0 if up else server.link_down_us()
        priorities = self.settings.replica_priorities
        priority = priorities[self.node] if priorities else 100
        info = InfoReply(server.master, up, down_us, priority, server.offset, self.runid)
        self.tell_sentinel(src, COMMANDS, info)

    def _on_subscribe(self, src: int, message: Subscribe) -> None:
        # Within two periods, every Sentinel that can reach this Redis has published a hello.
        self.catching_up = self.now + 2 * PUBLISH_PERIOD_US
        self.subscribers.add(src)

    def _on_publish(self, src: int, message: Publish) -> None:
        """Relay a hello on the channel `__sentinel__:hello` to the subscribed Sentinels.

        The hello is relayed only if it has a newer epoch, or if a Sentinel has subscribed recently.
        """
        self.published_at = self.now
        epochs = (message.config_epoch, message.epoch)
        if epochs > self.published or self.now < self.catching_up:
            self.published = max(epochs, self.published)
            configuration = message.sender, message.epoch, message.master, message.config_epoch
            relayed = Hello(*configuration, relayed=True)
            for node in range(self.nodes):
                if node in self.subscribers and (node == self.node or node in self.sentinel.known):
                    self.tell_sentinel(node, HELLOS, relayed)
