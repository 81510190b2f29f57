"""The etcd member on a node that has other processes too, and what Patroni asks of it: etcd's own
policy under etcd_keyspace.py (etcd 3.4: server/etcdserver/v3_server.go, LeaseRenew; server.go,
revokeExpiredLeases; apply.go).

Decides: what a member answers to Patroni, and when a lease is revoked.
May not know: what the keys mean, PostgreSQL.

- It sends and dials as the node it is on. Its records have a name of their own there.
- Commands go through Raft. A lease is renewed by the leader alone, without it
  (policies/etcd/lease_renewals.py).
- A watcher is told of each change as this member applies it, however far behind it is.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any, ClassVar

import msgspec

from capray.policies.etcd.lease_renewals import EXPIRY_US, Renewals
from capray.policies.etcd.raft_messages import NONE, Entry, Row
from capray.policies.etcd.replica import PUBLISH, Etcd
from capray.policies.etcd.settings import EtcdSettings
from capray.policies.patroni.etcd_keyspace import Cell, Change, Command, Grant, Keys, Revoke
from capray.replica import READ, RESPONSE, WRITE, Message, Request, messages_in

if TYPE_CHECKING:
    from capray.policies.patroni.replica import Patroni


COMMANDS, WATCH = "commands", "watch"  # an agent's connections with a member
PIPELINE = "raft pipeline"  # members' own, beside the streams


class Call(Message, frozen=True):
    """A question or its answer, by its number, on a connection for questions of its kind."""

    client = between_servers = True
    channel: ClassVar[str] = COMMANDS
    id: int


class Submit(Call, frozen=True):
    """A client's command for the log."""

    kind = WRITE
    command: Any
    timeout_us: int


class Renew(Call, frozen=True):
    """A client keeps its lease."""

    lease: int


class Watch(Call, frozen=True):
    """A client wants all keys as this member has them, and then each change."""

    kind = READ
    channel = WATCH


class Answered(Call, frozen=True):
    """The answer to Submit (whether the condition held), or Renew (microseconds); null: none could
    be given."""

    kind = RESPONSE
    value: Any


class Changed(Call, frozen=True):
    """What has changed since the last message of this watch; with `all`, every key there is.
    `term`: Raft's, as this member knows it."""

    kind = RESPONSE
    channel = WATCH
    changes: list[Change]
    term: int
    all: bool = False


