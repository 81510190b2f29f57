"""Check a history of transactions against every isolation level.

`isolation` is the entry point. It infers the initial values, collects the dependencies of each key,
and looks for anomalies and dependency cycles. If reads do not reveal the order of some writes, it
searches for an order without a cycle. If a value was written more than once, it tries each writer
that a read may have seen. If there are too many combinations, it tries only the most likely
writers, and levels may stay unknown.

A violation of one level also violates all stronger levels. Each verdict therefore shows the
evidence against the weakest violated level. In this package, a knot is a strongly connected
component of the dependency graph.
"""

import math
from collections import Counter, defaultdict
from collections.abc import Hashable, Iterator, Sequence
from itertools import product
from typing import Any

import msgspec

from capray.measures.checkers.linearizability.check import DEFAULT_BUDGET
from capray.measures.checkers.transactions.anomalies import (
    ANOMALIES,
    LADDER,
    NOBODY,
    RW,
    SESSION,
    SESSION_LADDER,
    SESSION_SNAPSHOT,
    STRICT,
    DependencyFacts,
    Edge,
    Level,
    NonCycleAnomaly,
    classify_cycle,
)
from capray.measures.checkers.transactions.cycles import CycleFinder, DependencyGraph
from capray.measures.checkers.transactions.lists import ListKey
from capray.measures.checkers.transactions.micro_ops import APPEND, WRITE, Use, by_key
from capray.measures.checkers.transactions.registers import MOST_WRITERS, RegisterKey
from capray.measures.checkers.transactions.strict_serializable import check_strict_serializable
from capray.measures.checkers.transactions.version_order_search import VersionOrderSearch
from capray.measures.checkers.value_equality import canonical
from capray.measures.checkers.verdict import (
    AT_LEAST,
    LOST_UPDATE,
    Evidence,
    Link,
    Status,
    Verdict,
    evidence_of,
)
from capray.measures.checkers.weak.sequential import ties_in_a_process
from capray.record.record import Operation

CIRCLES = "circles"
# The limit on transactions times ways of matching reads with writers, if values repeat.
_MOST_TRIED = 20_000
# The search may take this many steps per transaction in addition to its budget.
_STEPS_A_TRANSACTION = 50
_EITHER_WAY = (
    "No read shows the order of some writes. Every possible order has a "
    "dependency cycle, and the evidence shows one of them."
)
_REPEATED = (
    "Some values are written more than once, so a read does not identify its writer. "
    "Give each write a unique value or a version."
)
_ANY_WRITER = (
    "Some values are written more than once. Every way to match reads with "
    "writes has an anomaly, and the evidence shows one of them."
)
_RANKS = {"invalid": 0, "unknown": 1, "valid": 2}
Key = ListKey | RegisterKey


class Isolation(msgspec.Struct):
    """The verdicts of a history of transactions on all isolation levels.

    Attributes:
        strongest: The strongest level that holds, prefixed with "at least" if a stronger level is
            undecided. If no level was shown to hold, it is "none" or "unknown".
        levels: The verdicts, the strongest level first.
        anomalies: The number of anomalies of each kind. Cycles that share transactions count once.
        initial: The initial values that were inferred for registers, by key.
    """

    strongest: str
    levels: list[Verdict]
    anomalies: dict[str, int]
    initial: dict[str, Any] = {}

    def verdict(self, level: str) -> Verdict:
        return next(verdict for verdict in self.levels if verdict.consistency == level)


