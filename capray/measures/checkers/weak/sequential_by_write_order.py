"""Decide sequential consistency of registers with distinct values by ordering each key's writes.

Two rules derive edges from program order and reads-from. For writes w and w' of the same key:

- If w precedes a read of w', then w precedes w'.
- If w precedes w', then every read of w precedes w'.

Applying the rules until nothing changes is called saturation (Gibbons and Korach 1997; Biswas and
Enea, "On the complexity of checking transactional consistency", OOPSLA 2019). A cycle refutes
sequential consistency. Conversely, a total order of each key's writes that saturates without a
cycle proves it (Shasha and Snir 1988). This module tries to guess such an order, and
`sequential.py` falls back to a search if the guess fails.
"""

from collections.abc import Sequence
from itertools import pairwise

from capray.measures.checkers import problem_templates as templates
from capray.measures.checkers.verdict import Evidence, evidence_of
from capray.measures.checkers.weak.precedence import INITIAL, Precedence, real_time_edges
from capray.record.record import Operation

_MOST_ROUNDS = 1_000
_MOST_GUESSES = 200


def refute_by_write_order(ops: Sequence[Operation], order: Precedence) -> Evidence | None:
    """Return evidence that the history is not sequentially consistent, or None if none is found.

    The function adds to `order` all edges that the module's two rules derive. The evidence is a
    cycle, or a read of a value that was never written.
    """
    if order.thin:
        i = order.thin[0]
        return evidence_of(ops, [i], templates.NEVER_WRITTEN.format(read=show_op(ops[i])))
    _initial_first(order)
    cycle = _saturate(order)
    if not cycle:
        return None
    shown = [order.ops[e] for e in cycle]
    steps = " -> ".join(show_op(ops[i]) for i in shown)
    return Evidence(
        problem=templates.DEPENDENCY_CYCLE.format(steps=steps),
        operations=shown,
        offending=shown,
    )


def show_op(op: Operation) -> str:
    """Describe an operation for evidence, with its key, value, process and invocation time."""
    return (
        f"{op.f} {op.key or ''} {op.result if op.value is None else op.value!r} by process "
        f"{op.process} at {op.invoke}"
    )


def can_complete_write_order(
    ops: Sequence[Operation], order: Precedence, guesses: int = _MOST_GUESSES
) -> bool:
    """Try to guess a valid total order of each key's writes, and return whether that succeeded.

    True proves sequential consistency, but False proves nothing. `order` holds the edges that are
    already certain, and `guesses` limits the rounds of guessing.

    Writes are ordered by real time and then by invocation. This succeeds for most real histories,
    because databases usually apply writes in order of arrival even if their reads are stale.
    """
    guess = order.copy()
    event = {i: e for e, i in enumerate(order.ops)}
    for chains in order.writes.values():
        writes = [order.ops[w] for chain in chains.values() for w in chain]
        for before, after in real_time_edges(ops, writes):
            guess.preds[event[after]].append(event[before])
    if _saturate(guess):
        guess = order.copy()
        guess.close()
    for _ in range(min(guesses, _MOST_GUESSES)):
        open_pairs = _undecided(guess)
        if not open_pairs:
            return True
        trial = _most_of(guess, open_pairs) or _with(guess, [open_pairs[0][::-1]])
        if trial is None:
            return False
        guess = trial
    return False


def _most_of(guess: Precedence, pairs: list[tuple[int, int]]) -> Precedence | None:
    """Return a copy of the partial order `guess`, extended by some of `pairs` without a cycle.

    Each pair (a, b) puts write a before write b. The function tries all pairs, then the first half,
    then the first quarter, and so on, and returns the first success. It halves because an attempt
    costs the same for any number of pairs. Returns None if even the first pair causes a cycle.
    """
    size = len(pairs)
    while size:
        trial = _with(guess, pairs[:size])
        if trial is not None:
            return trial
        size //= 2
    return None


def _undecided(guess: Precedence) -> list[tuple[int, int]]:
    """Return pairs of writes to the same key that the partial order `guess` leaves unordered.

    Not all such pairs are returned. Each key's writes are sorted topologically, and only adjacent
    writes are paired.
    """
    rank = {e: r for r, e in enumerate(guess.order)}
    pairs = []
    for chains in guess.writes.values():
        line = sorted([w for writes in chains.values() for w in writes], key=rank.__getitem__)
        pairs += [(a, b) for a, b in pairwise(line) if not guess.precedes(a, b)]
    return pairs


def _with(guess: Precedence, pairs: list[tuple[int, int]]) -> Precedence | None:
    trial = guess.copy()
    for a, b in pairs:
        trial.preds[b].append(a)
    return None if _saturate(trial) else trial


def _saturate(order: Precedence) -> list[int]:
    """Add to `order` every edge between reads and writes that sequential consistency requires.

    The two rules in the module's docstring are applied until they give no new edge. Returns the
    events of a cycle if one appears, and [] otherwise.
    """
    for _ in range(_MOST_ROUNDS):
        cycle = order.close()
        if cycle:
            return cycle
        new = [_force(order, e) for e in range(len(order.ops))]
        if not any(new):
            return []
    raise MemoryError("the forced order did not settle")


def _initial_first(order: Precedence) -> None:
    """Order each read of an initial value before every write to the same key."""
    for r in range(len(order.ops)):
        if order.reads_from[r] == INITIAL:
            for writes in order.writes.get(order.key[r], {}).values():
                order.preds[writes[0]].append(r)


def _force(order: Precedence, e: int) -> bool:
    new = False
    if order.is_write[e]:
        for w in order.last_writes(e):
            for r in order.readers.get(w, ()):
                if r != e and not order.precedes(r, e) and r not in order.preds[e]:
                    order.preds[e].append(r)
                    new = True
    elif order.reads_from[e] >= 0:
        source = order.reads_from[e]
        for w in order.last_writes(e):
            if w != source and not order.precedes(w, source) and w not in order.preds[source]:
                order.preds[source].append(w)
                new = True
    return new
