"""A key-value store with revisions, leases and conditions: etcd's mvcc and its transactions as far
as Patroni asks them (etcd 3.4, server/etcdserver/apply.go; patroni/dcs/etcd3.py: put, deleterange,
txn).

Decides: what a command of the log does to the keys.
May not know: members, clients, time.
"""

from __future__ import annotations

from typing import Any

import msgspec

from capray.policies.etcd.leases import Lessor

NO_LEASE = "requested lease not found"
Change = tuple[str, Any, int, int]  # key, value (None: deleted), revision, lease


class Put(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """Set a key, with a lease or 0. `revision`: only if it was last changed then, 0: if it is not
    there, -1: whatever it is. `held`: only if it is not there or has this value already."""

    key: str
    value: Any
    lease: int = 0
    revision: int = -1
    held: bool = False


class Delete(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """Delete a key that was last changed at `revision`."""

    key: str
    revision: int


class Grant(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """A new lease."""

    lease: int
    ttl_us: int


class Revoke(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """A lease is over, and its keys are deleted."""

    lease: int


Command = Put | Delete | Grant | Revoke


class Cell(msgspec.Struct, frozen=True, array_like=True):
    """A key's value, when it was last changed, and its lease."""

    value: Any
    revision: int
    lease: int


class Keys:
    """The store of one member."""

    def __init__(self) -> None:
        self.cells: dict[str, Cell] = {}
        self.lessor = Lessor()

    def apply(self, index: int, command: Command, now: int) -> tuple[bool, list[Change]]:
        """Carry out the log's command number `index`: whether its condition held, and what has
        changed."""
        if isinstance(command, Put):
            return self._put(index, command)
        if isinstance(command, Grant):
            self.lessor.grant(command.lease, command.ttl_us, now)
            return True, []
        if isinstance(command, Revoke):
            keys = self.lessor.revoke(command.lease)
            return True, [self._delete(index, key) for key in keys if key in self.cells]
        held = self.cells.get(command.key)
        if held is None or held.revision != command.revision:
            return False, []
        self.lessor.attach(0, command.key)
        return True, [self._delete(index, command.key)]

    def _put(self, index: int, put: Put) -> tuple[bool, list[Change]]:
        held = self.cells.get(put.key, Cell(put.value, 0, 0))
        if (
            (put.lease and put.lease not in self.lessor.leases)
            or put.revision not in (-1, held.revision)
            or (put.held and held.value != put.value)
        ):
            return False, []
        self.cells[put.key] = Cell(put.value, index, put.lease)
        self.lessor.attach(put.lease, put.key)
        return True, [(put.key, put.value, index, put.lease)]

    def _delete(self, index: int, key: str) -> Change:
        del self.cells[key]
        return key, None, index, 0
