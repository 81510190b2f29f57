"""A node's report of how far it has recovered, from which the network decides when a trial ends.

The report travels like a role announcement, so it is the same on every engine. Building it changes
nothing in the node. `net/settling.py` reads the reports.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from capray.record.operation_kinds import READS
from capray.record.record import Operation
from capray.replica import SECOND, PendingWork
from capray.simulation.replica_agreement import KeyState, summarize_versions

if TYPE_CHECKING:
    from capray.simulation.nodes.node import Node

RECENT_US = 5 * SECOND  # A request that failed this recently shows that an outage may continue.
# Every replica must have stored something since a write that is about this old. The delay is long,
# so that ordinary replication lag does not look like a replica that has stopped.
REPLICATION_US = 15 * SECOND
WRITES = ("write", "append", "write-for")
CONDITIONAL_WRITES = ("cas", "increment", "txn")  # These can fail in a healthy cluster.


class NodeStatus(msgspec.Struct, kw_only=True):
    """The state that a server or remote client reports, to decide whether a trial can end.

    Attributes:
        is_running: Whether the process is up and not paused.
        exit_reason: Why the process has exited by itself, or None if it has not.
        is_stopping: Whether a clean shutdown is under way.
        is_starting: Whether the process has yet to catch up after a clean stop.
        actions: The fault's index and the name of each operator's action that is under way.
        changes: For the fault of each membership change that the node has decided, whether it was
            accepted.
        work: What the policy reports as pending.
        can_write: Whether the client's writes succeed, or None if there is no evidence.
        can_read: The same for the reads of a remote client. A node's own client reports None.
        acknowledged: The key and the start of a write that every replica should have by now.
        stored_at: When the replica last stored a write, or -1 if it has reported none.
        has_succeeded: Whether any request of the client has succeeded.
        began_before_faults: Whether the client sent a request before the first fault.
        keys: What the replica holds, if the trial waits for replicas without a leader to agree.
    """

    is_running: bool
    exit_reason: str | None
    is_stopping: bool
    is_starting: bool
    actions: list[tuple[int, str]]
    changes: dict[int, bool]
    work: PendingWork | None
    can_write: bool | None
    can_read: bool | None = None
    acknowledged: tuple[str, int] | None
    stored_at: int
    has_succeeded: bool = False
    began_before_faults: bool = False
    keys: dict[str, KeyState] = {}


def encode_status(node: Node, now: int, first_fault_at: int, calm_since: int) -> str:
    """Return a node's `NodeStatus` as JSON, for the check whether the cluster has recovered.

    `calm_since` is the last time at which a fault began or ended.
    """
    is_running = node.up and not node.paused
    node.replica.now = node.clock(now)
    history = node.client.history
    exit_reason = _exit_reason(node)
    can_write = can_read = None
    if node.scenario.rates[node.id]:
        writes = [op for op in history if op.f in WRITES or op.f in CONDITIONAL_WRITES]
        can_write = _is_served(writes, now, first_fault_at, calm_since)
        if node.id >= node.scenario.nodes:
            reads = [op for op in history if op.f in READS]
            can_read = _is_served(reads, now, first_fault_at, calm_since)
    scenario = node.scenario
    waits_for_agreement = scenario.runs_until_settled and not scenario.policy_class.has_leader
    status = NodeStatus(
        is_running=is_running,
        exit_reason=exit_reason,
        is_stopping=is_running and bool(node.stopping),
        is_starting=is_running and bool(node.starting),
        actions=[(action.fault, action.what) for action in node.open_actions],
        changes={it.fault: it.what == "taken" for it in node.members if it.fault >= 0},
        work=node.replica.pending_work() if is_running or exit_reason is not None else None,
        can_write=can_write,
        can_read=can_read,
        acknowledged=_first_write_between(
            history, max(calm_since, now - REPLICATION_US), now - RECENT_US
        ),
        stored_at=node.versions[-1].at if node.versions else -1,
        has_succeeded=any(op.type == "ok" for op in history),
        began_before_faults=any(op.invoke < first_fault_at for op in history),
        keys=summarize_versions(node.versions, node.restarted_at) if waits_for_agreement else {},
    )
    return msgspec.json.encode(status).decode()


def _exit_reason(node: Node) -> str | None:
    if node.up or node.crashed_by_fault or node.stopping or node.is_non_member:
        return None
    return next((it.why for it in reversed(node.members) if it.what == "exits"), "")


def _is_served(
    requests: list[Operation], now: int, first_fault_at: int, calm_since: int
) -> bool | None:
    """Return whether a client's reads, or its writes, succeed as they did before the first fault.

    The result is None if none of the `requests` was sent since `calm_since`, because an earlier
    request shows nothing about the recovery.
    """
    if not any(op.invoke >= calm_since for op in requests):
        return None
    requests = sorted(requests, key=lambda op: op.invoke)
    healthy = [op.type == "ok" for op in requests if (op.deadline or 0) < first_fault_at]
    if healthy and not any(op.type == "ok" for op in requests):
        return None  # These settings never let such a request succeed, whatever the faults did.
    since = max(calm_since, now - RECENT_US)
    recent = [op for op in requests if op.invoke >= since] or requests[-1:]
    fails_without_faults = True in healthy and False in healthy[healthy.index(True) :]
    if fails_without_faults or any(op.f in CONDITIONAL_WRITES for op in recent):
        return any(op.type == "ok" for op in recent)
    # Keys can have different leaders or replicas, so one key's success says nothing about another.
    last_outcomes = {op.key: op.type for op in recent}
    return all(outcome == "ok" for outcome in last_outcomes.values())


def _first_write_between(history: list[Operation], start: int, end: int) -> tuple[str, int] | None:
    for op in history:
        if start <= op.invoke <= end and op.type == "ok" and op.f in WRITES and op.key is not None:
            return op.key, op.invoke
    return None
