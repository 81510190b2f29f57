"""The versions of a record as intervals: since when and until when each replica held each write.

Decides: how a record's versions (apply, late, discard, merge, superseded) are read.
May not know: phases, how a measure is made of it.
Source: Version's contract in capray.record.

A replica holds a version from its `apply` (or `late`: part of its order, never visible) until it
discards it. A replica that was restarted after a crash holds what it announces at the instant of
its restart, if it announces anything then; else what it held before. Where the crash took records
of its journal, or none was ever written, its machine announces (a version without a key) that it
holds nothing but what is told from then on. Versions that it held and that the store orders before
an announced one of that key count as overwritten, though nobody recorded by what.

A tombstone (value null) is known by its order, since nothing says whose delete it was: it takes
part in what is newest, and is never lost or in conflict itself. Purging one leaves nothing of the
key up to its order; versions it replaced are overwritten, not lost.

A key with a `merge` is of a type whose updates commute: a replica's state is all that it holds, no
version of it is the newest.
"""

from __future__ import annotations

from collections.abc import Collection, Hashable
from functools import cached_property
from itertools import chain
from typing import Any

import msgspec
import numpy as np

from capray.checkers.value_equality import canonical
from capray.checkers.verdict import NEVER_US
from capray.measures.inputs.history_columns import Times
from capray.measures.inputs.phases import CRASHES, fault_spans_by_node
from capray.record.record import Operation, Record, Version


class Tombstone(msgspec.Struct, frozen=True):
    """A delete's place among the values of its key, where its null would say nothing."""

    deleted: tuple[int, ...]


WORDS = frozenset((int, str))  # the types of most values: they stand for themselves
# One version on one replica: the write's number, when it got there, when it was discarded (plain
# tuples: there are tens of thousands).
Held = tuple[int, int, int]


class ReplicaVersions(msgspec.Struct, eq=False):
    """One key on one replica: since when it holds each write, which of them are its newest, and
    what it has discarded."""

    since: dict[int, int] = {}
    turns: dict[int, int] = {}  # in which turn, among all versions, it first had each
    newest: tuple[int, ...] = ()
    # the newest was discarded and none told since: the latest one left is newest
    uncovered: bool = False
    # the values of `newest`, where they are one or none and all is as it was told; else None
    shown: tuple[Any, ...] | None = ()
    replaced: dict[int, tuple[int, ...]] = {}  # what each write that was newest replaced here
    above: dict[int, list[int]] | None = None  # from the other end, once one was discarded
    gone: list[Held] = []
    restarted: int = -1  # when
    before: dict[int, int] = {}  # what it held then


