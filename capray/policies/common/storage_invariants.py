"""Invariants about what replicas store, for the policies that share them.

A promise or an acknowledgement that is not yet on disk does harm only if the power fails at the right
moment. These invariants compare it with the disks at once, so they need no power loss.
"""

from collections import defaultdict
from collections.abc import Iterable, Mapping
from typing import Any, ClassVar

from capray.policies.common.sql_messages import Update
from capray.replica import majority
from capray.replica.invariant import Invariant

NO_VOTE = -1
POSITIONS_KEPT = 256  # How many recent log positions `SameState` remembers, to bound its memory.


def describe_disks(nodes: Iterable[int]) -> str:
    """Name the disks of some nodes, as in "only the disk of node 2"."""
    names = [f"node {node}" for node in sorted(nodes)]
    if len(names) < 2:
        return f"only the disk of {names[0]}" if names else "no disk"
    return f"only the disks of {', '.join(names[:-1])} and {names[-1]}"


def describe_too_few_copies(node: int, operation: Any, holders: Iterable[int], needed: int) -> str:
    """Describe a successful read or write whose value is on fewer than `needed` disks."""
    if operation.f == "read":
        response = f"node {node} reads {operation.key} = {operation.result}"
    else:
        response = f"node {node} acknowledges {operation.key} = {operation.value}"
    required = "1 synced copy" if needed == 1 else f"{needed} synced copies"
    return f"{response}, which needs {required} but is on {describe_disks(holders)}"


def uses_request_levels(scenario: Any) -> bool:
    """Return whether some requests of a scenario override the policy's consistency level."""
    return bool(scenario.workload.levels) or any(request.level for request in scenario.requests)


class DurableWhenAcknowledged(Invariant):
    """A write is acknowledged only after enough nodes have synced it, by default a majority."""

    name = "durable-when-acknowledged"

    def __init__(self, scenario: Any) -> None:
        super().__init__(scenario)
        self.holders: dict[tuple[str, Any], set[int]] = defaultdict(set)

    def writes_in(self, record: Any) -> Iterable[tuple[str, Any]]:
        """Return the key and the value of each write in a journal record."""
        raise NotImplementedError

    def copies(self) -> int:
        """Return the number of disks that must have an acknowledged write."""
        return majority(len(self.scenario.first_members))

    def check_synced(self, node: int, record: Any) -> str:
        for key, value in self.writes_in(record):
            if isinstance(value, (int, str)):
                self.holders[key, value].add(node)
        return ""

    def check_response(self, node: int, operation: Any) -> str:
        if operation.f == "write" and isinstance(operation.value, (int, str)):
            holders = self.holders[operation.key, operation.value]
            if len(holders) < (needed := self.copies()):
                return describe_too_few_copies(node, operation, holders, needed)
        return ""


class VoteInvariant(Invariant):
    """The base class of invariants about the terms and votes on the nodes' disks.

    `watch` returns a replica's term, its vote in that term, and the term that it leads or None. A
    protocol whose terms have only one possible leader needs no votes, and uses `NO_VOTE`.
    """

    term_word: ClassVar[str] = "term"

    def __init__(self, scenario: Any) -> None:
        super().__init__(scenario)
        self.saved: dict[int, tuple[Any, int]] = {}  # node -> the last term and vote on its disk

    def vote_in(self, record: Any) -> tuple[Any, int] | None:
        """Return the term and the vote in a journal record, or None for any other record."""
        raise NotImplementedError

    def check_synced(self, node: int, record: Any) -> str:
        if (vote := self.vote_in(record)) is not None:
            self.saved[node] = vote
        return ""


