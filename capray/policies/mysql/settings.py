"""The settings of the `mysql` policy, with the names and defaults of MySQL 8.4's variables."""

from collections.abc import Iterator
from typing import Annotated, Any, ClassVar, Literal

from msgspec import Meta

from capray.errors import Check, describe_failed_checks
from capray.policies.common.client_hosts import check_client_hosts, list_one_host_in_each_zone
from capray.policies.common.transactions.session_timeouts import (
    KEEPALIVE_COUNT,
    KEEPALIVE_IDLE_US,
    KEEPALIVE_INTERVAL_US,
    TcpTimeouts,
)
from capray.policies.common.transactions.settings import Seconds, SessionSettings, Time
from capray.replica.sites import last_node_outside

Pause = Annotated[int, Meta(ge=0)]  # microseconds
Count = Annotated[int, Meta(ge=1)]
MOST_MEMBERS = 9  # manual 20.3.2


class MySqlSettings(SessionSettings, frozen=True, kw_only=True):
    """Settings of the MySQL servers, of their operator, and of the clients on their nodes.

    replication: How the servers replicate. With `none`, only node 0 runs a server. With `async` and
        `semisync`, node 0 is the source and the other nodes are replicas. With `group`, all nodes
        run single-primary Group Replication. The default, `async`, is MySQL's (manual 19).
    transaction_isolation: The isolation level of clients that set no level of their own. The
        default is REPEATABLE-READ (manual 17.7.2.1).
    innodb_lock_wait_timeout: How long a statement waits for a row lock before it fails with error
        1205. The default is 50 s (manual 17.14).
    innodb_rollback_on_timeout: Whether error 1205 rolls back the whole transaction. The default is
        false, which undoes only the statement (manual 17.14).
    innodb_deadlock_detect: Whether a deadlock is detected at once. Otherwise, it lasts until a lock
        wait times out. The default is true (manual 17.14).
    wait_timeout: How long a session with an open transaction may be idle before the server closes
        the session and rolls back the transaction. The default is 8 h (manual 7.1.8).
    tcp_keepalive_time: How long a client connection is idle before the server's kernel sends a
        keepalive probe. This is a sysctl of Linux, whose default is 2 h.
    tcp_keepalive_intvl: The time between keepalive probes. The default is Linux's, 75 s.
    tcp_keepalive_probes: The number of unanswered keepalive probes that end a session. The default
        is Linux's, 9.
    max_connections: The number of connections from which the server rejects requests with error
        1040. A waiting write keeps its connection after its client has given up. The default is 151
        (manual 7.1.8).
    sync_binlog: The number of commit groups after which the binary log is synced, or 0 for never.
        With any other value than 1, a host crash can lose the latest commits. The default is 1
        (sys_vars.cc).
    innodb_flush_log_at_trx_commit: When InnoDB's redo log is synced. With 1, each commit syncs the
        log. With 2, each commit writes the log, which is synced once a second, so a host crash
        loses up to 1 s of commits. With 0, the log is also written only once a second, so a process
        crash loses these commits too. The default is 1 (manual 17.14).
    rpl_semi_sync_source_timeout: How long a commit waits for replicas before the source falls back
        to asynchronous replication. The default is 10 s (manual 19.1.6.2).
    rpl_semi_sync_source_wait_for_replica_count: The number of replicas that must have received a
        commit. The default is 1 (manual 19.1.6.2).
    rpl_semi_sync_source_wait_point: Whether a commit waits for replicas before it becomes visible
        (AFTER_SYNC) or afterwards (AFTER_COMMIT). The default is AFTER_SYNC (manual 19.1.6.2).
    replica_net_timeout: How long a replica waits for data from its source, and for a new connection
        to open. The default is 60 s (manual 19.1.6.3).
    source_connect_retry: The pause between a replica's connection attempts. This is an option of
        CHANGE REPLICATION SOURCE TO, whose default is 60 s (manual 15.4.2.2).
    source_retry_count: The number of failed connection attempts after which a replica stops, or 0
        for no limit. The default is 10 (manual 15.4.2.2).
    promote_after: How long the source is unreachable before an operator promotes the most advanced
        replica. The default is 0, which means never, because MySQL has no such failover itself.
    failover_tool_node: The node on which the operator or failover tool runs. It promotes a replica
        only if it reaches at least half of the servers but not the source. The value -1 selects the
        last node. The default, chosen for capray, is the last node outside the first source's zone.
    failover_asks_replicas: Whether the failover tool promotes a replica only if no reachable replica
        is still connected to the source, as Orchestrator does (analysis_dao.go). The default, false,
        was chosen for capray.
    errant_transactions: What the operator does with transactions that the promoted replica lacks.
        With `keep`, the old source stays writable and replicas keep such transactions. With
        `discard`, these servers are rebuilt from the new source as soon as they are reachable. The
        default, `keep`, was chosen for capray because MySQL does nothing by itself.
    group_replication_consistency: What a transaction waits for. With BEFORE, a read waits for all
        earlier writes. With AFTER, a write waits for all members. The default is
        BEFORE_ON_PRIMARY_FAILOVER, with which only a new primary waits for its backlog (manual
        20.5.3.2).
    group_replication_member_expel_timeout: How long a member is suspected before it can be
        expelled. Suspicions are examined only every 15 s. The default is 5 s (manual 20.7.7.1).
    group_replication_unreachable_majority_timeout: How long a member that cannot reach a majority
        stays in the group. The default is 0, which means no limit (manual 20.7.7.2).
    group_replication_autorejoin_tries: The number of attempts to rejoin the group, which are five
        minutes apart. The default is 3 (manual 20.7.7.3).
    group_replication_exit_state_action: What a member does when it has no attempt to rejoin left.
        It serves stale reads (READ_ONLY), rejects all clients (OFFLINE_MODE) or shuts down
        (ABORT_SERVER). The default is OFFLINE_MODE (manual 20.7.7.4).
    group_replication_paxos_single_leader: Whether only the primary proposes messages, so that an
        unreachable secondary does not slow down commits. The default is false (manual 20.7.3).
    routing: Where the client on each node sends its requests. With `primary`, it looks for a
        writable server. With `local-reads`, it does so only for writes. With `local`, it uses only
        the server on its own node. The default, `primary`, was chosen for capray.
    client_hosts: The nodes among which the client on each node looks for a writable server, such
        as one node in each zone. If several replicas are the most advanced, the operator promotes
        a listed one. The value `none` lists all servers, and is the default, chosen for capray. With
        zones and a source that has replicas, the default is the first node of each zone.
    client_discovery: Whether the client on each node also tries the source that its own node's
        server knows, as if a service registry announced each promotion. Otherwise, the client never
        finds a source that it does not list. The default, chosen for capray, is true in zones of
        several nodes, unless the scenario lists nodes in `client_hosts`.
    client_timeout: How long the client on a node waits for a connection or a response before it
        closes the connection. The default, 1 s, was chosen for capray.
    """

    replication: Literal["none", "async", "semisync", "group"] = "async"
    transaction_isolation: Literal[
        "READ-UNCOMMITTED", "READ-COMMITTED", "REPEATABLE-READ", "SERIALIZABLE"
    ] = "REPEATABLE-READ"
    innodb_lock_wait_timeout_us: Seconds = 50_000_000
    innodb_rollback_on_timeout: bool = False
    innodb_deadlock_detect: bool = True
    wait_timeout_us: Seconds = 28_800_000_000
    tcp_keepalive_time_us: Seconds = KEEPALIVE_IDLE_US
    tcp_keepalive_intvl_us: Seconds = KEEPALIVE_INTERVAL_US
    tcp_keepalive_probes: Count = KEEPALIVE_COUNT
    max_connections: Count = 151
    sync_binlog: Annotated[int, Meta(ge=0)] = 1
    innodb_flush_log_at_trx_commit: Annotated[int, Meta(ge=0, le=2)] = 1
    rpl_semi_sync_source_timeout_us: Pause = 10_000_000
    rpl_semi_sync_source_wait_for_replica_count: Count = 1
    rpl_semi_sync_source_wait_point: Literal["AFTER_SYNC", "AFTER_COMMIT"] = "AFTER_SYNC"
    replica_net_timeout_us: Seconds = 60_000_000
    source_connect_retry_us: Seconds = 60_000_000
    source_retry_count: Annotated[int, Meta(ge=0)] = 10
    promote_after_us: Pause = 0
    failover_tool_node: int = -1
    failover_asks_replicas: bool = False
    errant_transactions: Literal["keep", "discard"] = "keep"
    group_replication_consistency: Literal[
        "EVENTUAL", "BEFORE_ON_PRIMARY_FAILOVER", "BEFORE", "AFTER", "BEFORE_AND_AFTER"
    ] = "BEFORE_ON_PRIMARY_FAILOVER"
    group_replication_member_expel_timeout_us: Pause = 5_000_000
    group_replication_unreachable_majority_timeout_us: Pause = 0
    group_replication_autorejoin_tries: Annotated[int, Meta(ge=0, le=2016)] = 3
    group_replication_exit_state_action: Literal["OFFLINE_MODE", "READ_ONLY", "ABORT_SERVER"] = (
        "OFFLINE_MODE"
    )
    group_replication_paxos_single_leader: bool = False
    routing: Literal["primary", "local-reads", "local"] = "primary"
    client_timeout_us: Time = 1_000_000
    client_hosts: tuple[int, ...] = ()
    client_discovery: bool = False

    usual: ClassVar = {
        "promote_after replication": ("15s async", "15s semisync", "0s group"),
        "rpl_semi_sync_source_timeout rpl_semi_sync_source_wait_point": (
            "10s AFTER_SYNC",
            "1h AFTER_SYNC",
        ),
        "group_replication_member_expel_timeout group_replication_consistency": (
            "5s BEFORE_ON_PRIMARY_FAILOVER",
            "0s BEFORE_ON_PRIMARY_FAILOVER",
            "0s BEFORE",
        ),
    }
    former_defaults: ClassVar = {
        1: {"failover_tool_node": -1, "client_hosts": ()},
        2: {"client_discovery": False},
    }

    def defaults_in_zones(self, zones: tuple[int, ...]) -> dict[str, Any]:
        """Keep the failover tool out of the source's zone, and list one host in each zone.

        A group may elect any member, so its clients list them all.
        """
        if self.replication not in ("async", "semisync"):
            return {}
        return {
            "failover_tool_node": last_node_outside(zones[0], zones),
            **list_one_host_in_each_zone(self.client_hosts, zones),
        }

    @property
    def syncs_each_commit(self) -> bool:
        """Whether a commit is on the server's disk when the server acknowledges it."""
        return self.sync_binlog == self.innodb_flush_log_at_trx_commit == 1

    @property
    def default_isolation(self) -> str:
        return self.transaction_isolation.lower()

    @property
    def idle_limit_us(self) -> int:
        return self.wait_timeout_us

    @property
    def patience(self) -> TcpTimeouts:
        return TcpTimeouts(
            self.tcp_keepalive_time_us, self.tcp_keepalive_intvl_us, self.tcp_keepalive_probes, 0
        )

    def operator_node(self, nodes: int) -> int:
        """Return the node that runs the failover tool."""
        return nodes - 1 if self.failover_tool_node < 0 else self.failover_tool_node

    def promotion_order(self, nodes: int) -> list[int]:
        """Return the nodes in the order in which the operator prefers equally advanced replicas."""
        listed = () if self.routing == "local" else self.client_hosts
        return sorted(range(nodes), key=lambda node: node not in listed)

    def guaranteed_isolation(self, level: str) -> str:
        """Return read committed for REPEATABLE READ, because InnoDB allows lost updates there."""
        return "read-committed" if level == "repeatable-read" else level

    def problems(self, nodes: int) -> list[str]:
        return describe_failed_checks(self._checks(nodes), "setting ")

    def _checks(self, nodes: int) -> Iterator[Check]:
        mode, count = self.replication, self.rpl_semi_sync_source_wait_for_replica_count
        accepts = f"none, async or semisync, because a group has at most {MOST_MEMBERS} members"
        yield "replication", mode, mode != "group" or nodes <= MOST_MEMBERS, accepts
        most = max(1, nodes - 1)
        accepts = f"a number of replicas from 1 to {most}"
        yield "rpl_semi_sync_source_wait_for_replica_count", count, count <= most, accepts
        tool = self.failover_tool_node
        accepts = f"a node from 0 to {nodes - 1}, or -1 for the last one"
        yield "failover_tool_node", tool, -1 <= tool < nodes, accepts
        fits = mode != "none" or self.routing == "primary"
        yield "routing", self.routing, fits, "primary, because only node 0 runs a server"
        yield check_client_hosts(self.client_hosts, range(1 if mode == "none" else nodes))
