"""What a history of transactions shows, the levels, and what each forbids.

Decides: the kinds of links between transactions, the names of anomalies and their words.
May not know: how they are found.
Sources: Adya, "Weak Consistency", MIT 1999 (the links, G0 to G2); Cerone and Gotsman, "Analysing
Snapshot Isolation", PODC 2016 (no circle without two rw in a row); Kingsbury and Alvaro, "Elle",
VLDB 2020 (lists tell the order of their writes; the anomalies that take no circle).
"""

from __future__ import annotations

from collections.abc import Collection, Hashable, Mapping, Sequence
from typing import Any, NamedTuple

from capray.checkers.transactions.micro_ops import READ, steps_of, verb_of
from capray.checkers.value_equality import canonical
from capray.record.record import Operation

# Why one transaction comes before another.
WW = "ww"  # the other wrote after it
WR = "wr"  # the other read what it wrote
RW = "rw"  # it did not see what the other wrote
SESSION = "session"  # its client asked the other later
REAL_TIME = "real time"  # it ended before the other began
NOBODY = -1  # the writer of what was there at first

Edge = tuple[int, int, str, Hashable]  # before, after, why, the key


class Level(NamedTuple):
    """A level forbids circles of these links. `snapshots`: but for those with two rw in a row."""

    name: str
    links: frozenset[str]
    snapshots: bool = False


_DATA = frozenset((WW, WR, RW))
STRICT = Level("strict-serializable", _DATA | {SESSION, REAL_TIME})
SNAPSHOT = Level("snapshot-isolation", _DATA, snapshots=True)
COMMITTED = Level("read-committed", frozenset((WW, WR)))
UNCOMMITTED = Level("read-uncommitted", frozenset((WW,)))
LADDER = (  # the strongest first
    STRICT,
    Level("strong-session-serializable", _DATA | {SESSION}),
    Level("serializable", _DATA),
    SNAPSHOT,
    COMMITTED,
    UNCOMMITTED,
)
LEVELS = tuple(level.name for level in LADDER)
# Snapshot isolation in which a transaction sees its own session's earlier transactions (Daudjee and
# Salem, "Lazy Database Replication with Snapshot Isolation", VLDB 2006). The level is neither
# stronger nor weaker than serializable, so it takes the place of serializable in a second ladder.
SESSION_SNAPSHOT = Level("strong-session-snapshot-isolation", _DATA | {SESSION}, snapshots=True)
SESSION_LADDER = (*LADDER[:2], SESSION_SNAPSHOT, *LADDER[3:])
ALL_LEVELS = (*LEVELS[:3], SESSION_SNAPSHOT.name, *LEVELS[3:])


class Anomaly(NamedTuple):
    """`formal`: as Adya or Elle call it. `breaks`: the weakest level that forbids one which takes
    no circle."""

    words: str
    formal: str
    breaks: Level | None = None


ANOMALIES: Mapping[str, Anomaly] = {
    "garbage read": Anomaly("A read returned a value that no transaction wrote", "", UNCOMMITTED),
    "duplicate write": Anomaly("One append took effect twice", "duplicate-elements", UNCOMMITTED),
    "dirty write": Anomaly("Transactions overwrote each other's writes in a cycle", "G0"),
    "aborted read": Anomaly(
        "A transaction read a write of an aborted transaction", "G1a", COMMITTED
    ),
    "intermediate read": Anomaly(
        ("A transaction read a value that its writer later overwrote in the same transaction"),
        "G1b",
        COMMITTED,
    ),
    "dirty update": Anomaly(
        "A committed write was applied on top of an aborted write", "", COMMITTED
    ),
    "future read": Anomaly(
        "A transaction read a value before writing that value itself", "", COMMITTED
    ),
    "two orders": Anomaly(
        "Reads of one list disagree about the order of its elements",
        "incompatible-order",
        COMMITTED,
    ),
    "circular reads": Anomaly(
        "Transactions read or overwrote each other's writes in a cycle", "G1c"
    ),
    "lost update": Anomaly("A transaction overwrote an update that it had not seen", "", SNAPSHOT),
    "missed own write": Anomaly("A transaction did not read its own write", "internal", SNAPSHOT),
    "non-repeatable read": Anomaly(
        "A transaction read one key twice and got different values", "internal", SNAPSHOT
    ),
    "read skew": Anomaly(
        "A transaction missed a write of another transaction that it depends on", "G-single"
    ),
    "long fork": Anomaly(
        "Transactions observed independent writes in opposite orders", "G-nonadjacent"
    ),
    "write skew": Anomaly(
        "Each transaction read a value that another one concurrently overwrote", "G2-item"
    ),
    "stale read": Anomaly("A transaction missed a write that had committed before it began", ""),
    "time travel": Anomaly(
        ("A transaction took effect before another one that had committed before it began"), ""
    ),
}


