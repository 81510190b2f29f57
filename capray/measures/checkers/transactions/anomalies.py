"""Define the dependencies between transactions, the isolation levels and the anomalies.

An isolation level is a set of dependency types (links) that must not form a cycle. Some anomalies,
such as a read of an aborted write, violate a level without any cycle. `DependencyFacts` collects
both kinds of finding from all keys.

Sources: Adya, "Weak Consistency", MIT 1999 (the dependencies, and G0 to G2); Cerone and Gotsman,
"Analysing Snapshot Isolation", PODC 2016 (snapshot isolation allows only cycles with two
consecutive rw edges); Kingsbury and Alvaro, "Elle", VLDB 2020 (lists reveal the order of their
writes, and the anomalies without a cycle).
"""

from collections.abc import Collection, Hashable, Mapping, Sequence
from typing import Any, NamedTuple

from capray.measures.checkers.transactions.micro_ops import READ, steps_of, verb_of
from capray.measures.checkers.value_equality import canonical
from capray.measures.checkers.verdict import GARBAGE_READ, LOST_UPDATE
from capray.record.record import Operation

# The reasons why a transaction A must precede a transaction B.
WW = "ww"  # B wrote a later version of a key than A.
WR = "wr"  # B read a version that A wrote.
RW = "rw"  # A read an older version than the one that B wrote (an anti-dependency).
SESSION = "session"  # The same client ran A and then B.
REAL_TIME = "real time"  # A completed before B began.
NOBODY = -1  # Stands for the writer of a key's initial value.

Edge = tuple[int, int, str, Hashable]  # (before, after, dependency type, key)


class Level(NamedTuple):
    """An isolation level, which forbids cycles made of the dependency types in `links`.

    If `snapshots` is true, a cycle with two consecutive rw edges is allowed.
    """

    name: str
    links: frozenset[str]
    snapshots: bool = False


_DATA = frozenset((WW, WR, RW))
STRICT = Level("strict-serializable", _DATA | {SESSION, REAL_TIME})
SNAPSHOT = Level("snapshot-isolation", _DATA, snapshots=True)
COMMITTED = Level("read-committed", frozenset((WW, WR)))
UNCOMMITTED = Level("read-uncommitted", frozenset((WW,)))
LADDER = (  # The strongest level comes first.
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
    """The description of an isolation anomaly (`words`) and its name in Adya's thesis or in Elle
    (`formal`).

    For an anomaly that is detected without a cycle, `breaks` is the weakest level that forbids it.
    """

    words: str
    formal: str
    breaks: Level | None = None


ANOMALIES: Mapping[str, Anomaly] = {
    GARBAGE_READ: Anomaly("A read returned a value that no transaction wrote", "", UNCOMMITTED),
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
    LOST_UPDATE: Anomaly("A transaction overwrote an update that it had not seen", "", SNAPSHOT),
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
    """An anomaly that was detected without a dependency cycle, with the key and value concerned.

    `transactions` lists the positions of the transactions involved, with the offending one last.
    """

    name: str
    transactions: tuple[int, ...]
    key: Hashable
    value: Any = None


class WriteChain(NamedTuple):
    """A run of writes to one key that are known to follow each other directly.

    `first` and `last` are the transactions that made the first and last write. `readers` are the
    transactions that read the last write.
    """

    first: int
    last: int
    readers: Collection[int]


class DependencyFacts:
    """The dependencies (`edges`) and the anomalies without a cycle (`findings`) of all keys of a
    history.

    `happened` says for each transaction whether it took effect. `open` has the write chains of each
    key whose version order is not fully known, beginning with the chain that starts at the initial
    value.
    """

    def __init__(self, ops: Sequence[Operation], happened: Sequence[bool]) -> None:
        self.ops, self.happened = ops, happened
        self.edges: list[Edge] = []
        self.findings: list[NonCycleAnomaly] = []
        self.open: dict[Hashable, list[WriteChain]] = {}
        # Whether the first chain of every key has edges to all its other chains.
        self.is_all_linked = True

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
        """Add the dependency edges which say that some writes to `key` came after others.

        The earlier writes are `known`, and the later ones are `others`. Each is a `WriteChain`, a
        run of writes that directly follow each other. If these edges do not settle the order of all
        chains, the chains are saved in `self.open` for a later search.

        Pass `is_told=False` if the order is certain only at snapshot isolation and above. No ww
        (write-write) edges are added then.
        """
        is_small = len(known.readers) * len(others) <= _MOST_PAIRS
        self.is_all_linked &= is_small and is_told or not others
        for run in others:
            if is_told:
                self.link(known.last, run.first, WW, key)
            for reader in known.readers if is_small else ():
                self.link(reader, run.first, RW, key)
        if len(others) > (is_small and is_told):
            self.open[key] = [known, *others]


# The limit on readers times later writers of one key. Beyond it, the version order search adds the
# rw edges that it needs.
_MOST_PAIRS = 10_000


def classify_cycle(circle: Sequence[Edge], ops: Sequence[Operation] = ()) -> str:
    """Return the anomaly, such as "write skew", that the dependency cycle `circle` shows.

    `ops` is the history, which helps to distinguish a lost update from read skew.
    """
    whys = [why for _, _, why, _ in circle]
    if SESSION in whys or REAL_TIME in whys:
        return "stale read" if RW in whys else "time travel"
    if RW not in whys:
        return "circular reads" if WR in whys else "dirty write"
    if whys.count(RW) == 1:
        return LOST_UPDATE if WR not in whys and _overwrites_unseen(circle, ops) else "read skew"
    return "write skew" if (RW, RW) in zip(whys, whys[1:] + whys[:1]) else "long fork"


def _overwrites_unseen(circle: Sequence[Edge], ops: Sequence[Operation]) -> bool:
    """Return whether a dependency cycle with one rw edge looks like a lost update.

    That is the case if all edges concern one key, or if the transaction that missed a write also
    wrote the key of that write.
    """
    reader, _, _, key = next(edge for edge in circle if edge[2] == RW)
    steps = steps_of(ops[reader]) if ops else ()
    return all(edge[3] == key for edge in circle) or any(
        verb_of(step) != READ and canonical(step[1]) == key for step in steps
    )
