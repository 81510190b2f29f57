"""Check a cluster against the safety properties in figure 3 of the Raft paper."""

from __future__ import annotations

from typing import Any

from capray.policies.etcd.raft_messages import Entry
from capray.simulation.trial import Trial

LOOK_US = 100_000  # how often it is looked at


def figure_3(trial: Trial) -> None:
    """Run a trial of etcd, and assert the properties all along."""
    rules = Figure3()
    while trial.now < trial.scenario.end_us:
        trial.advance(trial.now + LOOK_US)
        rules.look([node.replica.raft for node in trial.nodes])
    assert rules.committed


class Figure3:
    """Raft (ATC 2014), figure 3: "Raft guarantees that each of these properties is true at all
    times."
    """

    def __init__(self) -> None:
        self.leaders: dict[int, int] = {}  # term -> node
        self.led: dict[int, list[Entry]] = {}  # term -> its leader's log when last looked at
        # the longest prefix that any member has held to be committed
        self.committed: list[Entry] = []

    def look(self, replicas: list[Any]) -> None:
        for one in replicas:
            log = one.log.entries
            self.state_machine_safety(log[: one.commit])
            if one.state == "leader":
                self.election_safety(one.term, one.node)
                self.leader_append_only(one.term, log)
                self.leader_completeness(one.term, log)
        for one in replicas:
            for other in replicas[: one.node]:
                self.log_matching(one.log.entries, other.log.entries)

    def election_safety(self, term: int, node: int) -> None:
        """ "at most one leader can be elected in a given term." """
        assert self.leaders.setdefault(term, node) == node

    def leader_append_only(self, term: int, log: list[Entry]) -> None:
        """ "a leader never overwrites or deletes entries in its log; it only appends new entries." """
        before, self.led[term] = self.led.get(term, []), list(log)
        assert log[: len(before)] == before

    def log_matching(self, one: list[Entry], other: list[Entry]) -> None:
        """ "if two logs contain an entry with the same index and term, then the logs are identical
        in all entries up through the given index."
        """
        shared = max(
            (i + 1 for i, (a, b) in enumerate(zip(one, other)) if a.term == b.term), default=0
        )
        assert one[:shared] == other[:shared]

    def leader_completeness(self, term: int, log: list[Entry]) -> None:
        """ "if a log entry is committed in a given term, then that entry will be present in the logs
        of the leaders for all higher-numbered terms."
        """
        assert all(
            i < len(log) and log[i] == entry
            for i, entry in enumerate(self.committed)
            if entry.term < term
        )

    def state_machine_safety(self, committed: list[Entry]) -> None:
        """ "if a server has applied a log entry at a given index to its state machine, no other
        server will ever apply a different log entry for the same index."
        """
        shared = min(len(committed), len(self.committed))
        assert committed[:shared] == self.committed[:shared]
        if len(committed) > shared:
            self.committed = committed