class KeepsPromises(VoteInvariant):
    """A node never returns to an older term or changes its vote, even after a restart."""

    name = "keeps-promises"
    may_forget_candidate: ClassVar[bool] = False  # True if a forgotten vote allows no second vote.

    def check_state(self, replica: Any, before: Any, now: Any) -> str:
        if now is None:  # The process has not read its disk yet.
            return ""
        node, (term, vote, _) = replica.node, now
        for earlier in (before, self.saved.get(node)):
            if earlier is None:
                continue
            if term < earlier[0]:
                return f"node {node} goes back from {self.term_word} {earlier[0]} to {term}"
            is_excused = vote == NO_VOTE and self.may_forget_candidate
            if term == earlier[0] and earlier[1] not in (vote, NO_VOTE) and not is_excused:
                change = "forgets that vote" if vote == NO_VOTE else f"votes for node {vote} too"
                voted = f"node {node} voted for node {earlier[1]} in {self.term_word} {term}"
                return f"{voted}, and {change}"
        return ""


class ElectedByMajority(VoteInvariant):
    """A node leads only after a majority has synced a vote for it, or has synced a later term."""

    name = "elected-by-majority"
    first_term: ClassVar[Any] = None  # A term whose leader is chosen before the trial begins.

    def __init__(self, scenario: Any) -> None:
        super().__init__(scenario)
        self.voters: tuple[int, ...] = scenario.first_members

    def supports(self, saved: tuple[Any, int], term: Any, leader: int) -> bool:
        """Return whether a term and vote on a disk rule out another leader of `term`."""
        return bool(saved[0] >= term)

    def check_state(self, replica: Any, before: Any, now: Any) -> str:
        term = now and now[2]
        # A single voter has no rival, so it may lead before its own vote is on disk.
        if term in (None, self.first_term, before and before[2]) or len(self.voters) == 1:
            return ""
        voters = [
            voter
            for voter in self.voters
            if voter in self.saved and self.supports(self.saved[voter], term, replica.node)
        ]
        if len(voters) < (needed := majority(len(self.voters))):
            return (
                f"node {replica.node} leads {self.term_word} {term} with votes on "
                f"{describe_disks(voters)}, but it needs {needed} synced votes"
            )
        return ""


class ElectedByNamedVotes(ElectedByMajority):
    """The same invariant for a protocol in which several candidates compete for one term."""

    def supports(self, saved: tuple[Any, int], term: Any, leader: int) -> bool:
        return bool(saved[0] > term or saved == (term, leader))


class SameState(Invariant):
    """Replicas that have applied their logs up to the same position hold the same values.

    This also covers snapshots and recovery, which change the values without going through the log.
    `watch` returns the position, or None if the replica has none.
    """

    name = "same-state"

    def __init__(self, scenario: Any) -> None:
        super().__init__(scenario)
        self.states: dict[Any, tuple[int, Mapping[str, Any]]] = {}  # position -> node, values

    def values(self, replica: Any) -> Mapping[str, Any]:
        """Return a copy of the replica's current values, by key."""
        raise NotImplementedError

    def describe_position(self, position: Any) -> str:
        return f"index {position}"

    def check_state(self, replica: Any, before: Any, now: Any) -> str:
        if now is None:
            return ""
        own = self.values(replica)
        first, theirs = self.states.setdefault(now, (replica.node, own))
        if len(self.states) > POSITIONS_KEPT:
            del self.states[next(iter(self.states))]
        for key in () if own == theirs else sorted({*own, *theirs}):
            if own.get(key) != theirs.get(key):
                values = [
                    "nothing" if held.get(key) is None else held[key] for held in (theirs, own)
                ]
                return (
                    f"at {self.describe_position(now)}, {key} is {values[0]} on node {first} and "
                    f"{values[1]} on node {replica.node}"
                )
        return ""


class QuerySentOnce(Invariant):
    """The SQL driver never sends a write twice (sql_driver.py), because both could take effect."""

    name = "query-sent-once"
    void_after = ()
    messages = (Update,)

    def __init__(self, scenario: Any) -> None:
        super().__init__(scenario)
        self.receivers: dict[tuple[int, int], int] = {}  # (client's node, query) -> server

    def applies(self) -> bool:
        return bool(self.scenario.transport == "tcp")  # The network may duplicate a datagram.

    def check_message(self, src: int, dst: int, message: Any) -> str:
        if (first := self.receivers.get((src, message.id))) is not None:
            write = f"{message.key} = {message.value}"
            return f"node {src} sends the write {write} to node {first}, and again to node {dst}"
        self.receivers[src, message.id] = dst
        return ""