def isolation(
    ops: Sequence[Operation],
    initial: Any = None,
    budget: int = DEFAULT_BUDGET,
    guess: bool = True,
    session_snapshot: bool = False,
) -> Isolation:
    """Check a history of transactions against every isolation level.

    Args:
        ops: The transactions.
        initial: The initial value of all registers, or a dict of initial values by key.
        budget: The number of steps that the search for an order of the writes may take.
        guess: Whether to infer initial values if `initial` is None. A value qualifies if no
            transaction wrote it and it was read before any write of its key completed. Nothing is
            inferred if a read returned an unwritten null.
        session_snapshot: Whether to check strong-session-snapshot-isolation too. `strongest` never
            names that level, because it is not comparable with serializable.

    Raises:
        InputError: A transaction is malformed.

    Example:
        >>> def txn(process, *steps):
        ...     times = {"invoke": 0, "complete": 9, "key": None, "result": None}
        ...     return Operation(process=process, f="txn", value=list(steps), type="ok", **times)
        >>> ann = txn(0, ["r", "bob", "on call"], ["w", "ann", "at home"])
        >>> bob = txn(1, ["r", "ann", "on call"], ["w", "bob", "at home"])
        >>> found = isolation([ann, bob])
        >>> found.strongest, found.anomalies
        ('snapshot-isolation', {'write skew': 1})
    """
    keys = [_key_of(key, uses, ops) for key, uses in by_key(ops).items()]
    registers = [key for key in keys if isinstance(key, RegisterKey)]
    guessed = _infer_initial_values(registers) if guess and initial is None else {}
    first = {key.key: guessed.get(key.key, _initial_of(initial, key.key)) for key in registers}
    for register in registers:
        register.begin_with(first[register.key])
    judged = _judge(ops, keys, first, budget, LADDER)
    levels = [judged.verdict(level) for level in LADDER]
    strongest = _strongest(levels)
    if session_snapshot:
        _, stronger, _, weaker, *_ = levels
        if stronger.status == "valid" or weaker.status == "invalid":
            verdict = stronger if stronger.status == "valid" else weaker
        else:
            verdict = _judge(ops, keys, first, budget, SESSION_LADDER).verdict(SESSION_SNAPSHOT)
        levels.insert(3, msgspec.structs.replace(verdict, consistency=SESSION_SNAPSHOT.name))
    inferred = {str(key): value for key, value in guessed.items()}
    return Isolation(strongest, levels, dict(judged.anomalies), inferred)


def _judge(
    ops: Sequence[Operation],
    keys: Sequence[Key],
    first: dict[Hashable, Any],
    budget: int,
    ladder: Sequence[Level],
) -> IsolationChecker:
    """Check every isolation level in `ladder`, and return the checker that holds the verdicts.

    `first` holds the initial value of each register.
    """
    registers = [key for key in keys if isinstance(key, RegisterKey)]
    ambiguous = [read for key in registers for read in key.reads if len(read.writers) > 1]
    for read in ambiguous:
        read.writer = None  # An earlier call may have left a guess here.
    judged = IsolationChecker(ops, keys, budget, ladder)
    if ambiguous:
        _read_every_way(judged, registers, first)
    return judged


def _key_of(key: Hashable, uses: Sequence[Use], ops: Sequence[Operation]) -> Key:
    verbs = {verb for _, verb, _ in uses}
    is_read_as_list = WRITE not in verbs and any(isinstance(step[2], list) for _, _, step in uses)
    return (ListKey if APPEND in verbs or is_read_as_list else RegisterKey)(key, uses, ops)


def _initial_of(initial: Any, key: Hashable) -> Any:
    return initial.get(str(key).lstrip(":")) if isinstance(initial, dict) else initial


def _infer_initial_values(registers: Sequence[RegisterKey]) -> dict[Hashable, Any]:
    unwritten = {register.key: register.found_first() for register in registers}
    if any(None in values for values in unwritten.values()):
        return {}
    guessed = {key: values[0] for key, values in unwritten.items() if values}
    if len(set(map(canonical, guessed.values()))) != 1:
        return guessed
    # All keys whose initial value was seen share it, so a key that was first read late has it too.
    # If one key alone shows the value, it only explains reads that no write explains.
    common, is_shared = next(iter(guessed.values())), len(guessed) > 1
    for register in registers:
        reads = register.reads if is_shared else register.unwritten_reads()
        if any(read.mark == canonical(common) for read in reads):
            guessed.setdefault(register.key, common)
    return guessed


