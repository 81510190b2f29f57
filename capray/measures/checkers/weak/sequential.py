"""Check a history for sequential consistency.

A history is sequentially consistent if one order of all operations respects each process's program
order and explains every result (Lamport 1979). All keys must be checked together (Attiya and Welch
1994), and the problem is NP-complete (Gibbons and Korach 1997). The checker therefore tries cheap
methods first:

1. If the caller supplies the database's own version order, verify that order.
2. Check linearizability, which implies sequential consistency. This step is skipped if a process
   invokes an operation at the instant at which its previous operation completed.
3. For registers with distinct values, derive and complete an order of the writes with
   `capray.measures.checkers.weak.sequential_by_write_order`.
4. Search depth-first through the interleavings of the processes, within a budget. A legal read is
   placed at once. With distinct values, a write waits until all reads of the current value are
   placed.

An operation with an unknown outcome may take effect at any time after the earlier operations of its
process, or never.
"""

from array import array
from collections import Counter
from collections.abc import Mapping, Sequence
from itertools import pairwise
from typing import Any

from capray.measures.checkers import problem_templates as templates
from capray.measures.checkers.linearizability.check import (
    DEFAULT_BUDGET,
    MEMORY_BYTES,
    check_linearizable,
)
from capray.measures.checkers.specs.base import ILLEGAL, REGISTERS, Call, Model
from capray.measures.checkers.value_equality import canonical
from capray.measures.checkers.verdict import (
    BUDGET_NOTE,
    WITNESS_NOTE,
    Evidence,
    Verdict,
    evidence_of,
    verdict_on,
)
from capray.measures.checkers.weak.precedence import (
    NotDistinct,
    Precedence,
    positions_by_invocation,
)
from capray.measures.checkers.weak.sequential_by_write_order import (
    can_complete_write_order,
    refute_by_write_order,
    show_op,
)
from capray.record.record import Operation

# The number of search states that one guess at the write order is charged as. Both take about 50 ms
# on 1,000 operations.
_STATES_A_GUESS = 1_000


