"""Clients on other machines, and their requests beside reads and writes: transactions on a
condition, leases, locks (etcd 3.4: clientv3/concurrency, session.go and mutex.go;
etcdserver/apply.go).

Decides: what such a command does to the store, and when a lock is granted.
May not know: how a client chooses its member (capray/clients/etcd.py).
- A command travels in the log as a write does, as a list in place of a value: every member carries
  it out on the same state.
- A lock is a line of leases (policies/common/distributed_locks.py); its place is the revision at
  which a lease joined. A lease that is revoked leaves all lines.
- A key that ends is put with a lease of its own, which nobody renews; at its end the key is deleted
  through the log. A lease lasts as long as two elections at least (server.go, MinLeaseTTL).
- Simplified: that lease is granted by the entry that puts the key, where the real client asks
  first; `acquire` is one question, answered when its turn has come, where the real client puts its
  key, reads who is before it, and watches that one.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from capray.policies.common.distributed_locks import Grant, Locks
from capray.policies.etcd.lease_renewals import EXPIRY_US, Renewals
from capray.policies.etcd.leases import Lessor
from capray.policies.etcd.raft_messages import Entry
from capray.replica import Request

if TYPE_CHECKING:
    from capray.policies.etcd.replica import Etcd

COMPARED = "compare failed: the value differs"
SECOND_US = 1_000_000
NO_LEASE = "etcdserver: requested lease not found"
COMMANDS = ("cas", "write-for", "grant", "acquire", "release")


class RemoteClientService:
    """A member's leases, locks, and who waits for them here."""

    def __init__(self, member: Etcd) -> None:
        self.member = member
        self.lessor = Lessor()
        self.locks = Locks()
        self.renewals = Renewals(member, self.lessor, self._revoke)
        self.in_line: dict[tuple[int, str], int] = {}  # lease, lock -> the request that waits

    def ask(self, request: Request) -> None:
        """A client on another machine asks."""
        if request.f == "keepalive":
            self.renewals.renew(request.id, request.value)
            self.member.finish()
        elif request.f in COMMANDS:
            if request.f == "acquire":
                self.in_line[request.value, request.key] = request.id
            command = [request.f, request.value]
            whose = request.session, request.timeout_us
            self.member.on_request(Request(request.id, "write", request.key, command, *whose))
        else:
            self.member.on_request(request)

    def _revoke(self, lease: int) -> None:
        member = self.member
        member.propose(member.elapsed + EXPIRY_US, Entry(0, member.node, 0, "", ["revoke", lease]))

    # ---- the store -------------------------------------------------------------------------------
    def carry_out(self, index: int, entry: Entry) -> tuple[str, Any, str | None] | None:
        """Carry out a command of the log: what its client is told, None for nothing yet."""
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
        """A Txn: set the key if it has the value that is expected."""
        expected, new = value
        if self.member.peek(key) != expected:
            return "fail", None, COMPARED
        self.member.put(index, key, new)
        return "ok", None, None

    def _put_with_lease(self, index: int, key: str, value: Any, ttl_us: int) -> None:
        ticks = 3 * self.member.settings.election_timeout_us // 2  # rounded up to whole seconds
        self._open_lease(index, max(ttl_us, -(-ticks // SECOND_US) * SECOND_US))
        self.member.put(index, key, value)
        self.lessor.attach(index, key)

    def _open_lease(self, lease: int, ttl_us: int) -> None:
        self.lessor.grant(lease, ttl_us, self.member.now)
        self.renewals.count(lease, ttl_us)

    def _grant(self, grants: list[Grant]) -> None:
        """Tell those whose turn has come, if they wait here."""
        for grant in grants:
            waiting = self.in_line.pop((grant.owner, grant.key), None)
            if waiting is not None and not self.member.replaying:
                self.member.own.pop(waiting, None)
                self.member.reply(waiting, "ok", grant.token)

    # ---- snapshots -------------------------------------------------------------------------------
    def rows(self) -> tuple[list[Any], list[Any]]:
        """Leases and lines, for a snapshot."""
        leases = [
            [lease, held.ttl_us, *sorted(held.keys)] for lease, held in self.lessor.leases.items()
        ]
        return leases, [list(row) for row in self.locks.rows()]

    def restore(self, leases: list[Any], lines: list[Any]) -> None:
        """Take over a snapshot's."""
        self.lessor.leases.clear()
        for lease, ttl_us, *keys in leases:
            self.lessor.grant(lease, ttl_us, self.member.now)
            for key in keys:
                self.lessor.attach(lease, key)
        self.locks = Locks.from_rows(lines)
