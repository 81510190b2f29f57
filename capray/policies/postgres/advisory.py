"""The session-level advisory locks of one PostgreSQL server (pg_advisory_lock).

These locks are not replicated, end with the server's process, and have no fencing token. A
partitioned session keeps its locks for as long as the server considers the connection open, and the
first TCP keepalive probe is sent only after two hours (tcp_keepalives_idle).
Sources: PostgreSQL manual 13.3.5, and 53.1 (a session ends with its connection).
"""

from capray.policies.common.distributed_locks import Grant, Locks
from capray.replica import Replica, Request


class AdvisoryLocks:
    """The advisory locks of a server, and the requests that wait for them."""

    def __init__(self, owner: Replica) -> None:
        self.owner = owner
        self.locks = Locks()
        self.waiting: dict[tuple[int, str], int] = {}  # (client, lock) -> the request's number
        self.request_count = 0

    def ask(self, client: int, request: Request) -> None:
        """Handle a client's request to acquire or release a lock."""
        if request.f == "release":
            self.owner.reply(request.id, "ok")
            self._grant(self.locks.release(request.key, client))
            return
        self.request_count += 1
        self.waiting[client, request.key] = request.id
        self._grant(self.locks.acquire(request.key, client, self.request_count))

    def left(self, client: int) -> None:
        """Release the locks and drop the waiting requests of a client whose connection
        has closed.
        """
        self.waiting = {
            waiter: request for waiter, request in self.waiting.items() if waiter[0] != client
        }
        self._grant(self.locks.leave(client))

    def _grant(self, grants: list[Grant]) -> None:
        for grant in grants:
            request = self.waiting.pop((grant.owner, grant.key), None)
            if request is not None:
                self.owner.reply(request, "ok")
