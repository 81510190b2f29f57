"""The invariants of ZooKeeper: the properties of Zab (Junqueira, Reed and Serafini, DSN 2011).

A snapshot hides how many transactions precede a log, so a transaction's position is the zxid of its
predecessor here, and not an index.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Mapping
from operator import attrgetter
from typing import Any

from capray.policies.common import log_invariants as log
from capray.policies.common import storage_invariants as storage
from capray.policies.zookeeper.replica import ZooKeeper
from capray.policies.zookeeper.zab_leader import BROADCAST
from capray.policies.zookeeper.zab_log import Database
from capray.policies.zookeeper.zab_messages import ACCEPTED, SET, Proposal, Snap, epoch_of
from capray.replica import majority
from capray.replica.invariant import Invariant

ZXID = attrgetter("zxid")


def _describe(txn: Proposal) -> str:
    write = f" ({log.describe_write(txn.key, txn.value)})" if txn.op == SET else ""
    return f"zxid {txn.zxid:#x}{write}"


def _applied_zxid(db: Database) -> int:
    return db.log[db.done - 1].zxid if db.done else db.floor


def _led_epoch(replica: ZooKeeper) -> int | None:
    """Return the epoch in which a server is the established leader, or None."""
    leader = replica.leader
    return leader.epoch if leader is not None and leader.phase == BROADCAST else None


def _first_voters(scenario: Any) -> tuple[int, ...]:
    """Return the initial members that are not observers."""
    voters = scenario.policy_settings.voting_nodes(scenario.nodes)
    return tuple(node for node in scenario.first_members if node in voters)


class ZabHistory(Invariant):
    """The base class of invariants that watch a server's applied and logged transactions."""

    @staticmethod
    def watch(replica: ZooKeeper) -> Any:
        db = replica.db
        return _applied_zxid(db), db.done, db.log[-1:], _led_epoch(replica)


class TotalOrder(ZabHistory):
    """Agreement and total order: all servers deliver the same transactions in the same order.

    Correct Zab also never truncates an applied transaction (zab_log.py).
    """

    name = "total-order"

    def __init__(self, scenario: Any) -> None:
        super().__init__(scenario)
        self.successors: dict[int, tuple[int, Proposal]] = {}  # zxid -> node, the next transaction

    def check_state(self, replica: ZooKeeper, before: Any, now: Any) -> str:
        node = replica.node
        db = replica.db
        checked = before[0] if before and before[1] else 0
        if now[0] < checked:
            return f"node {node} had applied zxid {checked:#x}, and goes back to zxid {now[0]:#x}"
        for index in range(bisect_right(db.log, checked, 0, db.done, key=ZXID), db.done):
            txn = db.log[index]
            previous = db.log[index - 1].zxid if index else db.floor
            first, expected = self.successors.setdefault(previous, (node, txn))
            if txn != expected:
                return (
                    f"after zxid {previous:#x}, node {first} applies {_describe(expected)} and "
                    f"node {node} applies {_describe(txn)}"
                )
        return ""


class PrimaryOrder(ZabHistory):
    """Local and global primary order: a history is sorted by zxid, with no gap inside an epoch."""

    name = "primary-order"

    def check_state(self, replica: ZooKeeper, before: Any, now: Any) -> str:
        db = replica.db
        checked = before[2] if before else []
        for index in reversed(range(len(db.log))):
            txn = db.log[index]
            previous = db.log[index - 1].zxid if index else db.floor
            if checked == [txn]:
                break
            begins_epoch = epoch_of(txn.zxid) > max(epoch_of(previous), epoch_of(txn.zxid - 2))
            if txn.zxid != previous + 1 and not begins_epoch:
                return (
                    f"node {replica.node} logs {_describe(txn)} directly after zxid {previous:#x}"
                )
        return ""


class PrimaryIntegrity(ZabHistory):
    """A new leader has delivered everything that any server delivered in an earlier epoch."""

    name = "leader-completeness"

    def __init__(self, scenario: Any) -> None:
        super().__init__(scenario)
        # For each epoch, the newest transaction that a server applied while in that epoch.
        self.newest: dict[int, tuple[int, Proposal]] = {}

    def check_state(self, replica: ZooKeeper, before: Any, now: Any) -> str:
        db = replica.db
        if db.done:
            known = self.newest.get(replica.current)
            if known is None or known[1].zxid < now[0]:
                self.newest[replica.current] = replica.node, db.log[db.done - 1]
        if now[3] is None or (before and before[3] == now[3]):
            return ""
        for epoch, (node, txn) in self.newest.items():
            index = bisect_left(db.log, txn.zxid, key=ZXID)
            if epoch < now[3] and txn.zxid > db.floor and db.log[index : index + 1] != [txn]:
                return (
                    f"node {replica.node} leads epoch {now[3]} without {_describe(txn)}, which "
                    f"node {node} applied in epoch {epoch}"
                )
        return ""


class OneLeaderPerEpoch(log.ElectionSafety):
    """At most one leader is established in an epoch."""

    term_word = "epoch"

    @staticmethod
    def watch(replica: ZooKeeper) -> Any:
        epoch = _led_epoch(replica)
        return {"the ensemble": ((), 0, (), 0, epoch, epoch is not None)}


class Epochs(storage.VoteInvariant):
    """The base class of invariants that watch the newest epoch that each server has accepted."""

    term_word = "epoch"

    @staticmethod
    def watch(replica: ZooKeeper) -> Any:
        return replica.accepted, storage.NO_VOTE, _led_epoch(replica)

    def vote_in(self, record: Any) -> tuple[Any, int] | None:
        is_promise = isinstance(record, tuple) and record[0] == ACCEPTED
        return (record[1], storage.NO_VOTE) if is_promise else None


class KeepsPromises(Epochs, storage.KeepsPromises):
    """A server never follows a leader of an epoch before its accepted epoch (replica.py)."""


class ElectedByMajority(Epochs, storage.ElectedByMajority):
    """Phase 1: a leader is established only after a quorum has accepted its epoch."""

    def __init__(self, scenario: Any) -> None:
        super().__init__(scenario)
        self.voters = _first_voters(scenario)


class DurableWhenAcknowledged(storage.DurableWhenAcknowledged):
    """Phase 3: a transaction is committed only after a quorum has logged it."""

    def __init__(self, scenario: Any) -> None:
        super().__init__(scenario)
        self.voters = _first_voters(scenario)

    def copies(self) -> int:
        return majority(len(self.voters))

    def check_synced(self, node: int, record: Any) -> str:
        return super().check_synced(node, record) if node in self.voters else ""

    def writes_in(self, record: Any) -> Iterable[tuple[str, Any]]:
        if isinstance(record, Snap):
            return [(key, value) for key, _, value in record.items]
        return [(record.key, record.value)] if isinstance(record, Proposal) else ()


class SameState(storage.SameState):
    """Servers with the same last applied zxid have the same data tree."""

    @staticmethod
    def watch(replica: ZooKeeper) -> Any:
        return _applied_zxid(replica.db)

    def values(self, replica: ZooKeeper) -> Mapping[str, Any]:
        return {key: row[1] for key, row in replica.db.tree.items()}

    def describe_position(self, position: Any) -> str:
        return f"zxid {position:#x}"


INVARIANTS = (
    OneLeaderPerEpoch,
    TotalOrder,
    PrimaryOrder,
    PrimaryIntegrity,
    KeepsPromises,
    ElectedByMajority,
    DurableWhenAcknowledged,
    SameState,
)