class NonCycleAnomaly(NamedTuple):
    """An anomaly that takes no circle: its name, who took part (the guilty one last), and the value
    that it is about."""

    name: str
    transactions: tuple[int, ...]
    key: Hashable
    value: Any = None


class WriteChain(NamedTuple):
    """Writes of one key that follow one another directly: who wrote the first, who the last, and
    who read the last."""

    first: int
    last: int
    readers: Collection[int]


class DependencyFacts:
    """What the keys show. `happened`: by transaction; one of unknown outcome did where somebody
    built on it. `open`: the runs of keys whose order is not told; each key's first comes first."""

    def __init__(self, ops: Sequence[Operation], happened: Sequence[bool]) -> None:
        self.ops, self.happened = ops, happened
        self.edges: list[Edge] = []
        self.findings: list[NonCycleAnomaly] = []
        self.open: dict[Hashable, list[WriteChain]] = {}
        self.is_all_linked = True  # whether each key's first run has its edges to all others

    def link(self, before: int, after: int, why: str, key: Hashable) -> None:
        happened = self.happened
        if (
            before != after
            and NOBODY not in (before, after)
            and happened[before]
            and happened[after]
        ):
            self.edges.append((before, after, why, key))

    def find(self, name: str, key: Hashable, value: Any, *transactions: int) -> None:
        self.findings.append(NonCycleAnomaly(name, tuple(dict.fromkeys(transactions)), key, value))

    def is_refused(self, transaction: int) -> bool:
        return transaction != NOBODY and self.ops[transaction].type == "fail"

    def follow(
        self, key: Hashable, known: WriteChain, others: Sequence[WriteChain], is_told: bool = True
    ) -> None:
        """Runs in an order that nobody saw, all after the one that is known. `is_told`: at every
        level, and not just from snapshot isolation on."""
        is_small = len(known.readers) * len(others) <= _MOST_PAIRS
        self.is_all_linked &= is_small and is_told or not others
        for run in others:
            if is_told:
                self.link(known.last, run.first, WW, key)
            for reader in known.readers if is_small else ():
                self.link(reader, run.first, RW, key)
        if len(others) > (is_small and is_told):
            self.open[key] = [known, *others]


_MOST_PAIRS = 10_000  # of readers and later writers of one key; of more the search links some


def classify_cycle(circle: Sequence[Edge], ops: Sequence[Operation] = ()) -> str:
    """Return the name of the anomaly that a dependency cycle among `ops` shows."""
    whys = [why for _, _, why, _ in circle]
    if SESSION in whys or REAL_TIME in whys:
        return "stale read" if RW in whys else "time travel"
    if RW not in whys:
        return "circular reads" if WR in whys else "dirty write"
    if whys.count(RW) == 1:
        return "lost update" if WR not in whys and _overwrites_unseen(circle, ops) else "read skew"
    return "write skew" if (RW, RW) in zip(whys, whys[1:] + whys[:1]) else "long fork"


def _overwrites_unseen(circle: Sequence[Edge], ops: Sequence[Operation]) -> bool:
    """Return whether the transaction that missed a write also wrote the key of that write."""
    reader, _, _, key = next(edge for edge in circle if edge[2] == RW)
    steps = steps_of(ops[reader]) if ops else ()
    return all(edge[3] == key for edge in circle) or any(
        verb_of(step) != READ and canonical(step[1]) == key for step in steps
    )