def _strongest(levels: Sequence[Verdict]) -> str:
    unsure = AT_LEAST if any(verdict.status == "unknown" for verdict in levels) else ""
    held = next((verdict.consistency for verdict in levels if verdict.status == "valid"), "")
    if held:
        return unsure + held
    return "unknown" if unsure else "none"


class IsolationChecker:
    """A check of the isolation levels in `ladder`, which runs when the object is constructed.

    Reads whose writer is not known are ignored.
    """

    def __init__(
        self,
        ops: Sequence[Operation],
        keys: Sequence[Key],
        budget: int,
        ladder: Sequence[Level] = LADDER,
    ) -> None:
        self.ops, self.keys, self.budget, self.ladder = ops, keys, budget, ladder
        self.status: dict[Level, Status] = dict.fromkeys(self.ladder, "valid")
        self.evidence: dict[Level, Evidence] = {}
        self.notes: dict[Level, str] = {}
        self.anomalies: Counter[str] = Counter()
        self.steps = 0
        self.facts = facts = DependencyFacts(ops, _happened(ops, keys))
        for key in keys:
            key.tell(facts)
        self.members = [at for at, happened in enumerate(facts.happened) if happened]
        facts.edges += _sessions(ops, self.members)
        self._take_findings()
        self._find_circles()
        self._try_orders()

    def verdict(self, level: Level) -> Verdict:
        broken = [
            candidate
            for candidate in self.ladder[self.ladder.index(level) :]
            if self.status[candidate] == "invalid"
        ]
        weakest = next(
            (candidate for candidate in reversed(broken) if candidate in self.evidence), level
        )
        return Verdict(
            status=self.status[level],
            consistency=level.name,
            algorithm=CIRCLES,
            ops=len(self.ops),
            keys=len(self.keys),
            states=self.steps,
            note=self.notes.get(weakest, ""),
            evidence=self.evidence.get(weakest) if broken else None,
        )

    def refute(self, level: Level, evidence: Evidence) -> None:
        self.status.update(dict.fromkeys(self.ladder[: self.ladder.index(level) + 1], "invalid"))
        self.evidence.setdefault(level, evidence)

    def _take_findings(self) -> None:
        firsts: dict[str, NonCycleAnomaly] = {}
        for finding in {
            anomaly_found[:2]: anomaly_found for anomaly_found in self.facts.findings
        }.values():
            self.anomalies[finding.name] += 1
            firsts.setdefault(finding.name, finding)
        for name, anomaly in ANOMALIES.items():
            if name in firsts and anomaly.breaks is not None:
                self.refute(anomaly.breaks, _of_finding(self.ops, firsts[name]))

    def _find_circles(self) -> None:
        """Mark each isolation level whose dependency graph has a cycle as invalid.

        The cycles are also counted in `self.anomalies`. To save time, only transactions that lie on
        a cycle under strict serializability are examined, because that level's graph has the edges
        of all other levels.
        """
        ops, edges = self.ops, self.facts.edges
        strictest = DependencyGraph(ops, self.members, edges, STRICT).knots()
        inside = {at for knot in strictest for at in knot}
        edges = [edge for edge in edges if edge[0] in inside and edge[1] in inside]
        reported = {at for finding in self.facts.findings for at in finding.transactions}
        for level in reversed(self.ladder) if inside else ():
            knots = (
                strictest
                if level is STRICT
                else DependencyGraph(ops, sorted(inside), edges, level).knots()
            )
            # If the level is still valid, report its cycles even if their transactions were already
            # reported for another anomaly.
            is_first = self.status[level] == "valid"
            new = [knot for knot in knots if is_first or reported.isdisjoint(knot)]
            circles = _circles(ops, new, edges, level)
            self.anomalies.update(classify_cycle(circle, ops) for circle in circles)
            reported.update(at for knot in knots for at in knot)
            if circles:
                self.refute(level, _of_circle(ops, min(circles, key=len)))

    def _try_orders(self) -> None:
        """Decide the levels that depend on an order of writes that no read reveals.

        For each level, from the strongest down, a search looks for an order that creates no
        dependency cycle. This stops at the first level that holds. Only levels that include rw
        dependencies need the search.
        """
        runs = [run for _, *others in self.facts.open.values() for run in others]
        is_free = self.facts.is_all_linked and all(
            run.first == run.last and not run.readers for run in runs
        )
        last: tuple[Level, list[Edge]] | None = None
        for level in self.ladder if self.facts.open else ():
            if RW not in level.links or self.status[level] == "invalid":
                continue
            # Only unread writes are unordered, so any serial order of the transactions can order
            # them.
            if is_free and not level.snapshots:
                break
            search = VersionOrderSearch(
                DependencyGraph(self.ops, self.members, self.facts.edges, level), self.facts.open
            )
            self.status[level] = search.run(self.budget + _STEPS_A_TRANSACTION * len(self.members))
            self.steps += search.steps
            if self.status[level] == "valid":
                break
            if self.status[level] == "invalid":
                last = level, self.facts.edges + search.forced()
        if last is not None:
            level, edges = last
            knots = DependencyGraph(self.ops, self.members, edges, level).knots()
            circle = min(_circles(self.ops, knots, edges, level), key=len)
            self.anomalies[classify_cycle(circle, self.ops)] += 1
            self.notes[level] = _EITHER_WAY
            self.refute(level, _of_circle(self.ops, circle))


