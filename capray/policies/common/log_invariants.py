"""The invariants of a replicated log, for every policy that has one.

They are the five properties in figure 3 of the Raft paper (Ongaro and Ousterhout, ATC 2014), which
other protocols promise under other names. A policy combines each property with a class that says
where its replicas keep their logs, by overriding `watch` and `describe`. Each check looks only at the
entries that have changed, so a long log costs no more than a short one.
"""

from collections import defaultdict
from collections.abc import Sequence
from typing import Any, ClassVar, NamedTuple

from capray.replica.invariant import Invariant


class LogState(NamedTuple):
    """One replica's copy of a log. For speed, `watch` returns these fields as a plain tuple.

    Attributes:
        entries: The entries that follow the first `offset` entries, which were compacted.
        length: The number of items in `entries`.
        last: A list of the last entry, if any. Together with `length`, it reveals a changed log.
        committed: The number of entries that the replica takes for committed.
        term: The newest term, epoch or ballot that the replica knows.
        leads: Whether the replica is the leader of `term`.
    """

    entries: Sequence[Any]
    length: int
    last: Sequence[Any]
    committed: int
    term: Any
    leads: bool
    offset: int = 0

    @property
    def end(self) -> int:
        """The index of the last entry. Indexes start at 1."""
        return self.offset + self.length

    def at(self, index: int) -> Any:
        return self.entries[index - self.offset - 1]


def describe_write(key: str | None, value: Any) -> str:
    """Describe a log entry by the write that it holds."""
    if key:
        return f"the deletion of {key}" if value is None else f"{key} = {value}"
    return "an empty entry" if value is None else f"the entry {value}"


class LogInvariant(Invariant):
    """The base class of invariants whose `watch` maps the name of each log to its `LogState`.

    A log's name, such as "the oplog", and `term_word` appear in the description of a violation.
    """

    term_word: ClassVar[str] = "term"

    def __init__(self, scenario: Any) -> None:
        super().__init__(scenario)
        # For each node, the state of each log when it last changed.
        self.logs: list[dict[str, LogState]] = [{} for _ in self.replicas]
        self.copies: dict[tuple[int, str], dict[int, Any]] = defaultdict(dict)

    def describe(self, entry: Any) -> str:
        """Describe an entry for the user."""
        return describe_write(entry.key, entry.value)

    def covers(self, name: str) -> bool:
        """Return whether this invariant concerns the log called `name`."""
        return True

    def check_state(self, replica: Any, before: Any, now: Any) -> str:
        node = replica.node
        if before is None:
            for name in self.logs[node]:
                self.copies.pop((node, name), None)
            self.logs[node], before = {}, {}
        logs = self.logs[node]
        for name, fields in now.items():
            if fields != before.get(name) and self.covers(name):
                old = logs.get(name)
                logs[name] = log = LogState(*fields)
                if violation := self.check_log(node, name, old, log):
                    return violation
        return ""

    def check_log(self, node: int, name: str, old: LogState | None, log: LogState) -> str:
        """Check a log that has changed. `old` is None if the process has not had the log before."""
        raise NotImplementedError

    def track(
        self, node: int, name: str, old: LogState | None, log: LogState
    ) -> tuple[range, tuple[int, Any] | None]:
        """Return the indexes of a log's new entries, and its first removed or replaced entry.

        The second result is an index and the earlier entry, or None. Compaction removes no entry.
        """
        copy, old_end = self.copies[node, name], old.end if old else 0
        kept = min(old_end, log.end)
        while kept > log.offset and copy.get(kept) != log.at(kept):
            kept -= 1
        kept = max(kept, log.offset)
        removed = (kept + 1, copy[kept + 1]) if kept < old_end and kept + 1 in copy else None
        new = range(kept + 1, log.end + 1)
        for index in new:
            copy[index] = log.at(index)
        return new, removed


class ElectionSafety(LogInvariant):
    """At most one node ever leads a term."""

    name = "election-safety"

    def __init__(self, scenario: Any) -> None:
        super().__init__(scenario)
        self.leaders: dict[tuple[str, Any], int] = {}

    def check_log(self, node: int, name: str, old: LogState | None, log: LogState) -> str:
        if log.leads and (first := self.leaders.setdefault((name, log.term), node)) != node:
            term = f"{self.term_word} {log.term} of {name}"
            return f"there are two leaders in {term}: node {first} and node {node}"
        return ""


class LeaderAppendOnly(LogInvariant):
    """A leader only appends to its log, and never removes or replaces an entry."""

    name = "leader-append-only"

    def check_log(self, node: int, name: str, old: LogState | None, log: LogState) -> str:
        _, removed = self.track(node, name, old, log)
        if removed and old and old.leads and log.leads and old.term == log.term:
            return (
                f"node {node} removes {self.describe(removed[1])} from index {removed[0]} of "
                f"{name} while it leads {self.term_word} {log.term}"
            )
        return ""


