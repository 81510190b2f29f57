"""The states, joins and delta mutators of five CRDT types, as pure functions.

The types follow specifications 6 to 10 and 15 of Shapiro et al., "A comprehensive study of
convergent and commutative replicated data types" (INRIA RR-7506, 2011). Their delta forms follow
sections 4 and 7 of Almeida, Shoker and Baquero, "Delta state replicated data types" (JPDC 2018,
numbered as in arXiv:1603.01529).

- A state is a nested tuple in a canonical form, so equal states have equal bytes.
- A join is the least upper bound of two states. It is commutative, associative and idempotent.
- A mutator returns a delta, which is a small state. The new state is the join of the old state and
  the delta. The same types therefore serve for replication by state and by delta.
"""

from typing import Any

from capray.policies.common import vector_clock
from capray.policies.common.lww_cells import value_bytes
from capray.policies.common.vector_clock import Version

# ---- Grow-only counter (specification 6), with one total per node --------------------------------
Counter = tuple[tuple[int, int], ...]  # (node, total), ascending by node


def counter_join(a: Counter, b: Counter) -> Counter:
    """Join two grow-only counters by taking the larger total for each node."""
    if a == b or not b:
        return a
    totals = dict(a)
    for node, total in b:
        if total > totals.get(node, -1):
            totals[node] = total
    return tuple(sorted(totals.items()))


def counter_increment(state: Counter, node: int, amount: int) -> Counter:
    """Return the delta that adds a non-negative `amount` to the total of `node`."""
    return ((node, dict(state).get(node, 0) + amount),)


def counter_value(state: Counter) -> int:
    """Return a grow-only counter's value, which is the sum of the nodes' totals."""
    return sum(total for _, total in state)


# ---- PN counter (specification 7), a pair of grow-only counters ----------------------------------
PnCounter = tuple[Counter, Counter]
PN_ZERO: PnCounter = ((), ())


def pn_join(a: PnCounter, b: PnCounter) -> PnCounter:
    """Join two PN counters by joining their increments and their decrements separately."""
    return counter_join(a[0], b[0]), counter_join(a[1], b[1])


def pn_add(state: PnCounter, node: int, amount: int) -> PnCounter:
    """Return the delta that adds `amount`, which may be negative, to a PN counter."""
    if amount >= 0:
        return counter_increment(state[0], node, amount), ()
    return (), counter_increment(state[1], node, -amount)


def pn_value(state: PnCounter) -> int:
    """Return a PN counter's value, which is its increments minus its decrements."""
    return counter_value(state[0]) - counter_value(state[1])


# ---- last-write-wins register (specification 8) --------------------------------------------------
# (timestamp, node, value). A negative timestamp means that the register was never written.
LwwRegister = tuple[int, int, Any]
LWW_EMPTY: LwwRegister = (-1, -1, None)


def lww_join(a: LwwRegister, b: LwwRegister) -> LwwRegister:
    """Return the register with the later timestamp. The higher node number breaks a tie."""
    return a if a[:2] >= b[:2] else b


def lww_assign(state: LwwRegister, node: int, stamp: int, value: Any) -> LwwRegister:
    """Return the delta of a write to a last-write-wins register.

    The timestamp is raised above the register's current timestamp even if the clock is behind,
    because the specification requires timestamps that agree with the causal order.
    """
    return max(stamp, state[0] + 1), node, value


# ---- multi-value register (specification 10) -----------------------------------------------------
MvRegister = tuple[Version, ...]


def mv_join(a: MvRegister, b: MvRegister) -> MvRegister:
    """Join two multi-value registers by keeping the versions that no other version supersedes."""
    for version in b:
        a = vector_clock.add(a, version)[0]
    return a


def mv_assign(state: MvRegister, node: int, stamp: int, value: Any) -> MvRegister:
    """Return the delta of a write, which is one new version that supersedes all local versions."""
    seen = vector_clock.merge(version[0] for version in state)
    stamp = max(stamp, max((version[2] for version in state), default=-1) + 1)
    return (
        (
            vector_clock.advance(seen, node, vector_clock.counter(seen, node) + 1, stamp),
            value,
            stamp,
        ),
    )


def mv_values(state: MvRegister) -> list[Any]:
    """Return all concurrent values of a multi-value register, in the order of their vector
    clocks.
    """
    return [version[1] for version in state]


# ---- observed-remove set (specification 15; without tombstones: Almeida 2018, 7.4) ---------------
Dot = tuple[int, int]  # (node, sequence number), which identifies one add
# (node, sequence number, timestamp, element). Only the trial's record uses the timestamp.
Entry = tuple[int, int, int, Any]
# The dots that a replica has seen: for each node the end of its gapless prefix, and then the single
# dots above those prefixes.
Context = tuple[tuple[Dot, ...], tuple[Dot, ...]]
OrSet = tuple[tuple[Entry, ...], Context]
OR_EMPTY: OrSet = ((), ((), ()))


def context_join(a: Context, b: Context) -> Context:
    """Return the union of two sets of seen dots, in its shortest form."""
    if a == b:
        return a
    upto = dict(counter_join(a[0], b[0]))
    cloud = []
    for node, number in sorted({*a[1], *b[1]}):
        if number == upto.get(node, 0) + 1:
            upto[node] = number
        elif number > upto.get(node, 0):
            cloud.append((node, number))
    return tuple(sorted(upto.items())), tuple(cloud)


def _known_dots(context: Context, dots: set[Dot]) -> set[Dot]:
    upto, cloud = dict(context[0]), set(context[1])
    return {dot for dot in dots if dot[1] <= upto.get(dot[0], 0) or dot in cloud}


def or_join(a: OrSet, b: OrSet) -> OrSet:
    """Join two observed-remove sets.

    An entry survives if both sets have it, or if the other set has never seen it. An entry that the
    other set has seen but no longer has was removed.
    """
    mine = {(entry[0], entry[1]): entry for entry in a[0]}
    theirs = {(entry[0], entry[1]): entry for entry in b[0]}
    for dot in _known_dots(b[1], set(mine) - set(theirs)):
        del mine[dot]
    fresh = set(theirs) - set(mine)
    for dot in fresh - _known_dots(a[1], fresh):
        mine[dot] = theirs[dot]
    return tuple(mine[dot] for dot in sorted(mine)), context_join(a[1], b[1])


def _adds(state: OrSet, element: Any) -> list[Dot]:
    wanted = value_bytes(element)
    return [(entry[0], entry[1]) for entry in state[0] if value_bytes(entry[3]) == wanted]


def or_add(state: OrSet, node: int, stamp: int, element: Any) -> OrSet:
    """Return the delta that adds an element to an observed-remove set.

    The add gets the node's next dot (next_i in section 7.4), and replaces the earlier adds of the
    element that this replica has seen.
    """
    upto, cloud = state[1]
    number = 1 + max(dict(upto).get(node, 0), *(dot[1] for dot in cloud if dot[0] == node), 0)
    dots = _adds(state, element)
    return ((node, number, stamp, element),), context_join(
        ((), ()), ((), tuple(sorted([*dots, (node, number)])))
    )


def or_remove(state: OrSet, element: Any) -> OrSet:
    """Return the delta that removes the observed adds of an element. A concurrent add survives."""
    return (), context_join(((), ()), ((), tuple(_adds(state, element))))


def or_elements(state: OrSet) -> list[Any]:
    """Return the distinct elements of an observed-remove set, sorted by their encoded bytes."""
    elements = {value_bytes(entry[3]): entry[3] for entry in state[0]}
    return [elements[key] for key in sorted(elements)]