def _happened(ops: Sequence[Operation], keys: Sequence[Key]) -> list[bool]:
    """Return for each transaction whether it took effect.

    A transaction with an unknown outcome took effect if its write was read or replaced by another
    transaction that took effect.
    """
    happened = [op.type == "ok" for op in ops]
    needs = defaultdict(list)
    for key in keys if any(op.type == "info" for op in ops) else ():
        for at, source in key.sources():
            if source != NOBODY and ops[source].type == "info":
                needs[at].append(source)
    front = [at for at in needs if happened[at]]
    for at in front:
        for source in needs.pop(at, ()):
            happened[source] = True
            front.append(source)
    return happened


def _sessions(ops: Sequence[Operation], members: Sequence[int]) -> Iterator[Edge]:
    """Yield the dependency edges that keep the transactions of each process in their order.

    Each transaction gets an edge from the previous committed transaction of its process. Only the
    transactions that took effect count, and `members` lists their positions in the history.
    """
    last: dict[int, int] = {}
    for at in sorted(members, key=lambda at: ops[at].invoke):
        if ops[at].process in last:
            yield last[ops[at].process], at, SESSION, None
        if ops[at].type == "ok":
            last[ops[at].process] = at


def _circles(
    ops: Sequence[Operation], knots: Sequence[list[int]], edges: Sequence[Edge], level: Level
) -> list[list[Edge]]:
    """Return a short dependency cycle for each strongly connected component in `knots`."""
    within: dict[int, list[Edge]] = defaultdict(list)
    numbers = defaultdict(set)  # A transaction's start and commit may be in different components.
    for number, knot in enumerate(knots):
        for at in knot:
            numbers[at].add(number)
    for edge in edges if knots else ():
        if edge[2] in level.links and edge[0] in numbers and edge[1] in numbers:
            for number in numbers[edge[0]] & numbers[edge[1]]:
                within[number].append(edge)
    return [CycleFinder(ops, within[number], level).shortest() for number in range(len(knots))]


