"""Give the five CRDT types one interface for the replica, and define the messages that carry them.

The joins and the write operations themselves are in `types.py`.
"""

from collections.abc import Callable
from typing import Any, NamedTuple

from capray.policies.crdt import types
from capray.policies.crdt.increment_tracing import Trace
from capray.replica import ACK, WRITE, Message, messages_in


class Update(Message, frozen=True):
    """A gossip message with the states or deltas of some keys.

    The message covers the sender's deltas with a number below `upto` that the receiver has not
    acknowledged yet. If `upto` is 0, the sender wants no acknowledgement.
    """

    kind = WRITE
    boot: int
    upto: int
    nominal: int  # bytes on the wire, without the traces

    @property
    def size(self) -> int:  # type: ignore[override]
        return self.nominal


class CounterUpdate(Update, frozen=True):
    """A gossip message for grow-only counters."""

    items: tuple[tuple[str, types.Counter, Trace], ...]


class PnUpdate(Update, frozen=True):
    """A gossip message for counters that can also decrease."""

    items: tuple[tuple[str, types.PnCounter, Trace], ...]


class LwwUpdate(Update, frozen=True):
    """A gossip message for last-write-wins registers."""

    items: tuple[tuple[str, types.LwwRegister, Trace], ...]


class MvUpdate(Update, frozen=True):
    """A gossip message for multi-value registers."""

    items: tuple[tuple[str, types.MvRegister, Trace], ...]


class OrUpdate(Update, frozen=True):
    """A gossip message for observed-remove sets."""

    items: tuple[tuple[str, types.OrSet, Trace], ...]


class Acknowledge(Message, frozen=True):
    """The acknowledgement that all of a peer's deltas below `upto` are on this replica's disk.

    `boot` counts the peer's restarts, because delta numbers start again after a restart.
    """

    kind = ACK
    size = 40
    boot: int
    upto: int


MESSAGES = messages_in(__name__)


class Lattice(NamedTuple):
    """The operations of one CRDT type. `write(state, node, timestamp, value)` returns a delta."""

    update: type[Update]
    empty: Any
    join: Callable[[Any, Any], Any]
    write: Callable[[Any, int, int, Any], Any]
    read: Callable[[Any], Any]
    entries: Callable[[Any], int]  # counts a state's entries, which take 24 bytes each
    counts: bool = False  # true for a counter, whose integer increments are traced
    least: int | None = None  # the smallest increment that a counter accepts, or None for any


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