class LogMatching(LogInvariant):
    """Logs that have an entry with the same index and term are equal up to that entry.

    By induction, it is enough that all such entries are equal and follow an entry of the same term.
    """

    name = "log-matching"

    def __init__(self, scenario: Any) -> None:
        super().__init__(scenario)
        # (log, index, term) -> the first node that had the entry, the entry and its predecessor
        self.known: dict[tuple[str, int, Any], tuple[int, Any, Any]] = {}

    def term_of(self, entry: Any) -> Any:
        """Return the term in which an entry was created."""
        return entry.term

    def check_log(self, node: int, name: str, old: LogState | None, log: LogState) -> str:
        for index in self.track(node, name, old, log)[0]:
            entry = log.at(index)
            previous = log.at(index - 1) if index - 1 > log.offset else None
            term = self.term_of(entry)
            first, its_entry, its_previous = self.known.setdefault(
                (name, index, term), (node, entry, previous)
            )
            if entry != its_entry:
                differing = index, its_entry, entry
            elif previous is not None and its_previous is not None and previous != its_previous:
                differing = index - 1, its_previous, previous
            else:
                continue
            theirs, own = (self._describe_with_term(each) for each in differing[1:])
            return (
                f"two copies of {name} have an entry of {self.term_word} {term} at index {index}, "
                f"but index {differing[0]} is {theirs} on node {first} and {own} on node {node}"
            )
        return ""

    def _describe_with_term(self, entry: Any) -> str:
        return f"{self.describe(entry)} ({self.term_word} {self.term_of(entry)})"


class Commit(NamedTuple):
    """A committed entry, with the first node that committed it and that node's term."""

    entry: Any
    node: int
    term: Any


class CommitInvariant(LogInvariant):
    """The base class of invariants that remember every entry that some replica has committed."""

    def __init__(self, scenario: Any) -> None:
        super().__init__(scenario)
        self.commits: dict[str, dict[int, Commit]] = defaultdict(dict)  # by log and index

    def newly_committed(self, node: int, name: str, old: LogState | None, log: LogState) -> range:
        """Remember the entries that a replica has just committed, and return their indexes."""
        commits = self.commits[name]
        first = max(old.committed if old else 0, log.offset) + 1
        indexes = range(first, min(log.committed, log.end) + 1)
        for index in indexes:
            if index not in commits:
                commits[index] = Commit(log.at(index), node, log.term)
        return indexes


class LeaderCompleteness(CommitInvariant):
    """A leader has every entry that was committed in its term or in an earlier term."""

    name = "leader-completeness"

    def check_log(self, node: int, name: str, old: LogState | None, log: LogState) -> str:
        commits = self.commits[name]
        known, indexes = len(commits), self.newly_committed(node, name, old, log)
        is_elected = log.leads and not (old and old.leads and old.term == log.term)
        if is_elected and (violation := self._find_missing(node, name, sorted(commits))):
            return violation
        # A deposed leader can still commit an entry after its successor was elected.
        for other in range(len(self.logs)) if len(commits) > known else ():
            if other != node and (violation := self._find_missing(other, name, indexes)):
                return violation
        return ""

    def _find_missing(self, node: int, name: str, indexes: Sequence[int]) -> str:
        log = self.logs[node].get(name)
        if log is None or not log.leads or self.replicas[node] is None:
            return ""
        for index in indexes:
            commit = self.commits[name][index]
            is_owed = commit.term <= log.term and index > log.offset
            if is_owed and (index > log.end or log.at(index) != commit.entry):
                return (
                    f"node {node} leads {self.term_word} {log.term} without "
                    f"{self.describe(commit.entry)}, which node {commit.node} committed at index "
                    f"{index} of {name} in {self.term_word} {commit.term}"
                )
        return ""


class StateMachineSafety(CommitInvariant):
    """All replicas commit the same entry at an index, and no process removes a committed entry."""

    name = "state-machine-safety"

    def check_log(self, node: int, name: str, old: LogState | None, log: LogState) -> str:
        _, removed = self.track(node, name, old, log)
        if removed and old and removed[0] <= old.committed:
            return (
                f"node {node} removes {self.describe(removed[1])} from index {removed[0]} of "
                f"{name}, although it had committed that entry"
            )
        for index in self.newly_committed(node, name, old, log):
            commit = self.commits[name][index]
            if commit.entry != log.at(index):
                return (
                    f"node {node} commits {self.describe(log.at(index))} at index {index} of "
                    f"{name}, where node {commit.node} committed {self.describe(commit.entry)}"
                )
        return ""
