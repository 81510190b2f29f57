"""The operator, or failover tool, that promotes a replica when the source is unreachable.

The operator works on `failover_tool_node` and checks all servers once a second. If the source has
not responded for `promote_after` and at least half of the servers respond, the operator promotes
the responding replica that has received the most transactions. Every other replica is pointed at
the new source as soon as the operator reaches it. By default, nothing fences the old source. With
`errant_transactions = "discard"`, the old source also becomes a replica once the operator reaches
it.

With `failover_asks_replicas`, the operator also follows two rules of Orchestrator. It promotes nobody
while a responding replica is connected to the source (UnreachableMaster in analysis_dao.go), and a
replica notices a silent source only after `replica_net_timeout`. Orchestrator shortens that wait only
for replicas that lag. Without a heartbeat table (ReplicationLagQuery), their lag is
Seconds_Behind_Master, which stays 0 when the source falls silent (instance_dao.go).
After its own restart, Orchestrator recovers nothing for three polls (ContinuousDiscovery in
orchestrator.go). `promote_after` stands for two polls, so that wait is half as long again.

The same operator carries out switchovers (source_switchover.py), even without `promote_after`.

The steps follow manual 19.4.8. The operator's period and quorum were chosen for capray.
"""

from typing import Any

from capray.policies.mysql.messages import GtidSet, Handover, HandoverEnded, Poll, Status
from capray.policies.mysql.settings import MySqlSettings
from capray.policies.mysql.source_switchover import BUSY, NOT_SOURCE, SWITCHOVER, SourceSwitchover
from capray.replica import LONG_AGO_US, Replica

OPERATOR = "operator"  # the name of the operator's connections, and its kind of journal record
POLL_US = 1_000_000


class Operator:
    """The failover logic, which is active only on the failover tool's node."""

    def __init__(self, owner: Replica, settings: MySqlSettings) -> None:
        self.owner, self.promote_after_us = owner, settings.promote_after_us
        self.node = settings.operator_node(owner.nodes)
        self.settings = settings
        self.choice = Poll(0, 0)
        self.responses: dict[int, GtidSet] = {}  # the responses to the latest check
        self.silent_us = 0  # how long the source has not responded
        self.statuses: dict[int, Status] = {}  # the latest response of each server
        self.restarted_at = LONG_AGO_US
        # The first switchover also starts the checks.
        self.is_polling = bool(self.promote_after_us)
        self.switchover: SourceSwitchover | None = None

    def recover(self, journal: list[Any]) -> None:
        """Remember the latest promotion after a restart, and give up an unfinished switchover."""
        self.restarted_at = self.owner.elapsed
        for kind, body in journal:
            if kind == OPERATOR:
                epoch, source = body
                self.choice, self.is_polling = Poll(epoch, source, False, self.owner.elapsed), True

    def start(self) -> None:
        """Begin the periodic checks if they are needed and this node runs the failover tool."""
        if self.is_polling and self.owner.node == self.node:
            self.owner.later(self.owner.stream.below(POLL_US), self._poll)

    def on_status(self, src: int, status: Status) -> None:
        """Record a server's response to the latest check."""
        self.responses[src] = status.executed
        self.statuses[src] = status
        if self.switchover is not None and status.since == self.choice.since:
            self.switchover.on_status(src, status)

    def on_handover(self, src: int, request: Handover) -> None:
        """Begin a switchover for the source `src`, or refuse."""
        if self.switchover is not None or src != self.choice.source:
            why = NOT_SOURCE if self.switchover is None else BUSY
            self.owner.send_named(src, SWITCHOVER, HandoverEnded(request.number, why))
            return
        self.switchover = SourceSwitchover(self, request)
        self.order(self.choice.epoch, src)
        if not self.is_polling:
            self.is_polling = True
            self.owner.later(POLL_US, self._judge)

    def order(self, epoch: int, source: int, is_frozen: bool = False) -> None:
        """Record a step of a switchover, and announce the step once the record is on disk.

        Any earlier announcement could be lost in a host crash, and its epoch would be used twice.
        """
        self.owner.persist((OPERATOR, (epoch, source)))
        self.owner.when_synced(self._announce, epoch, source, is_frozen)

    def _announce(self, epoch: int, source: int, is_frozen: bool) -> None:
        if epoch >= self.choice.epoch:
            since = max(self.owner.elapsed, self.choice.since + 1)
            self.choice, self.silent_us = Poll(epoch, source, is_frozen, since), 0
            for node in range(self.owner.nodes):
                self.check(node)

    def check(self, node: int) -> None:
        """Send the current choice to one server, which responds with its status."""
        self.owner.send_named(node, OPERATOR, self.choice)

    def _poll(self) -> None:
        owner, responses, self.responses = self.owner, self.responses, {}
        for node in range(owner.nodes):
            if node != owner.node and node not in responses:
                owner.close_named(node, OPERATOR)  # a new connection avoids TCP's back-off
            self.check(node)
        owner.later(POLL_US, self._judge)

    def _judge(self) -> None:
        responses = self.responses
        self.silent_us = 0 if self.choice.source in responses else self.silent_us + POLL_US
        is_due = 0 < self.promote_after_us <= self.silent_us and self.switchover is None
        if is_due and self.settings.failover_asks_replicas:
            has_started = self.owner.elapsed - self.restarted_at >= 3 * self.promote_after_us // 2
            is_due = has_started and not any(self.statuses[node].is_streaming for node in responses)
        if is_due and 2 * len(responses) >= self.owner.nodes:
            order = self.settings.promotion_order(self.owner.nodes)
            candidates = [node for node in order if node in responses]
            best = max(candidates, key=lambda node: max(responses[node].items(), default=()))
            self.choice, self.silent_us = Poll(self.choice.epoch + 1, best), 0
            self.owner.persist((OPERATOR, (self.choice.epoch, best)))
        self._poll()
