"""Advisory locks of one server: PostgreSQL manual 13.3.5, pg_advisory_lock; 53.1 (a session ends
with its connection).

Decides: which session holds a lock, and who is next.
May not know: other servers: these locks are not replicated, and end with the server's process.
A session that is cut off keeps its locks for as long as the server takes its connection for open:
TCP's keepalive first asks after two hours (tcp_keepalives_idle). There is no fencing token.
"""

from __future__ import annotations

from capray.policies.common.distributed_locks import Grant, Locks
from capray.replica import Replica, Request


class AdvisoryLocks:
    """The locks, and who waits for them."""

    def __init__(self, owner: Replica) -> None:
        self.owner = owner
        self.locks = Locks()
        self.waiting: dict[tuple[int, str], int] = {}  # client, lock -> its request
        self.asked = 0

    def ask(self, client: int, request: Request) -> None:
        """A session asks for a lock, or lets it go."""
        if request.f == "release":
            self.owner.reply(request.id, "ok")
            self._grant(self.locks.release(request.key, client))
            return
        self.asked += 1
        self.waiting[client, request.key] = request.id
        self._grant(self.locks.acquire(request.key, client, self.asked))

    def left(self, client: int) -> None:
        """A session's connection is closed."""
        self.waiting = {at: one for at, one in self.waiting.items() if at[0] != client}
        self._grant(self.locks.leave(client))

    def _grant(self, grants: list[Grant]) -> None:
        for grant in grants:
            request = self.waiting.pop((grant.owner, grant.key), None)
            if request is not None:
                self.owner.reply(request, "ok")
