"""etcd's compare-and-set transactions, leases and locks, which remote clients use.

The sources are session.go and mutex.go in clientv3/concurrency, and etcdserver/apply.go, of etcd
3.4. The client's side is in client_library.py.

- A command is replicated like a write whose value is a list, so every member executes the command
  on the same state.
- A lock is a queue of leases, ordered by the revision at which each joined
  (policies/common/distributed_locks.py). A revoked lease leaves all queues.
- A key with a TTL gets its own lease, which is never renewed. When the lease expires, the key is
  deleted through the log. The TTL is at least 1.5 election timeouts, rounded up to whole seconds
  (server.go, MinLeaseTTL).
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from capray.policies.common.distributed_locks import Grant, Locks
from capray.policies.etcd.lease_renewals import EXPIRY_US, Renewals
from capray.policies.etcd.leases import Lessor
from capray.policies.etcd.raft_messages import Entry
from capray.replica import SECOND as SECOND_US
from capray.replica import Request

if TYPE_CHECKING:
    from capray.policies.etcd.replica import Etcd

COMPARED = "compare failed: the value differs"
NO_LEASE = "etcdserver: requested lease not found"
COMMANDS = ("cas", "write-for", "grant", "acquire", "release")


def granted_ttl_us(election_timeout_us: int, ttl_us: int) -> int:
    """Raise a TTL to etcd's minimum of 1.5 election timeouts, rounded up to whole seconds."""
    minimum_us = 3 * election_timeout_us // 2
    return max(ttl_us, -(-minimum_us // SECOND_US) * SECOND_US)


class RemoteClientService:
    """An etcd member's leases and locks, and the lock requests that wait at this member."""

    def __init__(self, member: Etcd) -> None:
        self.member = member
        self.lessor = Lessor()
        self.locks = Locks()
        self.renewals = Renewals(member, self.lessor, self._revoke)
        self.in_line: dict[tuple[int, str], int] = {}  # lease, lock -> the request that waits

    def ask(self, request: Request) -> None:
        """Handle a remote client's request as a lease renewal, a log command or a plain
        operation.
        """
        if request.f == "keepalive":
            self.renewals.renew(request.id, request.value)
            self.member.finish()
        elif request.f in COMMANDS:
            if request.f == "acquire":
                self.in_line[request.value, request.key] = request.id
            command = [request.f, request.value]
            context = request.session, request.timeout_us
            self.member.on_request(Request(request.id, "write", request.key, command, *context))
        else:
            self.member.on_request(request)

    def _revoke(self, lease: int) -> None:
        member = self.member
        member.propose(member.elapsed + EXPIRY_US, Entry(0, member.node, 0, "", ["revoke", lease]))

    # ---- the store -------------------------------------------------------------------------------
    def carry_out(self, index: int, entry: Entry) -> tuple[str, Any, str | None] | None:
        """Execute a committed command, and return the client's response, or None if none is due
        here.
        """
        what, value = entry.value
        if what == "cas":
            return self._compare(index, entry.key, value)
        if what == "write-for":
            self._put_with_lease(index, entry.key, *value)
            return "ok", None, None
        if what == "grant":
            self._open_lease(index, value)
            return "ok", index, None
        if what == "revoke":
            for key in self.lessor.revoke(value):
                self.member.put(index, key, None)
            self._grant(self.locks.leave(value))
            return None
        if what == "acquire":
            if value not in self.lessor.leases:
                return "fail", None, NO_LEASE
            self._grant(self.locks.acquire(entry.key, value, index))
            return None
        self._grant(self.locks.release(entry.key, value))
        return "ok", None, None

    def _compare(self, index: int, key: str, value: Any) -> tuple[str, Any, str | None]:
        """Set a key if it has the expected value, as an etcd Txn does, and return the response."""
        expected, new = value
        if self.member.peek(key) != expected:
            return "fail", None, COMPARED
        self.member.put(index, key, new)
        return "ok", None, None

    def _put_with_lease(self, index: int, key: str, value: Any, ttl_us: int) -> None:
        self._open_lease(index, granted_ttl_us(self.member.settings.election_timeout_us, ttl_us))
        self.member.put(index, key, value)
        self.lessor.attach(index, key)

    def _open_lease(self, lease: int, ttl_us: int) -> None:
        self.lessor.grant(lease, ttl_us, self.member.now)
        self.renewals.count(lease, ttl_us)

    def _grant(self, grants: list[Grant]) -> None:
        """Respond to the lock requests that have been granted, if they wait at this member."""
        for grant in grants:
            waiting = self.in_line.pop((grant.owner, grant.key), None)
            if waiting is not None and not self.member.replaying:
                self.member.own.pop(waiting, None)
                self.member.reply(waiting, "ok", grant.token)

    # ---- snapshots -------------------------------------------------------------------------------
    def rows(self) -> tuple[list[Any], list[Any]]:
        """Return the leases and the lock queues in the form that a snapshot stores."""
        leases = [
            [lease, held.ttl_us, *sorted(held.keys)] for lease, held in self.lessor.leases.items()
        ]
        return leases, [list(row) for row in self.locks.rows()]

    def restore(self, leases: list[Any], lines: list[Any]) -> None:
        """Replace the leases and the lock queues with those from a snapshot."""
        self.lessor.leases.clear()
        for lease, ttl_us, *keys in leases:
            self.lessor.grant(lease, ttl_us, self.member.now)
            for key in keys:
                self.lessor.attach(lease, key)
        self.locks = Locks.from_rows(lines)