class KeyVersions:
    """One key's versions. Writes are numbered as they were first met; `rank` is the place of each
    in the store's order."""

    def __init__(self, replicas: tuple[int, ...]) -> None:
        self.replicas = replicas
        self.number: dict[Hashable, int] = {}
        self.born: list[int] = []  # when the write was invoked
        self.acked: list[int | None] = []  # when its ok came; None: no ok
        self.orders: list[tuple[int, ...]] = []
        self.rank: list[int] = []
        self.merges = False  # its updates commute
        # updates that clients asked to take back, and some replica did
        self.removed: set[int] = set()
        # pairs that were newest on one replica at once, the lower number first
        self.siblings: set[tuple[int, int]] = set()
        self.deletes: set[int] = set()  # those of the writes that are tombstones
        self.purged: dict[int, set[int]] = {}  # node -> the writes that it forgot with a tombstone
        self.on: dict[int, ReplicaVersions] = {}  # by node; a hint's keeper is no replica
        self._kept: dict[frozenset[int], set[int]] = {}

    def write(self, value: Hashable, invoked: int, acked: int | None = None) -> int:
        """The number of a value's write, a new one where it was not met before."""
        number = self.number.get(value)
        if number is None:
            number = self.number[value] = len(self.born)
            self.born.append(invoked)
            self.acked.append(acked)
            self.orders.append(())
        return number

    def restart(self, node: int, at: int) -> None:
        """The replica begins anew and will announce its versions."""
        replica = self.on.get(node)
        if replica is not None:
            replica.gone += [(write, since, at) for write, since in replica.since.items()]
            replica.restarted, replica.before = at, replica.since
            replica.since = {}
            replica.newest, replica.shown, replica.uncovered = (), None, False

    def forget_newest(self, node: int) -> None:
        """The replica was restarted and did not say what it holds: which of it was newest is not
        known any more."""
        replica = self.on.get(node)
        if replica is not None:
            replica.newest, replica.shown, replica.uncovered = (), None, False

    def follow(self, turn: int, version: Version) -> bool:
        """Take in the usual version: a client's write, new to the replica, that comes late or
        replaces exactly its newest values. For any other do nothing and return False."""
        value = version.value
        replica = self.on.get(version.node)
        if replica is None or value.__class__ not in WORDS:
            return False
        write = self.number.get(value)
        if write is None or write in replica.turns:
            return False
        if version.kind == "apply":
            if version.superseded != replica.shown:
                return False
            replica.replaced[write] = replica.newest
            replica.newest, replica.shown = (write,), (value,)
        elif version.kind != "late":
            return False
        replica.since[write], replica.turns[write] = version.at, turn
        if version.order > self.orders[write]:  # noqa: PLR1730 (hot: a call to max is not free)
            self.orders[write] = version.order
        return True

    def hold(
        self,
        node: int,
        at: int,
        turn: int,
        write: int,
        order: tuple[int, ...],
        older: list[int] | None,
    ) -> None:
        """The replica has applied a write as (one of) its newest, in place of `older`; None: it
        came late."""
        replica = self.on.get(node)
        if replica is None:
            replica = self.on[node] = ReplicaVersions()
        self.orders[write] = max(order, self.orders[write])
        replica.since.setdefault(write, at)
        replica.turns.setdefault(write, turn)
        if older is None:
            return
        if at == replica.restarted:
            for one in [one for one in replica.before if self.orders[one] < order]:
                replica.since.setdefault(one, at)
                del replica.before[one]
        replica.replaced[write] = (*replica.replaced.get(write, ()), *older)
        if replica.above is not None:
            for one in older:
                replica.above.setdefault(one, []).append(write)
        newest = tuple([one for one in replica.newest if one not in older])
        if write not in newest:
            self.siblings.update((min(write, other), max(write, other)) for other in newest)
            newest = (*newest, write)
        replica.newest, replica.shown, replica.uncovered = newest, None, False

    def include(self, node: int, at: int, turn: int, write: int, order: tuple[int, ...]) -> None:
        """The replica has taken an update in, beside all that it holds."""
        self.merges = True
        self.hold(node, at, turn, write, order, None)
        self.on[node].replaced.setdefault(write, ())

    def remove(self, node: int, at: int, write: int) -> None:
        """The replica has taken an element away, as a client asked it or a peer: that is no
        loss."""
        self.merges = True
        self.removed.add(write)
        self.discard(node, at, write)

    def discard(self, node: int, at: int, write: int) -> None:
        """The replica has dropped a write with a branch of its history, and with it what it had
        replaced."""
        replica = self.on.get(node)
        if replica is None:
            return
        if write in replica.since:
            replica.gone.append((write, replica.since.pop(write), at))
            replica.uncovered = replica.uncovered or replica.newest == (write,)
            replica.newest = tuple([one for one in replica.newest if one != write])
        replica.shown = None
        if replica.above is None:
            replica.above = {}
            for newer, older in replica.replaced.items():
                for one in older:
                    replica.above.setdefault(one, []).append(newer)
        for newer in replica.above.pop(write, ()):
            replica.replaced[newer] = tuple(
                [one for one in replica.replaced[newer] if one != write]
            )

    def purge(self, node: int, at: int, order: tuple[int, ...]) -> None:
        """The replica has forgotten a tombstone of that order, and with it all of the key up to
        there."""
        replica = self.on.get(node)
        if replica is not None:
            gone = {write for write in replica.since if self.orders[write] <= order}
            replica.gone += [(write, replica.since.pop(write), at) for write in sorted(gone)]
            replica.newest = tuple([write for write in replica.newest if write not in gone])
            replica.shown = None
            self.purged.setdefault(node, set()).update(gone)

    def tombstones(self, node: int) -> list[int]:
        """The tombstones that are newest on a replica."""
        replica = self.on.get(node)
        return (
            []
            if replica is None
            else sorted(write for write in replica.newest if write in self.deletes)
        )

    def newest(self, node: int) -> list[Hashable]:
        """The values that are newest on a replica; all that it holds, where updates commute."""
        replica = self.on.get(node)
        if replica is None:
            return []
        held: Collection[int] = replica.since if self.merges else replica.newest
        if replica.uncovered and replica.since and not self.merges:
            held = (max(replica.since, key=self.orders.__getitem__),)
        return [value for value, write in self.number.items() if write in held]

    def close(self) -> None:
        """No more versions: rank the orders."""
        place = {order: i for i, order in enumerate(sorted(self.orders))}
        self.rank = [place[order] for order in self.orders]

    @cached_property
    def held(self) -> dict[int, list[Held]]:
        """By node all it ever held, once `close`d."""
        return {
            node: replica.gone + [(write, at, NEVER_US) for write, at in replica.since.items()]
            for node, replica in self.on.items()
        }

    @cached_property
    def turns(self) -> Times:
        """In which turn each replica of `on` first had each write: a row a write, NEVER_US for
        never."""
        return self._table([replica.turns for replica in self.on.values()])

    @cached_property
    def origins(self) -> list[tuple[int, int]]:
        """The writes in the order in which they were first applied, each with the column, in
        `turns`, of the replica that was the first."""
        if not self.on:
            return []
        first, columns = self.turns.min(axis=1), self.turns.argmin(axis=1)
        writes = np.argsort(first)[: np.count_nonzero(first < NEVER_US)]
        return list(zip(writes.tolist(), columns[writes].tolist()))

    @cached_property
    def since(self) -> Times | None:
        """Since when each of `replicas` holds each write, in the same way; None where something was
        discarded."""
        replicas = [self.on.get(node) for node in self.replicas]
        if any(replica is not None and replica.gone for replica in replicas):
            return None
        return self._table([{} if replica is None else replica.since for replica in replicas])

    def _table(self, columns: list[dict[int, int]]) -> Times:
        table = np.full((len(self.born), len(columns)), NEVER_US, np.int64)
        writes = np.fromiter(chain.from_iterable(columns), np.int64)
        places = np.repeat(np.arange(len(columns)), [len(column) for column in columns])
        table[writes, places] = np.fromiter(
            chain.from_iterable([column.values() for column in columns]), np.int64
        )
        return table

    @property
    def visible(self) -> set[int]:
        """The writes that were newest on some replica."""
        return set().union(*[replica.replaced for replica in self.on.values()])

    def kept(self, surviving: frozenset[int]) -> set[int]:
        """The writes in the order that the surviving replicas keep: what they hold at the end, and
        whatever that replaced, step by step; and what was removed on request."""
        found = self._kept.get(surviving)
        if found is None:
            found = self._kept[surviving] = self.removed.union(
                *[self.on[node].since for node in surviving if node in self.on],
                *[self.purged.get(node, ()) for node in surviving],
            )
            steps = [replica.replaced for replica in self.on.values()]
            queue = list(found) if len(found) < len(self.born) else []
            while queue:
                write = queue.pop()
                for step in steps:
                    for older in step.get(write, ()):
                        if older not in found:
                            found.add(older)
                            queue.append(older)
        return found


