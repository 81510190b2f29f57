"""Express each consistency level as a rule on the updates that a read of a set or counter must see.

Each element may be added only once. The set is an observed-remove set: a read returns the elements
whose add is visible and is not observed by any visible remove. A result therefore depends only on
which updates are visible, and not on their order. This makes causal memory and causal convergence
equal to causal consistency.

If a level makes an add visible but the read lacks the element, the read must have seen a remove of
that element, which began before the read completed. If there is no such remove, the level is
violated. If there is exactly one, it becomes visible along with everything that the level attaches
to it. If there are several, `set_visibility_solver.py` guesses and backtracks. The result is
unknown if that takes too many attempts.

A remove certainly observed an add if its process had read or added the element before. For the
causal levels, an add in the remove's causal past counts too. For `regular`, so does an add that was
acknowledged before the remove began. In other cases both possibilities are allowed.

Sequential consistency is refuted by a cycle of forced edges, and proved by an order that explains
every result. If neither is found, the result is unknown, which can happen only with removes.

Sources: Shapiro et al., INRIA RR-7506, specification 15 (a remove cancels the adds that its source
observed, and requires "pre lookup(e)"); Burckhardt, "Principles of eventual consistency", 2014,
section 4.3.2.
"""

from collections.abc import Iterable, Sequence

from capray.measures.checkers import problem_templates as templates
from capray.measures.checkers.linearizability.counter_total_bounds import describe_commuting_op
from capray.measures.checkers.verdict import Evidence, end_of, evidence_of
from capray.measures.checkers.weak.precedence import real_time_edges
from capray.measures.checkers.weak.set_visibility_solver import (
    CommutingHistory,
    Contradiction,
    LevelResult,
    VisibilityRule,
    is_satisfiable,
    iter_set_bits,
    propagate_constraints,
)

TWICE = "an element is added twice: answers do not tell which add they saw"

NO_ORDER = "nothing refutes one order of all, and none was found"


def check_set_levels(story: CommutingHistory) -> dict[str, LevelResult] | Evidence:
    """Check a set's or counter's history against the levels that are weaker than linearizability.

    Returns the result of each level, by name. If an element is added twice, all results are
    unknown. If a read returned an element that was never added, only the evidence of that read is
    returned, because it violates every level.
    """
    if story.twice:
        return dict.fromkeys((*VISIBLE_LEVELS, "sequential"), LevelResult("unknown", None, TWICE))
    if story.thin is not None:
        return story.thin
    causal = CausalRule(story)
    by_causes = is_satisfiable(causal)
    levels = {"causal-consistency": by_causes}
    for name, rule in _KEPT_BY_CAUSES.items():
        levels[name] = by_causes if by_causes.status == "valid" else is_satisfiable(rule(story))
    levels["regular"] = is_satisfiable(RegularRule(story))
    if by_causes.status == "invalid":
        levels["sequential"] = by_causes
    else:
        levels["sequential"] = (
            _check_known_visibility(story) if story.tells else check_set_sequential(causal)
        )
    return levels


def check_regular(story: CommutingHistory) -> LevelResult:
    """Check whether every read of a set saw the updates that were acknowledged before the read
    began.
    """
    if story.twice or story.thin is not None:
        return (
            LevelResult("unknown", None, TWICE)
            if story.twice
            else LevelResult("invalid", story.thin)
        )
    return is_satisfiable(RegularRule(story))


# ---- the session guarantees, PRAM, regular -------------------------------------------------------
class ReadYourWritesRule(VisibilityRule):
    why = "read your writes: its own updates"

    def close(self) -> None:
        for read in self.seen:
            self.seen[read] |= self.before[read] & self.story.keys.get(self.story.ops[read].key, 0)


class MonotonicReadsRule(VisibilityRule):
    why = "monotonic reads: what it had seen before"

    def close(self) -> None:
        for line in self.story.lines.values():
            shown = 0
            for i in line:
                if i in self.seen:
                    self.seen[i] |= shown & self.story.keys.get(self.story.ops[i].key, 0)
                    shown |= self.seen[i]


class WritesFollowReadsRule(VisibilityRule):
    why = (
        "writes follow reads: what a process had read before it asked for something that "
        "this one has seen"
    )

    def brought(self) -> dict[int, int]:
        """Map each update to the bit mask of the updates that become visible together with it."""
        out = {}
        for line in self.story.lines.values():
            shown = 0
            for i in line:
                if i in self.seen:
                    shown |= self.seen[i]
                else:
                    out[self.story.number[i]] = shown
        return out

    def close(self) -> None:
        brought = self.brought()
        for line in self.story.lines.values():
            must = shown = 0
            for i in line:
                if i in self.seen:
                    for n in iter_set_bits(self.seen[i] & ~shown):
                        must |= brought[n]
                    shown |= self.seen[i]
                    self.seen[i] |= must & self.story.keys.get(self.story.ops[i].key, 0)


class MonotonicWritesRule(WritesFollowReadsRule):
    why = "monotonic writes: what its process had asked before something that this one has seen"

    def brought(self) -> dict[int, int]:
        return {n: self.before[i] for n, i in enumerate(self.story.updates)}

    def brings(self, remove: int) -> int:
        return 1 << remove | self.before[self.story.updates[remove]]


