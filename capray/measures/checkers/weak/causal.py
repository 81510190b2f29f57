"""Check registers with distinct written values for causal consistency and PRAM.

Causal order is the transitive closure of program order and reads-from. Bouajjani, Enea, Guerraoui
and Hamza ("On verifying causal consistency", POPL 2017, tables 2 and 3) show that each variant of
causal consistency holds exactly if certain bad patterns are absent:

- Causal consistency (CC) forbids a cycle in causal order (CyclicCO), a read of an unwritten value
  (ThinAirRead), and a read of a value that was overwritten in the read's causal past (WriteCORead,
  or WriteCOInitRead for the initial value).
- Causal convergence (CCv) also requires that all processes agree on one order of concurrent writes
  (CyclicCF).
- Causal memory (CM, Ahamad et al. 1995) requires CC and that each process keeps to one order of the
  writes, which may differ between processes (CyclicHB and WriteHBInitRead).

capray's level "causal" is CM. Neither CM nor CCv implies the other.

PRAM (pipelined RAM, or FIFO consistency) requires that each process sees all writes in some order
that respects each writer's program order. It is checked like CM, but with the reads of only one
process at a time. CM implies PRAM, whereas CC and PRAM are incomparable. Sources: Lipton and
Sandberg, "PRAM: a scalable shared memory", 1988; Wei, Huang, Cao and Lu, "Verifying pipelined-RAM
consistency over read/write traces of data replicas", IEEE TPDS 2016.
"""

from collections.abc import Sequence
from typing import Any

from capray.measures.checkers import problem_templates as templates
from capray.measures.checkers.verdict import Evidence, Verdict, evidence_of, verdict_on
from capray.measures.checkers.weak.precedence import INITIAL, NotDistinct, Precedence
from capray.record.record import Operation

CAUSAL = ("causal", "causal-convergence", "causal-consistency")
_NAMES = {
    "causal": "causal memory (CM)",
    "causal-convergence": "causal convergence (CCv)",
    "causal-consistency": "causal consistency (CC)",
}
_PATTERNS = "bad patterns"
_MOST_ROUNDS = 10_000


def check_causal(
    ops: Sequence[Operation], initial: Any = None, consistency: str = "causal"
) -> Verdict:
    """Check a register history for one variant of causal consistency, and return the verdict.

    `consistency` is "causal" (causal memory), "causal-convergence" or "causal-consistency".

    The verdict is `unknown` if written values repeat or the vector clocks would need too much
    memory.
    """
    return check_causal_levels(ops, initial, (consistency,))[consistency]


def check_causal_levels(
    ops: Sequence[Operation], initial: Any = None, wanted: Sequence[str] = CAUSAL
) -> dict[str, Verdict]:
    """Return a verdict for each causal level in `wanted`, computing the causal order only once."""
    try:
        order = Precedence(ops, initial)
        common = _causal_consistency(ops, order)
        checks = {
            "causal": _find_memory_violation,
            "causal-convergence": _find_convergence_violation,
        }
        verdicts = {
            name: checks[name](ops, order) if common is None and name in checks else common
            for name in wanted
        }
    except (NotDistinct, MemoryError) as error:
        return {
            name: verdict_on(
                ops,
                name,
                _PATTERNS,
                status="unknown",
                note=f"capray cannot decide {_NAMES[name]}, because {error}.",
            )
            for name in wanted
        }
    return {
        name: verdict_on(
            ops,
            name,
            _PATTERNS,
            proof,
            note=f"The level is {_NAMES[name]} of Bouajjani et al. (2017).",
        )
        for name, proof in verdicts.items()
    }


def explain_cycle(ops: Sequence[Operation], pattern: str, positions: Sequence[int]) -> Evidence:
    """Return evidence of the violation named `pattern`, such as CyclicCO.

    `positions` lists the offending operations by their indexes in `ops`. The evidence's text joins
    them with arrows in that order.
    """
    steps = " -> ".join(_show(ops[i]) for i in positions)
    return evidence_of(
        ops, sorted(positions), templates.BAD_PATTERN.format(pattern=pattern, steps=steps)
    )


def _show(op: Operation) -> str:
    name = "" if op.key is None else f"{op.key}="
    return f"process {op.process} {op.f} {name}{op.result if op.f == 'read' else op.value!r}"


def _causal_consistency(ops: Sequence[Operation], order: Precedence) -> Evidence | None:
    """Return evidence of a violation of causal consistency (CC), or None.

    The function looks for the four bad patterns of CC. It also computes the vector clocks of
    `order`, which the other checks need.
    """
    if order.thin:
        return explain_cycle(ops, templates.THIN_AIR_READ, order.thin[:1])
    cycle = order.close()
    if cycle:
        return explain_cycle(
            ops,
            templates.CYCLIC_CO,
            [order.ops[e] for e in cycle],
        )
    for r in order.order:
        source = order.reads_from[r]
        if order.is_write[r]:
            continue
        for w in order.last_writes(r):
            if source == INITIAL:
                return explain_cycle(
                    ops,
                    templates.WRITE_CO_INIT_READ,
                    [order.ops[w], order.ops[r]],
                )
            if w != source and order.precedes(source, w):
                return explain_cycle(
                    ops,
                    templates.WRITE_CO_READ,
                    [order.ops[e] for e in (source, w, r)],
                )
    return None


