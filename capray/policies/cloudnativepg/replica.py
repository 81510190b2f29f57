"""This policy models PostgreSQL under the Kubernetes operator CloudNativePG 1.30. It follows the
operator's source, and has not been compared with a real cluster.

One node runs the control plane, which is the API server and the operator. Each instance has a node
of its own. Clients and standbys reach the primary through a Service.

- If the primary's node fails or is isolated, Kubernetes needs 40 to 55 s to mark its pod as not
  ready. The operator then chooses the most advanced standby that it can reach, and that standby
  watches the primary's lease for 15 s before it is promoted.
- An isolated primary gets SIGTERM after 20 to 30 s, but open connections can write for another
  180 s. With asynchronous replication, the primary's rewind later discards those writes. The
  standbys cannot reconnect during that time, even if the partition heals.
- An instance whose disk is full stops, and the operator does not fail over until it is ready again.
- With synchronous replication, a standby that is isolated together with the primary can acknowledge
  commits that the promoted standby lacks, unless `failover_quorum` is set.
- A clean stop is the deletion of the pod. The operator fails over once the primary has shut down,
  except in a rolling restart, which by default restarts the primary in place.

Simplifications:

- The control plane is one node, and the Service changes on a node as soon as that node hears of it.
- A pod stays on its node. The eviction of pods from a failed node after 300 s is not modelled.
- A container restarts in 1 s, without a growing backoff. pg_rewind takes no time.
- `crash-process` kills the postmaster, so the instance manager still releases the lease. `pause`
  stops the whole node, including its kubelet.
- A full disk always means that the WAL cannot grow. A smart shutdown aborts a running base backup.
- Without `reconciliation_loop`, a deleted pod still returns, and a switchover is refused.
- There is no WAL archive, and `switchoverDelay` never expires.
- Remote clients try the instances in turn. Only the Service's endpoint accepts those that need the
  primary.
"""

from typing import Any

from capray.policies.cloudnativepg import api
from capray.policies.cloudnativepg.api import (
    NOBODY,
    ApiRequest,
    ApiResponse,
    Caller,
    ClusterState,
    Inspect,
    InstanceStatus,
    status_connection_name,
)
from capray.policies.cloudnativepg.control_plane import CONTAINER, STORED, ControlPlane
from capray.policies.cloudnativepg.instance_manager import CHANGED, InstanceManager
from capray.policies.cloudnativepg.kubelet import REPORT_PERIOD_US, Kubelet
from capray.policies.cloudnativepg.operator import STATUS_TIMEOUT_US, most_advanced
from capray.policies.cloudnativepg.pod_server import PodServer
from capray.policies.cloudnativepg.recovery import node_work
from capray.policies.cloudnativepg.service import ServiceDriver, ServiceReceiver
from capray.policies.cloudnativepg.settings import CloudNativePgSettings
from capray.policies.common.generator_threads import Thread, Threads, Wait
from capray.policies.common.sql_driver import NO_RESPONSE, REFUSED
from capray.policies.common.sql_messages import Ready, Result
from capray.policies.postgres.backup import Backup, Fetch, Part, backup_connection_name
from capray.policies.postgres.receiver import IDLE
from capray.policies.postgres.server import MESSAGES, READ_WRITE, STANDBY, STOPPED
from capray.replica import Action, Activity, Message, PendingWork, Replica, Request, Stream
from capray.replica.actions import SWITCHOVER
from capray.replica.status_text import node_placeholder