class EtcdMember(Etcd):
    """The member on `owner`'s node."""

    MESSAGES = (*Etcd.MESSAGES, *messages_in(__name__))

    def __init__(self, owner: Patroni, members: tuple[int, ...], keys: Keys) -> None:
        """`members`: the nodes of all; `keys`: what they hold before the log's first entry."""
        super().__init__(owner.node, owner.nodes, EtcdSettings(), owner.stream)
        self.owner = owner
        self.first_members = members
        self.keys = keys
        self.keeper = Renewals(self, self.keys.lessor, self._propose_revoke)
        self.calls: dict[int, tuple[int, int]] = {}  # a request here -> its client's node, its id
        self.taken = 0
        self.watchers: dict[int, int] = {}  # client's node -> its newest watch
        self.asked: dict[type[Message], Callable[[int, Any], None]] = {
            Submit: self._on_submit,
            Renew: self._on_renew,
            Watch: self._on_watch,
        }

    # ---- what happens to it ----------------------------------------------------------------------
    def run(self, handler: Callable[..., None], *given: Any) -> None:
        """Handle something on the node's clock; what comes of it is the node's to do."""
        owner = self.owner
        self.now, self.clock_set_us = owner.now, owner.clock_set_us
        self.kernel_phase, self.effects = owner.kernel_phase, owner.effects
        handler(*given)

    def on_message(self, src: int, message: Any) -> None:
        asked = self.asked.get(type(message))
        if asked is None:
            super().on_message(src, message)
        else:
            asked(src, message)

    # ---- what it does ----------------------------------------------------------------------------
    def set_timer(self, name: Any, delay_us: int) -> None:
        self.owner.later(delay_us, self.run, self.on_timer, name)

    def cancel_timer(self, name: Any) -> None:
        self.owner.never(self.run, self.on_timer, name)

    def when_synced(self, method: Callable[..., None], *about: Any) -> None:
        self.owner.when_synced(self.run, method, *about)

    def persist(self, record: Any, sync: bool = True) -> None:
        super().persist(("etcd", 0, record), sync)

    def send(self, dst: int, message: Message) -> None:
        self.send_named(dst, PIPELINE, message)

    def connect(self, peer: int) -> None:
        self.connect_named(peer, PIPELINE)

    def close(self, peer: int) -> None:
        self.close_named(peer, PIPELINE)

    def role(self, name: str) -> None:
        """Announce nothing: the record's leader is PostgreSQL's primary, not etcd's leader."""

    def reply(
        self, request_id: int, outcome: str, result: Any = None, error: str | None = None
    ) -> None:
        client = self.calls.pop(request_id, None)
        if client is not None:
            node, id = client
            self.owner.answer(node, Answered(id, result if outcome == "ok" else None))

    # ---- clients ---------------------------------------------------------------------------------
    def _take(self, src: int, id: int) -> int:
        self.taken += 1
        self.calls[self.taken] = src, id
        return self.taken

    def _on_submit(self, src: int, message: Submit) -> None:
        call = self._take(src, message.id)
        self.on_request(Request(call, "write", "", message.command, 0, message.timeout_us))

    def _on_renew(self, src: int, message: Renew) -> None:
        self.keeper.renew(self._take(src, message.id), message.lease)

    def _on_watch(self, src: int, message: Watch) -> None:
        if self.published < 0:  # clients are let in
            self.watchers[src] = message.id
            self.owner.answer(src, Changed(message.id, self._all_keys(), self.raft.term, True))

    def _all_keys(self) -> list[Change]:
        cells = self.keys.cells.items()
        return [(key, cell.value, cell.revision, cell.lease) for key, cell in cells]

    def _tell_watchers(self, changes: list[Change]) -> None:
        for node, watch in self.watchers.items():
            self.owner.answer(node, Changed(watch, changes, self.raft.term))

    # ---- leases ----------------------------------------------------------------------------------
    def _propose_revoke(self, lease: int) -> None:
        entry = Entry(0, self.node, 0, "", msgspec.to_builtins(Revoke(lease)))
        self.propose(self.now + EXPIRY_US, entry)

    # ---- the keys --------------------------------------------------------------------------------
    def apply(self, index: int, entry: Entry) -> None:
        if entry.node == NONE or entry.request == PUBLISH:
            super().apply(index, entry)
            return
        command = msgspec.convert(entry.value, Command)
        held, changes = self.keys.apply(index, command, self.now)
        if isinstance(command, Grant):
            self.keeper.count(command.lease, command.ttl_us)
        if self.replaying:
            return
        if changes:
            self._tell_watchers(changes)
        if entry.node == self.node and self.own.pop(entry.request, None) is not None:
            self.reply(entry.request, "ok", held)

    def rows(self) -> tuple[Row, ...]:
        keys = self.keys
        return (
            *(Row("", (lease, held.ttl_us), 0) for lease, held in keys.lessor.leases.items()),
            *(Row(key, (c.value, c.lease), c.revision) for key, c in keys.cells.items()),
        )

    def restore(self, rows: tuple[Row, ...]) -> None:
        self.keys = Keys()
        self.keeper.lessor = self.keys.lessor
        for row in rows:
            if not row.key:
                self.keys.lessor.grant(*row.value)
                continue
            value, lease = row.value
            self.keys.cells[row.key] = Cell(value, row.index, lease)
            self.keys.lessor.attach(lease, row.key)
        self._tell_watchers(self._all_keys())