def build_key_versions(record: Record) -> dict[str, KeyVersions] | None:
    """Every key's holdings; null where versions are not known, as of a policy that tells of none
    though it acknowledges writes. Keys with a placement come first, in its order."""
    if (
        record.versions is None
        or not record.versions
        and any(op.f == "write" and op.type == "ok" for op in record.history)
    ):
        return None
    everywhere = tuple(range(record.nodes))
    keys = {key: KeyVersions(nodes) for key, nodes in record.placement.items()}
    _client_writes(record.history, keys, everywhere)
    restarts = restarts_of(record)
    for turn, version in enumerate(record.versions):
        if restarts and version.node in restarts:
            _restarted(keys, restarts, version)
        of_key = keys.get(version.key)
        if of_key is not None and of_key.follow(turn, version):
            continue
        if version.value is None and version.kind == "merge":
            for one in version.superseded if of_key is not None else ():
                of_key.remove(version.node, version.at, of_key.write(canonical(one), version.at))  # type: ignore[union-attr]
        elif version.key:  # without a key a replica only says that it is back, and holds nothing
            if of_key is None:
                of_key = keys[version.key] = KeyVersions(everywhere)
            _take_in(of_key, turn, version)
    for of_key in keys.values():
        of_key.close()
    return keys


def _take_in(of_key: KeyVersions, turn: int, version: Version) -> None:
    """Take in what a replica told of a key."""
    at, node, kind = version.at, version.node, version.kind
    if kind == "purge":
        of_key.purge(node, at, version.order)
        return
    value = Tombstone(version.order) if version.value is None else canonical(version.value)
    write = of_key.write(value, at)
    if version.value is None:
        of_key.deletes.add(write)
    if kind == "discard":
        of_key.discard(node, at, write)
    elif kind == "late":
        of_key.hold(node, at, turn, write, version.order, None)
    elif kind == "merge":
        of_key.include(node, at, turn, write, version.order)
    else:
        older = [of_key.write(canonical(one), at) for one in version.superseded if one is not None]
        if len(older) < len(version.superseded):
            older += of_key.tombstones(node)
        of_key.hold(node, at, turn, write, version.order, older)
        replica = of_key.on[node]
        if replica.newest == (write,) and replica.above is None and at != replica.restarted:
            replica.shown = (version.value,)


