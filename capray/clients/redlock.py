"""Redlock: "Distributed Locks with Redis" (Redis documentation), "The Redlock algorithm", steps 1
to 5.

Decides: whether a lock is got: by a majority of the servers, before its time is up.
May not know: which servers live. All are asked at once. Where too few say yes, what was taken is
given back, and asked for again after a random pause. What is no lock goes to the first server.
"""

from __future__ import annotations

from functools import partial
from typing import Any

from capray.clients.base import FIRST_PAUSE_US
from capray.clients.messages import Answer
from capray.clients.renewed_locks import RenewedLocks
from capray.policies.common.expiring_keys import HELD
from capray.replica import majority
from capray.replica.messages import Request

PATIENCE_US = 50_000  # for a server that is silent: "in the ~ 5-50 milliseconds range"


class Redlock(RenewedLocks):
    """A lock is whose a majority says."""

    name = "redlock"
    claims = "a lock is whose a majority of independent servers says (Redlock)"

    def __init__(self, *given: Any) -> None:
        super().__init__(*given)
        self.votes: dict[int, list[bool]] = {}  # by request: what the servers have said this time

    def place(self, request: Request) -> None:
        """Ask all servers for a lock."""
        if request.f not in ("acquire", "release"):
            self.call(self.servers[0], request)
            return
        self.waiting[request.id] = request
        self.asked[request.id] = self.servers[0]
        votes = self.votes[request.id] = []
        for server in self.servers:
            vote = partial(self._vote, request.id, votes)
            self.ask(server, request.f, vote, request.value, request.key)
        self.later(PATIENCE_US, self._count, request.id)

    def _vote(self, number: int, votes: list[bool], outcome: str, *_: Any) -> None:
        """A server has answered, or its connection broke."""
        votes.append(outcome == "ok")
        if len(votes) == len(self.servers) and self.votes.get(number) is votes:
            self.never(self._count, number)
            self._count(number)

    def _count(self, number: int) -> None:
        """All have answered, or had their time."""
        won = sum(self.votes.pop(number, ())) >= majority(len(self.servers))
        request = self.waiting.get(number)
        if request is None:
            return
        if request.f == "acquire" and not won and number not in self.then:
            for server in self.servers:  # give back what was taken
                self.ask(server, "release", _nothing, self.node, request.key)
        said = Answer(number, "ok" if won else "fail", None, None if won else HELD)
        self.on_answer(self.servers[0], request, said)

    def ask_again(self, request: Request) -> None:
        """After a random pause, so that those who want the same lock do not meet again."""
        pause = self.stream.below(2 * self.settings.retry_us) + 1
        self.later(pause, self._try_again, request.id)

    def on_lost(self, server: int, requests: list[Request]) -> None:
        """A lost server has no vote; requests that are no locks go on waiting."""
        super().on_lost(server, [request for request in requests if request.id < 0])
        self.dial_again(server, 1, FIRST_PAUSE_US)


def _nothing(*_: Any) -> None:
    """Ignore an answer."""