def _read_every_way(
    judged: IsolationChecker, registers: Sequence[RegisterKey], first: dict[Hashable, Any]
) -> None:
    """Update the verdicts in `judged` to account for reads whose writer is ambiguous.

    A read is ambiguous if several transactions wrote its value. The check is repeated for every way
    of assigning writers to such reads, and `judged` receives the most favourable result. If there
    are too many ways, only the most likely one is tried.

    `first` holds the initial value of each register.
    """
    ops, reads = (
        judged.ops,
        [candidate for key in registers for candidate in key.reads if len(candidate.writers) > 1],
    )
    ways = math.prod(len(read.writers) for read in reads[: _MOST_TRIED.bit_length()])
    if ways * len(ops) > _MOST_TRIED or any(len(read.writers) > MOST_WRITERS for read in reads):
        _read_one_way(judged, registers, first)
        return
    best: IsolationChecker | None = None
    for writers in product(*(read.writers for read in reads)):
        for read, writer in zip(reads, writers):
            read.writer = writer
        tried = IsolationChecker(ops, judged.keys, judged.budget // ways, judged.ladder)
        if best is None or _rank(tried) > _rank(best):
            best = tried
        if best.status == judged.status:
            return
    assert best is not None
    judged.status, judged.evidence, judged.anomalies = best.status, best.evidence, best.anomalies
    judged.notes = dict.fromkeys(best.evidence, _ANY_WRITER)


def _read_one_way(
    judged: IsolationChecker, registers: Sequence[RegisterKey], first: dict[Hashable, Any]
) -> None:
    """Update the verdicts in `judged` by guessing the most likely writer of each ambiguous read.

    A read is ambiguous if several transactions wrote its value. A level that holds with the guessed
    writers stays valid. Any other level becomes unknown, unless it was already invalid.

    If strict serializability is then unknown and all keys are registers, a linearizability search
    tries to decide it. `first` holds the initial value of each register.
    """
    for register in registers:
        register.take_likeliest()
    likely = IsolationChecker(judged.ops, judged.keys, judged.budget, judged.ladder)
    for level in judged.ladder:
        if judged.status[level] != "invalid" and likely.status[level] != "valid":
            judged.status[level], judged.notes[level] = "unknown", _REPEATED
    if judged.status[STRICT] == "unknown" and len(registers) == len(judged.keys):
        verdict = check_strict_serializable(judged.ops, first, judged.budget)
        if verdict.status == "valid" and ties_in_a_process(judged.ops):
            return  # That search orders by time alone, so it may have reordered a session.
        if verdict.status != "unknown":
            judged.notes.pop(STRICT, None)  # There is no note if the budget made it unknown.
        if verdict.status == "valid":
            judged.status, judged.notes = dict.fromkeys(judged.ladder, "valid"), {}
        elif verdict.evidence is not None:
            judged.refute(STRICT, verdict.evidence)


def _rank(judged: IsolationChecker) -> list[int]:
    return [_RANKS[judged.status[level]] for level in judged.ladder]


def _problem(name: str) -> str:
    anomaly = ANOMALIES[name]
    return f"{anomaly.words}: {name}" + (f" ({anomaly.formal})" if anomaly.formal else "")


def _text(key: Hashable) -> str | None:
    return None if key is None else str(key)


def _of_circle(ops: Sequence[Operation], circle: Sequence[Edge]) -> Evidence:
    turn = min(range(len(circle)), key=lambda i: (ops[circle[i][0]].invoke, circle[i][0]))
    anomaly = classify_cycle(circle, ops)
    evidence = evidence_of(ops, [edge[0] for edge in circle], _problem(anomaly))
    evidence.anomaly, evidence.key = anomaly, None
    evidence.circle = [Link(*edge) for edge in (*circle[turn:], *circle[:turn])]
    return evidence


def _of_finding(ops: Sequence[Operation], finding: NonCycleAnomaly) -> Evidence:
    involved = finding.transactions[:2]
    evidence = evidence_of(ops, involved[-1:], _problem(finding.name), involved)
    if finding.name == LOST_UPDATE:
        first, second = involved
        evidence = _of_circle(
            ops, [(first, second, RW, finding.key), (second, first, RW, finding.key)]
        )
    evidence.anomaly, evidence.problem = finding.name, _problem(finding.name)
    evidence.key, evidence.value = _text(finding.key), None if evidence.circle else finding.value
    return evidence
