"""This library models the Redlock client. It follows steps 1 to 5 of "The Redlock algorithm" in
"Distributed Locks with Redis" (Redis documentation).

The client requests a lock from all servers at once, and waits up to 50 ms for their responses. The
client holds the lock if a majority of the servers grants it, and then renews the lock three times
per TTL. If no majority grants the request, the client releases the lock on all servers and retries
after a random pause.

Simplifications:

- Requests other than lock requests always go to the first server.
"""

from functools import partial
from typing import Any

from capray.policies.clients.base import FIRST_PAUSE_US
from capray.policies.clients.messages import Answer
from capray.policies.clients.renewed_locks import RenewedLocks
from capray.policies.common.expiring_keys import HELD
from capray.replica import majority
from capray.replica.messages import Request

PATIENCE_US = 50_000  # the timeout per server, for which the documentation suggests 5 to 50 ms


class Redlock(RenewedLocks):
    """A client that holds a lock once a majority of independent Redis servers has granted it."""

    name = "redlock"
    claims = (
        "The client requests each lock from all servers, which are independent. It holds the lock "
        "if a majority grants it (Redlock)."
    )

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        # the servers' votes in each request's current attempt
        self.votes: dict[int, list[bool]] = {}

    def place(self, request: Request) -> None:
        """Send a lock request to all servers, and any other request to the first server."""
        if request.f not in ("acquire", "release"):
            self.call(self.servers[0], request)
            return
        self.waiting[request.id] = request
        self.server_of_request[request.id] = self.servers[0]
        votes = self.votes[request.id] = []
        for server in self.servers:
            vote = partial(self._vote, request.id, votes)
            self.ask(server, request.f, vote, request.value, request.key)
        self.later(PATIENCE_US, self._count, request.id)

    def _vote(self, number: int, votes: list[bool], outcome: str, *_: Any) -> None:
        """Record one server's response to a lock request, and count the votes if it was the
        last.
        """
        votes.append(outcome == "ok")
        if len(votes) == len(self.servers) and self.votes.get(number) is votes:
            self.cancel_later(self._count, number)
            self._count(number)

    def _count(self, number: int) -> None:
        """Decide a lock request by majority, after all servers have responded or timed out."""
        votes, needed = self.votes.pop(number, []), majority(len(self.servers))
        won = sum(votes) >= needed
        request = self.waiting.get(number)
        if request is None:
            return
        if request.f == "acquire" and not won and number not in self.then:
            for server in self.servers:  # release the partly acquired lock
                self.ask(server, "release", _nothing, self.node, request.key)
        if not won and len(self.servers) - votes.count(False) >= needed:
            self.unanswered.add(number)  # The missing votes would have made a majority.
        response = Answer(number, "ok" if won else "fail", None, None if won else HELD)
        self.on_answer(self.servers[0], request, response)

    def ask_again(self, request: Request) -> None:
        """Retry a lock request after a random pause, so that competing clients do not collide
        again.
        """
        pause = self.stream.below(2 * self.settings.retry_us) + 1
        self.later(pause, self._try_again, request.id)

    def on_lost(self, server: int, requests: list[Request]) -> None:
        """Count a disconnected server's pending votes as refusals, and reconnect after 1 s."""
        super().on_lost(server, [request for request in requests if request.id < 0])
        self.dial_again(server, 1, FIRST_PAUSE_US)


def _nothing(*_: Any) -> None:
    """Ignore an answer."""
