"""The invariants of Cassandra: last write wins (lww_cells.py), and the rules of Paxos (paxos.py)."""

from collections import defaultdict
from collections.abc import Iterable
from typing import Any

from capray.policies.cassandra.messages import Accepted, Ballot, Commit, Propose, Register
from capray.policies.cassandra.replica import Cassandra
from capray.policies.cassandra.settings import SERIAL_LEVELS
from capray.policies.cassandra.shared_node_state import purge_time_us
from capray.policies.common import storage_invariants as storage
from capray.policies.common.expiring_keys import written_value
from capray.policies.common.log_invariants import describe_write
from capray.policies.common.lww_cells import ABSENT, Cell, wins
from capray.policies.common.ring import block_for
from capray.replica import majority
from capray.replica.invariant import Invariant


def _describe(key: str, cell: Cell) -> str:
    return f"{describe_write(key, written_value(cell[1]))} with the timestamp {cell[0]}"


class LastWriteWins(Invariant):
    """A replica replaces a cell only with one that wins by last-write-wins.

    This also holds across restarts. The only exceptions are tombstones and expired values, which
    are purged after `gc_grace`.
    """

    name = "last-write-wins"

    def __init__(self, scenario: Any) -> None:
        super().__init__(scenario)
        self.saved: list[dict[str, Cell]] = [{} for _ in self.replicas]  # The winners on each disk.

    @staticmethod
    def watch(replica: Cassandra) -> Any:
        return replica.cells.copy()

    def check_synced(self, node: int, record: Any) -> str:
        if record[0] == "write" and wins(record[2], self.saved[node].get(record[1], ABSENT)):
            self.saved[node][record[1]] = record[2]
        return ""

    def check_state(self, replica: Cassandra, before: Any, now: Any) -> str:
        for key, old in (self.saved[replica.node] if before is None else before).items():
            new = now.get(key, ABSENT)
            if new is old or not wins(old, new):
                continue
            if purge_time_us(old, self.settings.gc_grace_us) > replica.now:
                held = "nothing" if new is ABSENT else _describe(key, new)
                return f"node {replica.node} replaces {_describe(key, old)} by {held}"
        return ""


class DurableWhenAcknowledged(storage.DurableWhenAcknowledged):
    """An acknowledged write is on disk if `commitlog_sync` is `batch`.

    As many replicas as the consistency level requires must have synced the write.
    """

    def applies(self) -> bool:
        settings = self.settings
        is_plain = settings.write_consistency not in ("ANY", *SERIAL_LEVELS)
        is_synced = settings.commitlog_sync == "batch"
        return is_plain and is_synced and not storage.uses_request_levels(self.scenario)

    def copies(self) -> int:
        level = self.settings.write_consistency
        factors = self.settings.factors(self.scenario.nodes)
        return block_for(level, factors) if len(factors) == 1 else 1

    def writes_in(self, record: Any) -> Iterable[tuple[str, Any]]:
        return [(record[1], written_value(record[2][1]))] if record[0] == "write" else ()


class KeepsPromises(Invariant):
    """An acceptor's promise only increases, and it accepts no proposal below its promise."""

    name = "keeps-promises"

    def __init__(self, scenario: Any) -> None:
        super().__init__(scenario)
        self.saved: list[dict[str, Register]] = [{} for _ in self.replicas]

    @staticmethod
    def watch(replica: Cassandra) -> Any:
        return replica.paxos.registers.copy()

    def check_synced(self, node: int, record: Any) -> str:
        if record[0] == "paxos":
            self.saved[node][record[1]] = Register(*record[2:])
        return ""

    def check_state(self, replica: Cassandra, before: Any, now: Any) -> str:
        for key, old in (self.saved[replica.node] if before is None else before).items():
            new = now.get(key) or Register()
            is_accepted = new.accepted not in (old.accepted, Register().accepted)
            ballot = min(new.promised, new.accepted) if is_accepted else new.promised
            if ballot < old.promised:
                return (
                    f"node {replica.node} promised the ballot {old.promised} for {key}, and goes "
                    f"back to the ballot {ballot}"
                )
        return ""


class CommitsOnlyChosen(Invariant):
    """A coordinator commits a proposal only after a quorum of the acceptors has accepted it."""

    name = "commits-only-chosen"
    messages = (Propose, Accepted, Commit)

    def __init__(self, scenario: Any) -> None:
        super().__init__(scenario)
        # (coordinator, acceptor, message id) -> the key and the ballot of the proposal
        self.proposals: dict[tuple[int, int, int], tuple[str, Ballot]] = {}
        self.acceptors: dict[tuple[str, Ballot], set[int]] = defaultdict(set)

    def applies(self) -> bool:
        # With LOCAL_SERIAL, the quorum depends on the coordinator's data centre.
        return len(self.settings.factors(self.scenario.nodes)) == 1

    def check_message(self, src: int, dst: int, message: Any) -> str:
        if isinstance(message, Propose):
            self.proposals[src, dst, message.id] = message.key, message.ballot
        elif isinstance(message, Accepted):
            if message.accepted:
                self.acceptors[self.proposals[dst, src, message.id]].add(src)
        else:
            accepted = len(self.acceptors[message.key, message.ballot])
            needed = majority(len(self.scenario.placement(message.key)))
            if accepted < needed:
                return (
                    f"node {src} commits {_describe(message.key, message.cell)}, which only "
                    f"{accepted} of the {needed} required acceptors have accepted"
                )
        return ""


INVARIANTS = (LastWriteWins, DurableWhenAcknowledged, KeepsPromises, CommitsOnlyChosen)
