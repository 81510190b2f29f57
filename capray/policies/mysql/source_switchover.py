"""A failover tool's planned switchover from a source to one of its replicas.

MySQL has no such command for a source, so the operator of failover.py takes these steps:

1. It checks that the source responds and that the candidate is replicating. Unless a candidate is
   named, it takes the most advanced replica.
2. It makes the source read-only, and waits for the commits that have begun.
3. It waits until the candidate has all of the source's transactions.
4. It promotes the candidate, and makes all other servers its replicas, including the old source.

The steps and the limit of 20 s follow orchestrator (GracefulMasterTakeover and its setting
ReasonableMaintenanceReplicationLagSeconds). When the limit is reached, capray's operator makes the
source writable again.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

from capray.policies.mysql.messages import Handover, HandoverEnded, Status
from capray.replica import Action, Replica

if TYPE_CHECKING:
    from capray.policies.mysql.failover import Operator
    from capray.policies.mysql.settings import MySqlSettings

SWITCHOVER = "switchover"  # the name of the connection on which a switchover is requested
TIMEOUT_US = 20_000_000
# These three times were chosen for capray.
CHECK_US = 1_000_000  # how long step 1 waits for a server
RECHECK_US = 10_000  # the pause between the checks of the later steps
REQUEST_TIMEOUT_US = 25_000_000  # how long the requester waits for the operator
CHECKING, CATCHING_UP, PROMOTING = range(3)
NOT_SOURCE = "this server is not the source"
BUSY = "another switchover is running"
NO_OPERATOR = "the failover tool on the last node did not respond"
TOO_SLOW = f"the new source was not ready within {TIMEOUT_US // 1_000_000} s"


def describe_silent_tool(settings: MySqlSettings) -> str:
    """Return the reason for a switchover that failed because the failover tool did not respond."""
    node = settings.failover_tool_node
    return NO_OPERATOR if node < 0 else f"the failover tool on node {node} did not respond"


def choose_candidate(progress: Mapping[int, int], source: int, to: int) -> tuple[int, str]:
    """Return the replica to promote, or -1 and the reason for refusing.

    `progress` has the number of transactions of each replica that is replicating.
    """
    if to == source:
        return -1, f"node {to} is already the source"
    if to >= 0:
        return (to, "") if to in progress else (-1, f"node {to} is not replicating")
    if not progress:
        return -1, "no replica is replicating"
    return max(sorted(progress), key=progress.__getitem__), ""


class SourceSwitchover:
    """One switchover that the operator is carrying out."""

    def __init__(self, operator: Operator, request: Handover) -> None:
        self.operator, self.owner, self.request = operator, operator.owner, request
        self.epoch, self.source = operator.choice.epoch, operator.choice.source
        self.step, self.candidate = CHECKING, -1
        self.began_at = self.owner.elapsed  # The current step ignores responses to earlier orders.
        self.statuses: dict[int, Status] = {}
        self.owner.later(CHECK_US, self._choose)

    def on_status(self, src: int, status: Status) -> None:
        """Take the next step if this response allows it, and otherwise check again soon."""
        choice = self.operator.choice
        if status.since < self.began_at or choice.is_frozen != (self.step == CATCHING_UP):
            return
        self.statuses[src] = status
        if self.step == CHECKING:
            if len(self.statuses) == self.owner.nodes:
                self._choose()
        elif self.step == CATCHING_UP and self._has_caught_up():
            self._begin(PROMOTING)
            self.operator.order(self.epoch + 1, self.candidate)
        elif self.step == PROMOTING and src == self.candidate and status.is_writable:
            self._end("")
        elif src in (self.source, self.candidate):
            self.owner.later(RECHECK_US, self.operator.check, src)

    def _begin(self, step: int) -> None:
        self.step, self.statuses, self.began_at = step, {}, self.owner.elapsed

    def _choose(self) -> None:
        self.owner.cancel_later(self._choose)
        progress = {
            node: sum(status.executed.values())
            for node, status in self.statuses.items()
            if status.is_streaming and node != self.source
        }
        self.candidate, refusal = choose_candidate(progress, self.source, self.request.to)
        if refusal or self.source not in self.statuses:
            self._end(refusal or "the source did not respond")
            return
        self._begin(CATCHING_UP)
        self.operator.order(self.epoch, self.source, is_frozen=True)
        self.owner.later(TIMEOUT_US, self._give_up)

    def _has_caught_up(self) -> bool:
        old, new = self.statuses.get(self.source), self.statuses.get(self.candidate)
        if old is None or new is None or old.is_writable or not (old.is_idle and new.is_idle):
            return False
        return all(number <= new.executed.get(epoch, 0) for epoch, number in old.executed.items())

    def _give_up(self) -> None:
        """Fail the switchover. A promotion stands, because the candidate may have received it."""
        if self.step == CATCHING_UP:
            self.operator.order(self.epoch, self.source)
        self._end(TOO_SLOW)

    def _end(self, why: str) -> None:
        self.owner.cancel_later(self._give_up)
        self.operator.switchover = None
        self.owner.send_named(self.source, SWITCHOVER, HandoverEnded(self.request.number, why))


class SwitchoverRequests:
    """The switchovers that one node has asked the operator for."""

    def __init__(self, owner: Replica) -> None:
        self.owner = owner
        self.operator_node: int = owner.settings.operator_node(owner.nodes)
        self.no_response = describe_silent_tool(owner.settings)
        self.pending: dict[int, Action] = {}  # by the number of the fault

    def ask(self, action: Action) -> None:
        """Send the request, and finish `action` when the operator responds or fails to."""
        self.pending[action.fault] = action
        self.owner.send_named(self.operator_node, SWITCHOVER, Handover(action.fault, action.to))
        self.owner.later(REQUEST_TIMEOUT_US, self._finish, action.fault, self.no_response)

    def on_ended(self, src: int, response: HandoverEnded) -> None:
        """Finish an action with the operator's response."""
        self._finish(response.number, response.why)

    def on_disconnected(self, peer: int) -> None:
        """Fail the pending actions if the operator's process is gone."""
        for number in list(self.pending) if peer == self.operator_node else ():
            self._finish(number, self.no_response)

    def _finish(self, number: int, why: str) -> None:
        if number in self.pending:
            self.owner.finish_action(self.pending.pop(number), why)