class PramRule(MonotonicWritesRule):
    """The rule for PRAM, which combines read your writes, monotonic reads and monotonic writes.

    A read must also not see later updates of its own process (Brzezinski et al. 2003).
    """

    why = "PRAM: its own updates, what it had seen, and what came before those in their processes"

    def close(self) -> None:
        for line in self.story.lines.values():
            past = 0
            for i in line:
                if i not in self.seen:
                    past |= 1 << self.story.number[i] if self.story.ops[i].type == "ok" else 0
                    continue
                for n in iter_set_bits(self.seen[i] & ~past):
                    past |= self.before[self.story.updates[n]] | 1 << n
                self.seen[i] |= past & self.story.keys.get(self.story.ops[i].key, 0)
                if own := self.seen[i] & self.story.later[i]:
                    later_update = self.story.updates[next(iter_set_bits(own))]
                    raise Contradiction(
                        evidence_of(
                            self.story.ops,
                            [i, later_update],
                            f"{describe_commuting_op(self.story.ops[i])}, with what it added "
                            "only later",
                        )
                    )

    def could(self, remove: int, read: int) -> bool:
        return super().could(remove, read) and not self.story.later[read] >> remove & 1


# A visibility that is causally consistent satisfies all of these levels.
_KEPT_BY_CAUSES: dict[str, type[VisibilityRule]] = {
    "PRAM": PramRule,
    "read-your-writes": ReadYourWritesRule,
    "monotonic-reads": MonotonicReadsRule,
    "monotonic-writes": MonotonicWritesRule,
    "writes-follow-reads": WritesFollowReadsRule,
}
VISIBLE_LEVELS = ("causal-consistency", *_KEPT_BY_CAUSES, "regular")


class RegularRule(VisibilityRule):
    why = "acknowledged before it asked"

    def __init__(self, story: CommutingHistory) -> None:
        super().__init__(story)
        ended = sorted((end_of(story.ops[i]), n) for n, i in enumerate(story.updates))
        self.done, done, at = {}, 0, 0
        for i in story.events:
            while at < len(ended) and ended[at][0] < story.ops[i].invoke:
                done |= 1 << ended[at][1]
                at += 1
            self.done[i] = done

    def close(self) -> None:
        for read in self.seen:
            self.seen[read] |= self.done[read] & self.story.keys.get(self.story.ops[read].key, 0)

    def effective(self) -> int:
        late = sum(
            1 << m
            for m, add in self.story.target.items()
            if self.done[self.story.updates[m]] >> add & 1
        )
        return super().effective() | late


# ---- causal and sequential consistency -----------------------------------------------------------
class CausalRule(VisibilityRule):
    """The rule that a read sees its causal past, which is the closure of program order and
    visibility.

    `past` maps each event to the bit mask of the updates that causally precede it.
    """

    why = "it is in its causal past"

    def __init__(self, story: CommutingHistory) -> None:
        super().__init__(story)
        self.past: dict[int, int] = {}

    def edges(self) -> list[tuple[int, int]]:
        story = self.story
        edges_of = story.program()
        edges_of += [(i, read) for read, seen in self.seen.items() for i in story.lasts(seen)]
        return edges_of + [
            (story.updates[story.target[m]], story.updates[m]) for m in iter_set_bits(self.chosen)
        ]

    def close(self) -> None:
        self.past = compute_predecessors(self.story, self.edges())
        for read in self.seen:
            self.seen[read] |= self.past[read] & self.story.keys.get(self.story.ops[read].key, 0)

    def effective(self) -> int:
        return sum(
            1 << m
            for m, add in self.story.target.items()
            if self.past[self.story.updates[m]] >> add & 1
        )

    def could(self, remove: int, read: int) -> bool:
        """Return whether `read` may have seen `remove`.

        It cannot have if the remove began after the read completed, or if the remove causally
        follows a later update of the reading process.
        """
        return super().could(remove, read) and not self.story.later[read] & self.brings(remove)

    def brings(self, remove: int) -> int:
        return self.past[self.story.updates[remove]] | 1 << remove


def compute_predecessors(
    story: CommutingHistory, edges: Iterable[tuple[int, int]], every: bool = False
) -> dict[int, int]:
    """Return a map from each operation to a bit mask of the updates that precede it.

    Each edge (a, b) in `edges` puts operation a before operation b, and precedence is transitive.
    Operations are given by their positions in the history, and bit n stands for update number n.

    If `every` is true, the masks include reads too, and bit n stands for position n. Raises
    Contradiction if the edges form a cycle.
    """
    into: dict[int, set[int]] = {i: set() for i in story.events}
    out: dict[int, list[int]] = {i: [] for i in story.events}
    for a, b in edges:
        if a not in into[b]:
            into[b].add(a)
            out[a].append(b)
    waits = {i: len(before) for i, before in into.items()}
    ready, past = [i for i in story.events if not waits[i]], {}
    for i in ready:
        past[i] = 0
        for a in into[i]:
            own = a if every else story.number.get(a, -1)
            past[i] |= past[a] | (1 << own if own >= 0 else 0)
        for follower in out[i]:
            waits[follower] -= 1
            if not waits[follower]:
                ready.append(follower)
    if len(ready) < len(story.events):
        raise Contradiction(_cycle(story, into, waits))
    return past