def restarts_of(record: Record) -> dict[int, list[int]]:
    """For each node when it came back, the latest first: from crashes, or as it says itself."""
    ended = [fault for fault in record.faults if fault.until is not None]
    back = {
        node: {until for _, until in spans}
        for node, spans in fault_spans_by_node(ended, CRASHES).items()
    }
    for version in record.versions or ():
        if not version.key:
            back.setdefault(version.node, set()).add(version.at)
    return {node: sorted(times, reverse=True) for node, times in back.items()}


def _restarted(
    keys: dict[str, KeyVersions], restarts: dict[int, list[int]], version: Version
) -> None:
    """Begin a replica anew with the first version since its restart."""
    node, at = version.node, version.at
    if at < restarts[node][-1]:
        return
    while restarts[node] and restarts[node][-1] <= at:  # crashes that overlap end as one
        back = restarts[node].pop()
    if not restarts[node]:
        del restarts[node]
    # without a key, and not by `apply`, the replica says that it holds what it held
    announces = at == back and (version.key or version.kind == "apply")
    for of_key in keys.values():
        if announces:
            of_key.restart(node, at)
        else:
            of_key.forget_newest(node)


def _client_writes(
    history: list[Operation], keys: dict[str, KeyVersions], everywhere: tuple[int, ...]
) -> None:
    for op in history:
        if op.f == "write" and op.key is not None and op.type != "fail":
            of_key = keys.get(op.key)
            if of_key is None:
                of_key = keys[op.key] = KeyVersions(everywhere)
            value = op.value if op.value.__class__ in WORDS else canonical(op.value)
            of_key.write(value, op.invoke, op.complete if op.type == "ok" else None)