def _find_convergence_violation(ops: Sequence[Operation], order: Precedence) -> Evidence | None:
    """Return evidence that no single order of the writes explains all reads (CyclicCF), or None.

    If a write of x=1 causally precedes a read that returned x=2, it must come before the write of
    x=2. There is a violation if such constraints form a cycle with the causal order `order`.
    """
    other = order.copy()
    new = [
        _order_before_source(order, other, r)
        for r in range(len(order.ops))
        if order.reads_from[r] >= 0
    ]
    if not any(new):
        return None
    cycle = other.close()
    return (
        explain_cycle(
            ops,
            templates.CYCLIC_CF,
            [order.ops[e] for e in cycle],
        )
        if cycle
        else None
    )


def _order_before_source(seen: Precedence, into: Precedence, r: int) -> bool:
    """Add the ordering of writes that one read implies, and return whether any edge was new.

    If a write of x=1 precedes a read that returned x=2, it must also precede the write of x=2. `r`
    is the read's event number. The partial order `seen` says which writes precede the read, and the
    new edges are added to the partial order `into`.
    """
    source, new = seen.reads_from[r], False
    for w in seen.last_writes(r):
        if w != source and not seen.precedes(w, source) and w not in into.preds[source]:
            into.preds[source].append(w)
            new = True
    return new


def _find_memory_violation(ops: Sequence[Operation], order: Precedence) -> Evidence | None:
    """Return evidence of a violation of causal memory (CyclicHB or WriteHBInitRead), or None.

    The reads of all processes are checked together first. If that finds no violation, no single
    process has one, so the slower check of each process is skipped.
    """
    reads = _reads_by_process(order)
    if (
        find_happens_before_violation(ops, order, [e for own in reads.values() for e in own])
        is None
    ):
        return None
    for own in reads.values():
        cycle = find_happens_before_violation(ops, order, own)
        if cycle is not None:
            return cycle
    return None


def _reads_by_process(order: Precedence) -> dict[int, list[int]]:
    reads: dict[int, list[int]] = {}
    for e in range(len(order.ops)):
        if not order.is_write[e]:
            reads.setdefault(order.chain[e], []).append(e)
    return reads


def find_happens_before_violation(
    ops: Sequence[Operation], order: Precedence, reads: list[int]
) -> Evidence | None:
    """Return evidence that no order of the writes explains all of `reads`, or None.

    `reads` lists event numbers of the partial order `order`, on which `close()` must have been
    called. If a write of x=1 precedes a read that returned x=2, it must also precede the write of
    x=2. Such edges are added to a copy of `order` until nothing changes or a cycle appears.
    """
    view = order.copy()
    for _ in range(_MOST_ROUNDS):
        for r in reads:
            if view.reads_from[r] == INITIAL and (before := view.last_writes(r)):
                return explain_cycle(
                    ops,
                    templates.WRITE_HB_INIT_READ,
                    [order.ops[before[0]], order.ops[r]],
                )
        new = [_order_before_source(view, view, r) for r in reads if view.reads_from[r] >= 0]
        if not any(new):
            return None
        cycle = view.close()
        if cycle:
            return explain_cycle(ops, templates.CYCLIC_HB, [order.ops[e] for e in cycle])
    raise MemoryError("happened-before did not settle")


def check_pram(
    ops: Sequence[Operation], initial: Any = None, memory: Verdict | None = None
) -> Verdict:
    """Check a register history for PRAM consistency. The verdict is `unknown` if written values
    repeat.

    Pass the verdict on causal memory as `memory` to avoid computing it again.
    """
    memory = check_causal(ops, initial) if memory is None else memory
    verdict = verdict_on(ops, "PRAM", "closure by process", status=memory.status)
    if memory.status != "invalid":
        verdict.note = "implied by causal memory" if memory.status == "valid" else memory.note
        return verdict
    try:
        verdict.evidence = _find_pram_violation(ops, Precedence(ops, initial))
    except (NotDistinct, MemoryError) as error:
        verdict.status, verdict.note = "unknown", str(error)
        return verdict
    verdict.status = "invalid" if verdict.evidence is not None else "valid"
    return verdict


def _find_pram_violation(ops: Sequence[Operation], order: Precedence) -> Evidence | None:
    if order.thin:
        return explain_cycle(ops, templates.THIN_AIR_READ, order.thin[:1])
    for own in _reads_by_process(order).values():
        view = order.copy()
        mine = set(own)
        view.preds = [
            edges if order.is_write[e] or e in mine else [] for e, edges in enumerate(view.preds)
        ]
        cycle = view.close()
        evidence = (
            explain_cycle(ops, templates.CYCLIC_HB, [order.ops[e] for e in cycle])
            if cycle
            else find_happens_before_violation(ops, view, own)
        )
        if evidence is not None:
            return evidence
    return None
