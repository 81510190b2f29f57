"""Search for the adds and removes that each read of a set may have seen.

A `VisibilityRule` says which updates a consistency level makes visible, and
`set_consistency_levels.py` defines one rule per level. `is_satisfiable` works like a small SAT
solver. It propagates everything that the rule and the results force, guesses a remove if several
could explain a missing element, and backtracks on a contradiction.

The set is an observed-remove set (Burckhardt, "Principles of eventual consistency", 2014, section
4.3.2). A read returns the elements whose add is visible and is not observed by any visible remove.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from capray.measures.checkers.linearizability.counter_total_bounds import (
    describe_commuting_op,
    is_update,
)
from capray.measures.checkers.value_equality import canonical
from capray.measures.checkers.verdict import Evidence, Status, end_of, evidence_of
from capray.measures.checkers.weak.precedence import positions_by_invocation
from capray.record.record import Operation

State = tuple[dict[int, int], dict[int, int], int]
TAKEN_BACK = 40  # The limit on retracted guesses per level, beyond which the result is unknown.
GUESSED = (
    "elements that are gone were removed more than once, and it was not found out which "
    "removes each read can have seen"
)


class LevelResult(NamedTuple):
    """The status of one consistency level, with the evidence if it is invalid or a note on why it
    is unknown.
    """

    status: Status
    evidence: Evidence | None = None
    note: str = ""


class Contradiction(Exception):
    """The error raised if the current assumptions about visibility cannot explain the results of
    the reads.
    """

    def __init__(self, evidence: Evidence) -> None:
        super().__init__(evidence.problem)
        self.evidence = evidence


# ---- the indexed history -------------------------------------------------------------------------
class CommutingHistory:
    """The successful reads and the possibly applied updates of a set or counter history, indexed
    for the solver.

    Events are identified by their positions in the history. Updates are also numbered in order of
    invocation, so that a set of updates is a bit mask. For a counter, `seen` supplies the positions
    of the updates that each read saw.

    Attributes:
        present: For each read, the adds that its result contains.
        against: For each read, the removes of the elements that its result contains.
        lines: The events of each process, in program order.
        twice: Whether some element is added more than once.
        thin: Evidence of a read of an element that had not been added, or None.
    """

    def __init__(
        self, ops: Sequence[Operation], seen: Mapping[int, Sequence[int]] | None = None
    ) -> None:
        self.ops = ops
        self.seen = seen
        elements = self._elements_read()
        self.events = [i for i in positions_by_invocation(ops) if self._counts(i, elements)]
        self.updates = [i for i in self.events if ops[i].f != "read"]
        self.number = {i: n for n, i in enumerate(self.updates)}
        self.reads = [i for i in self.events if ops[i].f == "read"]
        self.add_of: dict[tuple[str | None, object], int] = {}
        self.adds: dict[str | None, int] = {}
        self.keys: dict[str | None, int] = {}
        self.removes: dict[int, list[int]] = {}  # The removes of each add's element.
        self.target: dict[int, int] = {}  # The add of each remove's element.
        self.twice = False
        self._number_updates()
        # Whether the results fully determine which updates each read saw.
        self.tells = not self.twice and all(ops[i].f != "remove" for i in self.updates)
        self.thin: Evidence | None = None
        self.present = {r: self._present(r) for r in self.reads}
        self.lines: dict[int, list[int]] = {}
        for i in self.events:
            self.lines.setdefault(ops[i].process, []).append(i)
        self.chains = self._chains()
        self.observed = self._observed()
        self.against = {
            r: sum(
                1 << m
                for add in iter_set_bits(bits if self.removes else 0)
                for m in self.removes.get(add, ())
            )
            for r, bits in self.present.items()
        }
        self.later = self._later()

    def _elements_read(self) -> set[object]:
        """Return the set of (key, element) pairs that successful reads returned.

        For a counter, return instead the positions in the history of the updates that some read
        saw.
        """
        if self.seen is not None:
            return {at for own in self.seen.values() for at in own}
        return {
            (op.key, canonical(element))
            for op in self.ops
            if op.f == "read" and op.type == "ok"
            for element in op.result or ()
        }

    def _counts(self, i: int, elements: set[object]) -> bool:
        """Return whether the solver must consider the operation at position `i`.

        It ignores failed operations, reads without a response, and adds with an unknown outcome
        that no read saw.
        """
        op = self.ops[i]
        if op.f == "read":
            return op.type == "ok"
        if not is_update(op) or op.type == "ok" or op.f == "remove":
            return is_update(op)
        return (i if self.seen is not None else (op.key, canonical(op.value))) in elements

    def _number_updates(self) -> None:
        for n, i in enumerate(self.updates):
            op = self.ops[i]
            self.keys[op.key] = self.keys.get(op.key, 0) | 1 << n
            if op.f != "remove":
                if self.seen is None:
                    name = op.key, canonical(op.value)
                    self.twice = self.twice or name in self.add_of
                    self.add_of[name] = n
                self.adds[op.key] = self.adds.get(op.key, 0) | 1 << n
        for n, i in enumerate(self.updates if self.seen is None else ()):
            op = self.ops[i]
            add = self.add_of.get((op.key, canonical(op.value)))
            # A remove that completed before the add began cannot cancel that add.
            if (
                op.f == "remove"
                and add is not None
                and self.ops[self.updates[add]].invoke <= end_of(op)
            ):
                self.target[n] = add
                self.removes.setdefault(add, []).append(n)

    def _present(self, read: int) -> int:
        op, present = self.ops[read], 0
        if self.seen is not None:
            return sum(1 << self.number[at] for at in self.seen[read])
        for element in op.result or ():
            n = self.add_of.get((op.key, canonical(element)))
            if n is None or self.ops[self.updates[n]].invoke > end_of(op):
                self.thin = self.thin or evidence_of(
                    self.ops,
                    [read],
                    f"process {op.process} read {element!r}, which nobody had added",
                )
            else:
                present |= 1 << n
        return present

    def _observed(self) -> int:
        """Return the bit mask of the removes whose process had read or added the element before."""
        observed = 0
        for line in self.lines.values():
            known = 0
            for i in line:
                n = self.number.get(i)
                if n is None:
                    known |= self.present[i]
                elif n in self.target:
                    observed |= (known >> self.target[n] & 1) << n
                else:
                    known |= 1 << n
        return observed

    def _chains(self) -> list[int]:
        """Divide the updates into chains, and return the bit mask of each chain.

        A chain is a group of updates that program order puts into one sequence. A process's
        acknowledged updates form one chain, and each update with an unknown outcome forms its own.
        """
        chains: dict[tuple[int, int], int] = {}
        for n, i in enumerate(self.updates):
            own = self.ops[i].process, -1 if self.ops[i].type == "ok" else n
            chains[own] = chains.get(own, 0) | 1 << n
        return list(chains.values())

    def lasts(self, bits: int) -> list[int]:
        """Return the last update of each process among the updates in the bit mask `bits`.

        Updates are returned as positions in the history. Each update with an unknown outcome counts
        as a process of its own. An event that follows the returned updates therefore follows all
        updates in `bits`.
        """
        return [
            self.updates[(bits & chain).bit_length() - 1] for chain in self.chains if bits & chain
        ]

    def firsts(self, bits: int) -> list[int]:
        """Return the first update of each process among the updates in the bit mask `bits`.

        Updates are returned as positions in the history. Each update with an unknown outcome counts
        as a process of its own.
        """
        return [
            self.updates[(bits & chain & -(bits & chain)).bit_length() - 1]
            for chain in self.chains
            if bits & chain
        ]

    def missing_adds(self, read: int) -> int:
        """Return a bit mask of the `add` operations whose elements `read` did not find in its set."""
        return self.adds.get(self.ops[read].key, 0) & ~self.present[read]

    def _later(self) -> dict[int, int]:
        """Map each read to the bit mask of the later updates of the same process."""
        out = {}
        for line in self.lines.values():
            own = 0
            for i in reversed(line):
                if i in self.number:
                    own |= 1 << self.number[i]
                else:
                    out[i] = own
        return out

    def before(self) -> dict[int, int]:
        """Map each event to the bit mask of the earlier acknowledged updates of the same process.

        Updates with an unknown outcome are left out, because they may take effect later.
        """
        out = {}
        for line in self.lines.values():
            own = 0
            for i in line:
                out[i] = own
                own |= 1 << self.number[i] if i in self.number and self.ops[i].type == "ok" else 0
        return out

    def program(self) -> list[tuple[int, int]]:
        """Return the pairs (a, b) in which b is the next operation of a's process after a.

        Operations are given by their positions in the history. An update with an unknown outcome is
        skipped as a predecessor, because it may take effect after the later operations of its
        process.
        """
        edges = []
        for line in self.lines.values():
            last = -1
            for i in line:
                if last >= 0:
                    edges.append((last, i))
                last = last if self.ops[i].type == "info" else i
        return edges


def iter_set_bits(bits: int) -> Iterator[int]:
    while bits:
        low = bits & -bits
        yield low.bit_length() - 1
        bits ^= low


# ---- the solver ----------------------------------------------------------------------------------
class VisibilityRule:
    """The base class for a consistency level, expressed as the updates that each read must see.

    `seen` maps each read to the bit mask of the updates of its key that are assumed visible so far.
    `why` explains in evidence why the level requires an update to be visible.
    """

    why = ""

    def __init__(self, story: CommutingHistory) -> None:
        self.story = story
        self.seen = dict(story.present)
        self.unseen = dict.fromkeys(story.reads, 0)  # The updates that each read cannot have seen.
        self.chosen = 0  # The removes that explain a missing element, and so observed its add.
        self.before = story.before()

    def close(self) -> None:
        """Add to `self.seen` the updates that this consistency level requires each read to see."""
        raise NotImplementedError

    def effective(self) -> int:
        """Return the bit mask of the removes that actually delete their element.

        In an observed-remove set, a remove does so only if it saw the element's add. The mask
        includes the removes for which the solver currently assumes this.
        """
        return self.story.observed | self.chosen

    def could(self, remove: int, read: int) -> bool:
        """Return whether `read` may have seen `remove`, which requires that the remove began by the
        time the read completed.
        """
        return self.story.ops[self.story.updates[remove]].invoke <= end_of(self.story.ops[read])

    def brings(self, remove: int) -> int:
        """Return the bit mask of the updates that a read must see if it sees `remove`, including
        the remove itself.
        """
        return 1 << remove

    def state(self) -> State:
        """Return a snapshot of the current assumptions, which `restore` accepts for
        backtracking.
        """
        return dict(self.seen), dict(self.unseen), self.chosen

    def restore(self, state: State) -> None:
        self.seen, self.unseen, self.chosen = dict(state[0]), dict(state[1]), state[2]

    def see(self, remove: int, read: int) -> None:
        """Assume that `read` saw `remove`, and that the remove observed the add of its element."""
        self.seen[read] |= 1 << remove
        self.chosen |= 1 << remove


def is_satisfiable(rule: VisibilityRule) -> LevelResult:
    """Search for a choice of visible updates that satisfies `rule` and explains the result of every
    read.

    After a contradiction, the latest guess is retracted and excluded. The result is unknown after
    more than `TAKEN_BACK` retractions.
    """
    guesses, taken_back = list[tuple[State, list[tuple[int, int]]]](), 0
    while True:
        try:
            open_ = propagate_constraints(rule)
            if not open_:
                return LevelResult("valid")
            guesses.append((rule.state(), _guess(rule, open_)))
        except Contradiction as broken:
            if not guesses:
                return LevelResult("invalid", broken.evidence)
            taken_back += 1
            if taken_back > TAKEN_BACK:
                return LevelResult("unknown", None, GUESSED)
            before, made = guesses.pop()
            rule.restore(before)
            read, remove = made[0]
            # Guessing for all processes at once is fast, but does not show which guess was wrong.
            # Retry the first guess alone before excluding it.
            if len(made) > 1:
                guesses.append((rule.state(), made[:1]))
                rule.see(remove, read)
            else:
                rule.unseen[read] |= 1 << remove


def propagate_constraints(rule: VisibilityRule) -> list[tuple[int, list[int]]]:
    """Add to `rule` every update that a read must have seen, without making any guess.

    Returns (read, candidate removes) for each missing element that several removes could explain.
    Raises Contradiction if the result of some read cannot be explained.
    """
    done = dict[int, tuple[int, int]]()
    while True:
        rule.close()
        effective, chosen, changed, open_ = (
            rule.effective(),
            rule.chosen,
            False,
            list[tuple[int, list[int]]](),
        )
        for read, seen in list(rule.seen.items()):
            if done.get(read) != (seen, effective):
                several = _forced(rule, read, effective)
                open_ += [(read, options) for options in several]
                done[read] = (seen, -1 if several else effective)
                changed = changed or rule.seen[read] != seen or rule.chosen != chosen
        if not changed and not (open_ and _exclude(rule)):
            return open_


def _exclude(rule: VisibilityRule) -> bool:
    """Mark the adds that a read cannot have seen, and return whether any add was newly marked.

    A read cannot have seen an add if its result lacks the element, and no remove could explain the
    absence.
    """
    story, effective, more = rule.story, rule.effective(), False
    for read, seen in rule.seen.items():
        for add in iter_set_bits(story.missing_adds(read) & ~(seen | rule.unseen[read])):
            if not any(
                rule.could(m, read) and not _spoils(rule, read, m, effective)
                for m in story.removes.get(add, ())
            ):
                rule.unseen[read] |= 1 << add
                more = True
    return more


def _guess(rule: VisibilityRule, open_: Sequence[tuple[int, list[int]]]) -> list[tuple[int, int]]:
    """Guess which removes explain some missing elements, and return the (read, remove) pairs.

    `open_` lists the reads that lack an element, each with the removes that could explain this. One
    guess is made for the first such read of each process, and is added to `rule`. The remove that
    makes the fewest other updates visible is chosen.
    """
    made: dict[int, tuple[int, int]] = {}
    for read, options in open_:
        process = rule.story.ops[read].process
        if process not in made:
            made[process] = (
                read,
                min(options, key=lambda m: ((rule.brings(m) & ~rule.seen[read]).bit_count(), m)),
            )
    for read, remove in made.values():
        rule.see(remove, read)
    return list(made.values())


def _forced(rule: VisibilityRule, read: int, effective: int) -> list[list[int]]:
    """Mark a remove as seen by `read` if nothing else explains why the read lacks an element.

    Some absent elements could be explained by several removes. The result lists these candidates,
    one list for each element. `effective` is the bit mask of the removes that saw their element's
    add, and so delete the element.
    """
    wanted = candidate_removes(rule, read, effective)
    for options in wanted:
        if len(options) == 1:
            rule.see(options[0], read)
    return [options for options in wanted if len(options) > 1]


def candidate_removes(rule: VisibilityRule, read: int, effective: int) -> list[list[int]]:
    """Return the candidate removes for each element whose absence from `read` is unexplained.

    An absence is unexplained if the read saw the element's add but no remove that cancels the add.
    `effective` is the bit mask of the removes that cancel their element's add.

    Raises Contradiction if no remove could explain an absence, or if the read returned an element
    whose remove it saw.
    """
    story, seen, gone = rule.story, rule.seen[read], 0
    adds, present = story.adds.get(story.ops[read].key, 0), story.present[read]
    for remove in iter_set_bits(seen & ~adds & effective):
        gone |= 1 << story.target[remove]
        if present >> story.target[remove] & 1:
            raise Contradiction(_removed_element_evidence(rule, read, remove))
    wanted = []
    for add in iter_set_bits(seen & adds & ~present & ~gone):
        options = [
            m
            for m in story.removes.get(add, ())
            if rule.could(m, read) and not _spoils(rule, read, m, effective)
        ]
        if not options:
            raise Contradiction(_missing_element_evidence(rule, read, add))
        wanted.append(options)
    return wanted


def _spoils(rule: VisibilityRule, read: int, remove: int, effective: int) -> bool:
    """Return whether assuming that `read` saw `remove` would contradict the read's result.

    A consistency level may require a read that sees the remove to see other updates too, such as
    the earlier updates of the removing process. There is a contradiction if one of these updates
    removes an element that the read returned, or is known to be invisible to the read. `effective`
    is the bit mask of the removes that cancel their element's add.
    """
    return bool(rule.brings(remove) & (effective & rule.story.against[read] | rule.unseen[read]))


def _missing_element_evidence(rule: VisibilityRule, read: int, add: int) -> Evidence:
    story, update = rule.story, rule.story.updates[add]
    why = ", and no remove that it can have seen explains that" if story.removes.get(add) else ""
    problem = (
        f"{describe_commuting_op(story.ops[read])}, without what it must have seen{why}: "
        f"{describe_commuting_op(story.ops[update])}; {rule.why}"
    )
    return evidence_of(story.ops, [read, update], problem)


def _removed_element_evidence(rule: VisibilityRule, read: int, remove: int) -> Evidence:
    story, update = rule.story, rule.story.updates[remove]
    op = story.ops[update]
    problem = (
        f"{describe_commuting_op(story.ops[read])}, {op.value!r} among them, whose remove by "
        f"process {op.process} it must have seen; {rule.why}"
    )
    return evidence_of(story.ops, [read, update], problem)
