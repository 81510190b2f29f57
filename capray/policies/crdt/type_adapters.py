"""The five types as a replica of the `crdt` policy uses them, and the messages that carry them.

Decides: nothing; types.py has the joins and the writes.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, NamedTuple

from capray.policies.crdt import types
from capray.policies.crdt.increment_tracing import Trace
from capray.replica import ACK, WRITE, Message, messages_in


class Update(Message, frozen=True):
    """States (or deltas) of some keys. `upto`: the sender's deltas before this number are in it; 0:
    no acknowledgement is wanted."""

    kind = WRITE
    boot: int
    upto: int
    nominal: int  # bytes on the wire, without the traces

    @property
    def size(self) -> int:  # type: ignore[override]
        return self.nominal


class CounterUpdate(Update, frozen=True):
    """Of grow-only counters."""

    items: tuple[tuple[str, types.Counter, Trace], ...]


class PnUpdate(Update, frozen=True):
    """Of counters that also decrease."""

    items: tuple[tuple[str, types.PnCounter, Trace], ...]


class LwwUpdate(Update, frozen=True):
    """Of last-write-wins registers."""

    items: tuple[tuple[str, types.LwwRegister, Trace], ...]


class MvUpdate(Update, frozen=True):
    """Of multi-value registers."""

    items: tuple[tuple[str, types.MvRegister, Trace], ...]


class OrUpdate(Update, frozen=True):
    """Of observed-remove sets."""

    items: tuple[tuple[str, types.OrSet, Trace], ...]


class Acknowledge(Message, frozen=True):
    """All deltas before `upto` of the sender's life `boot` are in this replica's durable state."""

    kind = ACK
    size = 40
    boot: int
    upto: int


MESSAGES = messages_in(__name__)


class Lattice(NamedTuple):
    """One type: write(state, node, stamp, value) gives a delta."""

    update: type[Update]
    empty: Any
    join: Callable[[Any, Any], Any]
    write: Callable[[Any, int, int, Any], Any]
    read: Callable[[Any], Any]
    entries: Callable[[Any], int]  # of which the nominal size counts 24 bytes each
    counts: bool = False  # it is a counter: of whole numbers, whose increments are traced
    least: int | None = None  # the least amount that a counter takes; None: any


def _one_or_all(state: types.MvRegister) -> Any:
    values = types.mv_values(state)
    return values if len(values) > 1 else values[0]


LATTICES = {
    "g-counter": Lattice(
        CounterUpdate,
        (),
        types.counter_join,
        lambda state, node, _, amount: types.counter_increment(state, node, amount),
        types.counter_value,
        len,
        counts=True,
        least=0,
    ),
    "pn-counter": Lattice(
        PnUpdate,
        types.PN_ZERO,
        types.pn_join,
        lambda state, node, _, amount: types.pn_add(state, node, amount),
        types.pn_value,
        lambda state: len(state[0]) + len(state[1]),
        counts=True,
    ),
    "lww-register": Lattice(
        LwwUpdate,
        types.LWW_EMPTY,
        types.lww_join,
        types.lww_assign,
        lambda state: state[2],
        lambda _: 1,
    ),
    "mv-register": Lattice(
        MvUpdate,
        (),
        types.mv_join,
        types.mv_assign,
        _one_or_all,
        lambda state: sum(1 + len(version[0]) for version in state),
    ),
    "or-set": Lattice(
        OrUpdate,
        types.OR_EMPTY,
        types.or_join,
        types.or_add,
        types.or_elements,
        lambda state: len(state[0]) + len(state[1][0]) + len(state[1][1]),
    ),
}