def _cycle(story: CommutingHistory, into: dict[int, set[int]], waits: dict[int, int]) -> Evidence:
    walked: dict[int, int] = {}
    i = next(i for i in story.events if waits[i])
    while i not in walked:
        walked[i] = len(walked)
        i = next(a for a in into[i] if waits[a])
    ring = [event for event, place in walked.items() if place >= walked[i]][::-1]
    steps = " -> ".join(describe_commuting_op(story.ops[event]) for event in ring[:8])
    return evidence_of(story.ops, ring, templates.DEPENDENCY_CYCLE.format(steps=steps))


def check_set_sequential(causal: CausalRule) -> LevelResult:
    """Check the history of a set with removes for sequential consistency.

    `causal` is the solver's state after the check of causal consistency. It holds the history and
    the updates that each read is assumed to have seen. These assumptions include guesses, so they
    are used only to look for a valid order. A violation is reported only if it follows without any
    guess.
    """
    story, forced = causal.story, CausalRule(causal.story)
    try:
        propagate_constraints(forced)
        order = _forced_edges(forced)
    except Contradiction as broken:
        return LevelResult("invalid", broken.evidence)
    latest = RegularRule(story)
    # Try two candidates: reads that saw as little as causality allows, and reads that saw every
    # acknowledged update.
    for rule in [causal, *([latest] if is_satisfiable(latest).status == "valid" else [])]:
        seen = [(i, read) for read in story.reads for i in story.lasts(rule.seen[read])]
        unseen = [
            (read, i)
            for read in story.reads
            for i in story.firsts(story.missing_adds(read) & ~rule.seen[read])
        ]
        try:
            past = compute_predecessors(story, [*order, *seen, *unseen, *_kept(causal)], every=True)
        except Contradiction:
            continue
        if _explains(story, sorted(story.events, key=lambda i: past[i].bit_count())):
            return LevelResult("valid")
    return LevelResult("unknown", None, NO_ORDER)


def check_set_linearizable(story: CommutingHistory) -> LevelResult:
    """Check the history of a set or counter for linearizability.

    Call this only if it is known exactly which updates each read saw, as in a set with distinct
    elements and no removes.
    """
    return _check_known_visibility(story, real_time_edges(story.ops, story.events))


def _check_known_visibility(
    story: CommutingHistory, more: Sequence[tuple[int, int]] = ()
) -> LevelResult:
    """Check whether one order of all events fits the updates that each read is known to have seen.

    In that order, each update must precede the reads of its key that saw it, and follow the other
    reads. The order must also respect program order and the edges in `more`.
    """
    edges = [*story.program(), *more]
    for read in story.reads:
        edges += [(i, read) for i in story.lasts(story.present[read])]
        edges += [(read, i) for i in story.firsts(story.missing_adds(read))]
    try:
        compute_predecessors(story, edges)
    except Contradiction as broken:
        return LevelResult("invalid", broken.evidence)
    return LevelResult("valid")


def _kept(rule: VisibilityRule) -> list[tuple[int, int]]:
    """Return pairs (read, remove) in which the read must precede the remove.

    A read that returned an element must have happened before that element was removed. Only removes
    that saw their element's add count, because other removes have no effect.
    """
    story, effective = rule.story, rule.effective()
    return [
        (read, i) for read in story.reads for i in story.firsts(story.against[read] & effective)
    ]


def _forced_edges(rule: CausalRule) -> list[tuple[int, int]]:
    """Return edges that every sequentially consistent order of a set's history must contain."""
    story = rule.story
    edges = {*rule.edges(), *_kept(rule)}
    while True:
        past, more = compute_predecessors(story, edges, every=True), set()
        for read in story.reads:
            after = 0
            for add in iter_set_bits(story.missing_adds(read)):
                i, options = story.updates[add], story.removes.get(add, ())
                left = [
                    story.updates[m]
                    for m in options
                    if rule.could(m, read) and not past[story.updates[m]] >> read & 1
                ]
                if not left:
                    after |= 1 << add
                elif past[read] >> i & 1 and len(left) == 1:
                    more |= {(i, left[0]), (left[0], read)}
            more.update((read, i) for i in story.firsts(after))
        if more <= edges:
            return list(edges)
        edges |= more


def _explains(story: CommutingHistory, order: Sequence[int]) -> bool:
    """Return whether running the operations in `order` on a sequential set reproduces the result of
    every read.
    """
    held: dict[str | None, int] = {}
    for i in order:
        op, n = story.ops[i], story.number.get(i)
        if n is None:
            if held.get(op.key, 0) != story.present[i]:
                return False
        elif n in story.target:
            held[op.key] = held.get(op.key, 0) & ~(1 << story.target[n])
        elif op.f != "remove":
            held[op.key] = held.get(op.key, 0) | 1 << n
    return True
