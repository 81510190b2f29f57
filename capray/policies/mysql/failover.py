"""The operator, or failover tool, that promotes a replica when the source is unreachable.

The operator works on the last node and checks all servers once a second. If the source has not
responded for `promote_after` and at least half of the servers respond, the operator promotes the
responding replica that has received the most transactions. Every other replica is pointed at the
new source as soon as the operator reaches it. By default, nothing fences the old source. With
`errant_transactions = "discard"`, the old source also becomes a replica once the operator reaches
it.

The steps follow manual 19.4.8. The operator's place, period and quorum were chosen for capray.
"""

from __future__ import annotations

from typing import Any

from capray.policies.mysql.messages import GtidSet, Poll, Status
from capray.policies.mysql.settings import MySqlSettings
from capray.replica import Replica

OPERATOR = "operator"  # the name of the operator's connections, and its kind of journal record
POLL_US = 1_000_000


class Operator:
    """The failover logic, which is active only on the last node."""

    def __init__(self, owner: Replica, settings: MySqlSettings) -> None:
        self.owner, self.promote_after_us = owner, settings.promote_after_us
        self.choice = Poll(0, 0)
        self.responses: dict[int, GtidSet] = {}  # the responses to the latest check
        self.silent_us = 0  # how long the source has not responded

    def recover(self, journal: list[Any]) -> None:
        """Remember the latest promotion after a restart."""
        for kind, body in journal:
            if kind == OPERATOR:
                self.choice = Poll(*body)

    def start(self) -> None:
        """Begin the periodic checks if failover is enabled and this is the last node."""
        if self.promote_after_us and self.owner.node == self.owner.nodes - 1:
            self.owner.later(self.owner.stream.below(POLL_US), self._poll)

    def on_status(self, src: int, status: Status) -> None:
        """Record a server's response to the latest check."""
        self.responses[src] = status.executed

    def _poll(self) -> None:
        owner, responses, self.responses = self.owner, self.responses, {}
        for node in range(owner.nodes):
            if node != owner.node and node not in responses:
                owner.close_named(node, OPERATOR)  # a new connection avoids TCP's back-off
            owner.send_named(node, OPERATOR, self.choice)
        owner.later(POLL_US, self._judge)

    def _judge(self) -> None:
        responses = self.responses
        self.silent_us = 0 if self.choice.source in responses else self.silent_us + POLL_US
        if self.silent_us >= self.promote_after_us and 2 * len(responses) >= self.owner.nodes:
            best = max(sorted(responses), key=lambda node: max(responses[node].items(), default=()))
            self.choice, self.silent_us = Poll(self.choice.epoch + 1, best), 0
            self.owner.persist((OPERATOR, (self.choice.epoch, best)))
        self._poll()
