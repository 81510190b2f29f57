"""The invariants of Omni-Paxos: the rules of Sequence Paxos, as paxos.py and log.py describe them."""

from collections.abc import Iterable
from typing import Any

from capray.policies.common import log_invariants as log
from capray.policies.common import storage_invariants as storage
from capray.policies.omnipaxos.messages import Continued, Promised
from capray.policies.omnipaxos.paxos import ACCEPT, LEADER
from capray.policies.omnipaxos.replica import OmniPaxos


class PaxosLog(log.LogInvariant):
    """A server's log. A server leads once it has adopted the newest log of a majority."""

    term_word = "ballot"

    @staticmethod
    def watch(replica: OmniPaxos) -> Any:
        own, paxos = replica.log, replica.paxos
        entries, leads = own.entries, paxos.role == LEADER and paxos.phase == ACCEPT
        # A single server decides an entry while it writes it, but responds only after the write.
        decided = 0 if replica.writing and replica.nodes == 1 else own.decided
        return {"the log": (entries, len(entries), entries[-1:], decided, own.promise, leads)}

    def describe(self, entry: Any) -> str:
        return f"a read of {entry.key}" if entry.reads else super().describe(entry)


class LeaderCompleteness(PaxosLog, log.LeaderCompleteness):
    """The log that a new leader adopts contains every decided entry."""


class StateMachineSafety(PaxosLog, log.StateMachineSafety):
    """Of two decided logs, one is a prefix of the other."""


class DecidedOnce(PaxosLog, log.CommitInvariant):
    """The library never proposes a command twice, and the decided length never decreases."""

    name = "decided-once"

    def __init__(self, scenario: Any) -> None:
        super().__init__(scenario)
        self.indexes: dict[tuple[int, int], int] = {}  # (node, request) -> index

    def check_log(self, node: int, name: str, old: log.LogState | None, now: log.LogState) -> str:
        if old and now.committed < old.committed and self.scenario.nodes > 1:
            return f"node {node} lowers its decided length from {old.committed} to {now.committed}"
        for index in self.newly_committed(node, name, old, now):
            entry = now.at(index)
            if (first := self.indexes.setdefault((entry.node, entry.request), index)) != index:
                return f"node {node} decides {self.describe(entry)} at indexes {first} and {index}"
        return ""


class Promises(storage.VoteInvariant):
    """A server's promised ballot."""

    term_word = "ballot"

    @staticmethod
    def watch(replica: OmniPaxos) -> Any:
        paxos = replica.paxos
        leads = paxos.role == LEADER and paxos.phase == ACCEPT
        return replica.log.promise, storage.NO_VOTE, paxos.ballot if leads else None

    def vote_in(self, record: Any) -> tuple[Any, int] | None:
        return (record.ballot, storage.NO_VOTE) if isinstance(record, Promised) else None


class KeepsPromises(Promises, storage.KeepsPromises):
    """A server's promise only increases, and it accepts no entry in a lower ballot."""

    @staticmethod
    def watch(replica: OmniPaxos) -> Any:
        return (
            replica.log.promise,
            storage.NO_VOTE,
            (replica.log.accepted_in, len(replica.log.entries)),
        )

    def check_state(self, replica: OmniPaxos, before: Any, now: Any) -> str:
        accepted_in = replica.log.accepted_in
        if before and now[2] != before[2] and accepted_in < before[0]:
            return (
                f"node {replica.node} accepts entries in ballot {accepted_in}, although it has "
                f"promised ballot {before[0]}"
            )
        return super().check_state(replica, before, now)


class ElectedByMajority(Promises, storage.ElectedByMajority):
    """A leader begins its accept phase only after a majority has promised its ballot."""


class DurableWhenAcknowledged(storage.DurableWhenAcknowledged):
    """An entry is decided only after a majority has accepted it, and accepting includes a sync."""

    def writes_in(self, record: Any) -> Iterable[tuple[str, Any]]:
        entries = record.entries if isinstance(record, Continued) else ()
        return [(entry.key, entry.value) for entry in entries]


INVARIANTS = (
    LeaderCompleteness,
    StateMachineSafety,
    DecidedOnce,
    KeepsPromises,
    ElectedByMajority,
    DurableWhenAcknowledged,
)