class CloudNativePg(Replica):
    """A node with clients, which may also run an instance or the control plane."""

    name = "cloudnativepg"
    timeout_errors = NO_RESPONSE
    claims = (
        "The operator promotes the most advanced standby that it reaches, and the old primary keeps "
        "serving open connections for minutes. Acknowledged writes can be lost unless replication "
        "is synchronous and failoverQuorum is set (CloudNativePG manual, Automated failover)."
    )
    has_leader = True
    transport = "tcp"
    datagrams = False
    Settings = CloudNativePgSettings
    settings: CloudNativePgSettings
    operator_actions = (SWITCHOVER,)
    survives_full_disk = True
    stop_rules = (
        "The pod is deleted. PostgreSQL refuses new connections, serves open ones for up to "
        "smart_shutdown_timeout, and then sends its remaining WAL to the standbys."
    )
    MESSAGES = (*MESSAGES, *api.MESSAGES, Fetch, Part)

    def __init__(
        self, node: int, nodes: int, settings: CloudNativePgSettings, stream: Stream
    ) -> None:
        super().__init__(node, nodes, settings, stream)
        self.servers = settings.servers(nodes)
        first, ready = settings.server, tuple(sorted(self.servers))
        # what this node last heard from the API server
        self.state = ClusterState(0, first, first, first, ready, first)
        self.threads = Threads(self)
        self.caller = Caller(self, self.threads, settings.api_node(nodes))
        timeouts = settings.query_timeout_us, settings.connect_timeout_us
        self.driver = ServiceDriver(self, self.servers, *timeouts)
        self.server = PodServer(self, settings, lambda: self.threads.tell(CHANGED))
        self.server.receiver = ServiceReceiver(self.server)
        self.server.on_stopped = lambda: self.threads.tell("server stopped")
        if node in self.servers:
            self.server.take_first_role()
        self.backup = Backup(self.server, self.threads)
        self.kubelet = Kubelet(self)
        self.manager = InstanceManager(self)
        self.plane = ControlPlane(self) if node == self.caller.api_node else None
        self.handlers: dict[type[Message], Any] = {
            **self.server.handlers,
            Result: self.driver.answered,
            Ready: self.driver.ready,
            Fetch: self._on_fetch,
            Part: self.backup.on_part,
            ClusterState: self._on_state,
            ApiRequest: self._on_api_request,
            ApiResponse: self._on_api_response,
            Inspect: self._on_inspect,
            InstanceStatus: self.caller.on_response,
        }

    @classmethod
    def placement(cls, key: str, nodes: int, settings: CloudNativePgSettings) -> tuple[int, ...]:
        return settings.servers(nodes)

    @classmethod
    def deletes(cls, settings: CloudNativePgSettings) -> str:
        return "delete"

    def peek(self, key: str) -> Any:
        return self.server.peek(key)

    def describe_activity(self) -> Activity:
        server = self.server
        if self.node not in self.servers:
            return (
                Activity("runs Kubernetes and the operator")
                if self.plane
                else self.driver.describe_activity()
            )
        if not server.state:
            return Activity("is down, and waits to learn its role", (self.caller.api_node,))
        if server.is_primary and self.manager.is_terminating:
            return Activity("is shutting down, but still serves its open connections")
        if server.is_primary:
            return Activity("is the primary: answers writes and reads")
        if server.streams:
            upstream = server.upstream
            return Activity(
                f"is a standby: copies the log of {node_placeholder(upstream)}", (upstream,)
            )
        return Activity("is a standby without a primary")

    # ---- start and restart -----------------------------------------------------------------------
    def on_start(self) -> None:
        if self.plane:
            self.plane.start({node: self._silence_us(node) for node in self.servers})
        self.kubelet.is_ready = self.node in self.servers
        self.kubelet.start(REPORT_PERIOD_US - self._silence_us(self.node))
        if self.node not in self.servers:
            self.role("client")
            return
        self.manager.has_lease = self.server.is_primary and self.settings.lease_duration_us > 0
        self.manager.manage()
        self.server.begin()

    def _silence_us(self, node: int) -> int:
        """Return how long before the trial the kubelet on `node` last reported."""
        return Stream(self.trial_seed, "kubelet", node).below(REPORT_PERIOD_US)

    def on_restart(self, journal: list[Any]) -> None:
        server = self.server
        self.driver.lost_at_boot()
        # A response to the previous process must not match a request of this process.
        self.caller.last_id = self.now
        self.state = ClusterState(-1, NOBODY, NOBODY, NOBODY, (), NOBODY)
        stored = [body for what, _, body in journal if what == STORED]
        if None in stored:
            self.plane = None
        if self.plane:
            if stored:
                self.plane.recover(stored[-1])
            self.plane.start(dict.fromkeys(self.servers, 0))
        self.kubelet.start(0)
        self.role("down" if self.node in self.servers else "client")
        if self.node in self.servers:
            server.restart([record for record in journal if record[0] != STORED])
            server.was_primary, server.pooled = server.is_primary, {}
            server.process, server.state = STOPPED, ""
            self.manager.start_container()

    def on_join(self, wiped: bool) -> None:
        """Clone the primary. A control plane that has lost its objects never runs again."""
        if self.node in self.servers:
            self.server.lose_data()
        self.persist((STORED, 0, None))
        self.on_restart([(STORED, 0, None)])

    # ---- planned stops ---------------------------------------------------------------------------
    def on_stop(self) -> None:
        if self.node not in self.servers:
            self.finish_stop()
            return
        self.kubelet.set_status(self.kubelet.is_ready, is_deleted=True)
        self.manager.terminate()

    def accepts_clients(self) -> bool:
        is_running = bool(self.server.state) and not self.manager.is_terminating
        return is_running or self.node not in self.servers

    def has_caught_up(self) -> bool:
        """Return whether the pod is ready, which is all that a rolling update waits for."""
        return self.node in self.state.ready or self.node not in self.servers

    def pending_work(self) -> PendingWork | None:
        return node_work(self)

    def on_action(self, action: Action) -> None:
        if self.threads.alive("switchover"):
            self.finish_action(action, "another switchover is in progress")
        else:
            self.threads.start("switchover", self._switch_over(action))

    def _switch_over(self, action: Action) -> Thread[None]:
        """Set the target primary, and finish the action once the operator has a primary again.

        Without a named node, the choice is that of a rolling update (updatePrimaryPod).
        """
        to = action.to
        if to < 0:
            standbys = {}
            for node in self.servers:
                status = yield from self.caller.inspect(node, STATUS_TIMEOUT_US)
                if status and status.is_running and not status.is_primary:
                    standbys[node] = status
            if not standbys or not standbys[to := most_advanced(standbys)].has_receiver:
                self.finish_action(action, "the most advanced standby is not streaming")
                return
        response = yield from self.caller.call("switchover", to)
        why = response.refusal if response else "the API server is unreachable"
        while not why and self.state.current != to == self.state.target:
            yield Wait(CHANGED)
        if not why and self.state.current != to:
            why = "the operator has chosen another primary"
        self.finish_action(action, why)

    # ---- clients ---------------------------------------------------------------------------------
    def on_request(self, request: Request) -> None:
        reads = request.f == "read" and self.settings.standby_reads
        if reads and self.server.state == STANDBY:
            self.reply(request.id, "ok", self.peek(request.key))
        else:
            self.driver.ask(request)

    def on_call(self, client: int, request: Request) -> None:
        server = self.server
        is_routed = self.state.endpoint == self.node or not server.is_primary
        if client in server.clients or (is_routed and self.accepts_clients()):
            # The Service would not have led a client that needs the primary to a standby.
            if server.is_primary or (request.f == "read" and request.level != READ_WRITE):
                server.clients.add(client)
            server.call(request)
        else:
            self.reply(request.id, "fail", None, REFUSED)

    def on_hang_up(self, client: int) -> None:
        self.server.clients.discard(client)

    def _on_fetch(self, src: int, message: Fetch) -> None:
        if self.manager.is_terminating:
            self.send_named(src, backup_connection_name(src), Part(primary=False))
        else:
            self.backup.on_fetch(src, message)

    def has_sessions(self) -> bool:
        """Return whether a client's connection is open, as far as the server can tell."""
        server = self.server
        is_local = bool(self.driver.open.get(self.node))
        is_pooled = any(node != self.node or is_local for node, _ in server.pooled)
        return bool(server.state) and (is_pooled or bool(server.clients))

    # ---- events ----------------------------------------------------------------------------------
    def on_message(self, src: int, message: Any) -> None:
        self.handlers[type(message)](src, message)
        if self.server.process:
            self.server.look_whether_stopped()

    def on_timer(self, name: Any) -> None:
        super().on_timer(name)
        self.server.look_whether_stopped()

    def _on_state(self, src: int, state: ClusterState) -> None:
        if state.version > self.state.version:
            self.state = state
            self.threads.tell(CHANGED)

    def _on_api_request(self, src: int, request: ApiRequest) -> None:
        if self.plane:
            self.plane.on_request(src, request)

    def _on_api_response(self, src: int, response: ApiResponse) -> None:
        self._on_state(src, response.state)
        self.caller.on_response(src, response)

    def _on_inspect(self, src: int, message: Inspect) -> None:
        server, log = self.server, self.server.log
        wal = None
        if message.with_wal and server.is_primary and self.accepts_clients():
            wal = log.timeline, log.forks, tuple(log.entries[: server.flushed])
        # The status comes from a new SQL connection, which a smart shutdown refuses.
        facts = self.accepts_clients(), server.state not in ("", STANDBY), server.flushed
        status = InstanceStatus(
            message.id, *facts, server.replay.applied, server.receiver.state != IDLE, wal
        )
        self.send_named(src, status_connection_name(src), status)

    def on_connected(self, peer: int, name: str = "") -> None:
        self.server.connected(name)

    def on_disconnected(self, peer: int, name: str = "") -> None:
        self.driver.on_disconnected(peer, name)
        self.server.pooled.pop((peer, name), None)
        self.caller.lost(peer, name)
        if name == CONTAINER and self.plane:
            self.plane.on_container_exit(peer)
        elif name == self.backup.name:
            self.backup.lost(peer)
        else:
            self.server.lost(peer, name)
        self.server.look_whether_stopped()