def check_sequential(
    ops: Sequence[Operation],
    model: Model,
    initial: Any = None,
    budget: int = DEFAULT_BUDGET,
    order: Sequence[Any] | None = None,
) -> Verdict:
    """Check whether a history is sequentially consistent, and return the verdict.

    The verdict is unknown if the search needs more than about `budget` states.

    `order` optionally lists the database's own version of each operation, such as a zxid, revision
    or timestamp. A larger version is later, and an operation that changed nothing has None. The
    checker tries that order first. If it does not explain the history, the checker adds a note and
    continues without it.
    """
    if model.judge is not None:
        return model.judge(ops, initial, "sequential")
    verdict = verdict_on(ops, "sequential", "", status="unknown")
    if order is not None:
        refuted = verify_order(ops, model, initial, order)
        if refuted is None:
            verdict.status, verdict.algorithm = "valid", "witness verified"
            return verdict
        verdict.note = WITNESS_NOTE + refuted.problem
    if not ties_in_a_process(ops):
        plain = check_linearizable(ops, model, initial, budget // 4)
        verdict.states = plain.states
        if plain.status == "valid":
            verdict.status, verdict.algorithm = "valid", "linearizable"
            return verdict
    saturated = None
    if model.name in REGISTERS:
        try:
            saturated = Precedence(ops, initial)
            verdict.evidence = refute_by_write_order(ops, saturated)
            if verdict.evidence is not None or can_complete_write_order(
                ops, saturated, budget // _STATES_A_GUESS
            ):
                verdict.status, verdict.algorithm = (
                    "valid" if verdict.evidence is None else "invalid",
                    "order of writes",
                )
                return verdict
        except NotDistinct, MemoryError:
            saturated = None
    search = _Search(ops, model, initial, saturated)
    verdict.status, verdict.algorithm = search.run(budget - verdict.states), "search"  # type: ignore[assignment]
    verdict.states += search.spent
    if verdict.status == "unknown":
        verdict.note = (
            verdict.note + "\n" if verdict.note else ""
        ) + f"{BUDGET_NOTE} {verdict.states} states."
    elif verdict.status == "invalid":
        verdict.evidence = Evidence(problem=templates.NO_SEQUENTIAL_ORDER)
    return verdict


def ties_in_a_process(ops: Sequence[Operation]) -> bool:
    """Return whether a process invokes an operation at the instant at which another of its
    operations completes.

    Real-time order treats the two operations as concurrent, although program order does not.
    """
    ends = Counter((op.process, op.complete) for op in ops if op.type == "ok")
    # An operation that takes no time is among the ends at its own invocation.
    return any(
        ends.get((op.process, op.invoke), 0) > (op.type == "ok" and op.complete == op.invoke)
        for op in ops
        if op.type != "fail"
    )


# ---- verifying the database's own version order --------------------------------------------------


def version_order(
    ops: Sequence[Operation], orders: Mapping[tuple[str | None, Any], Any]
) -> list[Any]:
    """Return a list with the database's version of each operation in `ops`, such as its revision.

    `orders` maps each written (key, value) to its version. An operation gets None if it is not a
    write or has no entry there. The list can be passed as `order` to `check_sequential`.
    """
    return [orders.get((op.key, op.value)) if op.f == "write" else None for op in ops]


def verify_order(
    ops: Sequence[Operation], model: Model, initial: Any, order: Sequence[Any]
) -> Evidence | None:
    """Check whether the database's own version `order` proves sequential consistency.

    Returns None if it does, and otherwise evidence of the mismatch.

    Updates take effect in the given order. Each read is placed at the earliest legal point after
    the previous operation of its process. A later point is never better, because it only restricts
    the process's next operations.
    """
    calls = [
        model.prepare(Call(op.f, op.value, op.result if op.type == "ok" else None, op.type == "ok"))
        for op in ops
    ]
    pure = [model.pure(call) for call in calls]
    for i, op in enumerate(ops):
        if op.type == "ok" and not pure[i] and order[i] is None:
            return evidence_of(ops, [i], templates.NO_VERSION.format(operation=show_op(op)))
    ranked = sorted(
        [
            i
            for i, op in enumerate(ops)
            if op.type != "fail" and not pure[i] and order[i] is not None
        ],
        key=lambda i: order[i],
    )
    if any(order[i] == order[j] for i, j in pairwise(ranked)):
        return Evidence(problem=templates.SAME_VERSION)
    states: dict[str | None, list[tuple[int, Any]]] = {}
    rank: dict[int, int] = {}
    for r, i in enumerate(ranked, 1):
        rank[i] = r
        line = states.setdefault(ops[i].key, [(0, model.start(initial))])
        after = model.step(line[-1][1], calls[i])
        if after is ILLEGAL:
            return evidence_of(
                ops, [i], templates.ILLEGAL_AT_VERSION.format(operation=show_op(ops[i]))
            )
        line.append((r, after))
    return _place_reads(ops, model, initial, calls, rank, states)


def _place_reads(
    ops: Sequence[Operation],
    model: Model,
    initial: Any,
    calls: list[Call],
    rank: dict[int, int],
    states: dict[str | None, list[tuple[int, Any]]],
) -> Evidence | None:
    at: dict[int, int] = {}
    cursor: dict[tuple[int, str | None], int] = {}
    for i in positions_by_invocation(ops):
        op = ops[i]
        now = at.get(op.process, 0)
        if i in rank:
            if rank[i] <= now:
                description = templates.BEFORE_OWN_PAST.format(operation=show_op(op))
                return evidence_of(ops, [i], description)
            if op.type == "ok":
                at[op.process] = rank[i]
            continue
        if op.type != "ok":
            continue
        line = states.setdefault(op.key, [(0, model.start(initial))])
        k = cursor.get((op.process, op.key), 0)
        while k + 1 < len(line) and line[k + 1][0] <= now:
            k += 1
        while k < len(line) and model.step(line[k][1], calls[i]) is ILLEGAL:
            k += 1
        if k == len(line):
            problem = templates.NO_MATCHING_STATE.format(operation=show_op(op))
            return evidence_of(ops, [i], problem)
        cursor[op.process, op.key] = k
        at[op.process] = max(now, line[k][0])
    return None


# ---- the search ----------------------------------------------------------------------------------


class _Search:
    """A depth-first search for a sequentially consistent interleaving of the processes.

    Each process is a chain of operations, and each operation with an unknown outcome is an optional
    chain of its own. A search state consists of the progress in each chain (`at`) and the state of
    each key (`held`).
    """

    def __init__(
        self, ops: Sequence[Operation], model: Model, initial: Any, forced: Precedence | None
    ) -> None:
        self.model = model
        self.spent = 0
        self.chains: list[list[int]] = []
        self.optional: list[bool] = []
        self.after: dict[int, list[tuple[int, int]]] = {}
        self.ops = ops
        self.calls: dict[int, Call] = {}
        self.pure: dict[int, bool] = {}
        self.place: dict[int, tuple[int, int]] = {}
        self._lay_out()
        self.keys = {
            key: k
            for k, key in enumerate({ops[i].key: None for chain in self.chains for i in chain})
        }
        self.states: list[Any] = [model.start(initial)]
        self.numbers: dict[Any, int] = {self.states[0]: 0}
        self.required = sum(
            len(chain) for chain, optional in zip(self.chains, self.optional) if not optional
        )
        self.unread: dict[tuple[int, int], list[tuple[int, int]]] = {}
        if forced is not None:
            self._take_forced(forced)

    def _lay_out(self) -> None:
        chain_of: dict[int, int] = {}
        for i in positions_by_invocation(self.ops):
            op = self.ops[i]
            if op.type == "fail":
                continue
            call = self.model.prepare(
                Call(op.f, op.value, op.result if op.type == "ok" else None, op.type == "ok")
            )
            pure = self.model.pure(call)
            if op.type == "info" and pure:
                continue
            self.calls[i], self.pure[i] = call, pure
            c = chain_of.get(op.process, -1)
            if op.type == "info":
                if c >= 0:
                    self.after.setdefault(i, []).append((c, len(self.chains[c])))
                c = len(self.chains)
                self.chains.append([])
                self.optional.append(True)
            elif c < 0:
                c = chain_of[op.process] = len(self.chains)
                self.chains.append([])
                self.optional.append(False)
            self.chains[c].append(i)
            self.place[i] = (c, len(self.chains[c]))

    def _take_forced(self, forced: Precedence) -> None:
        """Make the search respect `forced`, a partial order that every valid interleaving contains.

        The reads of each written value are also recorded in `self.unread`. The search does not
        overwrite a value until all its reads are placed, because the value is never written again.
        """
        for e, i in enumerate(forced.ops):
            for pred in forced.preds[e]:
                self.after.setdefault(i, []).append(self.place[forced.ops[pred]])
            source = forced.reads_from[e]
            if source >= 0:
                value = self._number(canonical(self.ops[forced.ops[source]].value))
                self.unread.setdefault((self.keys[self.ops[i].key], value), []).append(
                    self.place[i]
                )

    def _number(self, state: Any) -> int:
        known = self.numbers.get(state)
        if known is None:
            known = self.numbers[state] = len(self.states)
            self.states.append(state)
        return known

    def run(self, budget: int) -> str:
        """Run the search and return "valid" or "invalid", or "unknown" if the budget or the memory
        limit is reached.
        """
        at, held = array("l", [0] * len(self.chains)), array("l", [0] * len(self.keys))
        stack: list[tuple[array[int], array[int], int, list[tuple[int, int]]]] = []
        seen: set[bytes] = set()
        size = (len(at) + len(held)) * array("l").itemsize * 3 + 400
        left = self.required
        while self.spent < budget and (len(seen) + len(stack)) * size < MEMORY_BYTES:
            left -= self._take_pure(at, held)
            if not left:
                return "valid"
            choices = self._choices(at, held)
            if len(choices) > 1:
                key = at.tobytes() + held.tobytes()
                if key in seen:
                    choices = []
                else:
                    seen.add(key)
            while not choices:
                if not stack:
                    return "invalid"
                at, held, left, choices = stack.pop()
            c, state = choices.pop()
            if choices:
                stack.append((at[:], held[:], left, choices))
            i = self.chains[c][at[c]]
            at[c] += 1
            held[self.keys[self.ops[i].key]] = state
            left -= not self.optional[c]
            self.spent += 1
        return "unknown"

    def _ready(self, i: int, at: array[int]) -> bool:
        after = self.after.get(i)
        return after is None or all(at[c] >= n for c, n in after)

    def _take_pure(self, at: array[int], held: array[int]) -> int:
        """Place all read-only operations that are legal now, and return how many were placed.

        An operation can be placed only if it is the next one of its process. `at` holds each
        process's progress, and is advanced. `held` holds the state of each key.
        """
        taken, moved = 0, True
        while moved:
            moved = False
            for c, chain in enumerate(self.chains):
                while at[c] < len(chain) and self.pure[i := chain[at[c]]] and self._ready(i, at):
                    if (
                        self.model.step(
                            self.states[held[self.keys[self.ops[i].key]]], self.calls[i]
                        )
                        is ILLEGAL
                    ):
                        break
                    at[c] += 1
                    taken += 1
                    moved = True
        self.spent += taken
        return taken

    def _choices(self, at: array[int], held: array[int]) -> list[tuple[int, int]]:
        """Return the updates that can be placed next, each as (chain, new state of its key).

        A chain is the sequence of one process's operations, or a single operation with an unknown
        outcome. The list is in reverse order of preference, because the caller pops from its end.
        Completed operations are tried first, in order of invocation.
        """
        choices = []
        for c, chain in enumerate(self.chains):
            if at[c] >= len(chain) or self.pure[i := chain[at[c]]] or not self._ready(i, at):
                continue
            k = self.keys[self.ops[i].key]
            if any(at[reader] < n for reader, n in self.unread.get((k, held[k]), ())):
                continue
            after = self.model.step(self.states[held[k]], self.calls[i])
            if after is not ILLEGAL:
                choices.append((not self.optional[c], -self.ops[i].invoke, c, self._number(after)))
        choices.sort()
        return [(c, state) for _, _, c, state in choices]
