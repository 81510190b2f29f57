"""Classify the trials of experiments/partial_partitions.py, and compare them with the papers."""

from __future__ import annotations

from itertools import pairwise
from typing import NamedTuple

from capray.addons.builtin_studies.partial_partition_rules import (
    BOTH,
    CHECK_QUORUM,
    OMNI,
    PAPER,
    PRE_VOTE,
    RAFT,
    ZAB,
)
from capray.common.plain_data import Row
from capray.common.theme import LINES
from capray.measures.measure import measure
from capray.record.record import Record
from capray.scenario.scenario import Scenario
from capray.sweep.study_framework.measured_vs_published import PUBLICATION, Answer

# Leadership is unstable if it changes more than once per this time, on average.
ONE_EACH_US = 15_000_000


class Shape(NamedTuple):
    """A column of the outcome table: a partition topology, its name in the source, and its size."""

    name: str
    source_name: str
    nodes: int


class Outcome(NamedTuple):
    """An outcome of a partial partition, with its name in the results, its colour and its legend."""

    name: str
    colour: str
    text: str


SERVES = Outcome("serves", LINES["green"], "most nodes accept writes under a stable leader")
SPLITS = Outcome("loses writes", LINES["pink"], "available, but acknowledged writes are lost")
FEW = Outcome("serves few", LINES["olive"], "only a minority of the nodes accept writes")
CHANGES = Outcome("changes leaders", LINES["orange"], "leaders keep deposing each other")
STALLS = Outcome("stalls", LINES["red"], "no write succeeds at the end of the partition")
OUTCOMES = (SERVES, SPLITS, FEW, CHANGES, STALLS)


def row_of(scenario: Scenario, record: Record) -> Row:
    """Compute a trial's row and classify its outcome.

    The row has the write availability in the last third of the partition, the longest write outage
    during the partition, and the number of leader changes.
    """
    cut = record.faults[0]
    end = record.end if cut.until is None else cut.until
    late = end - (end - cut.at) // 3
    writes = [op for op in record.history if op.f == "write" and op.intended is not None]
    until = end - scenario.workload.deadline_us  # A later request could succeed after the heal.
    last = [op for op in writes if late <= (op.intended or 0) < until]
    answered = [op for op in last if op.type == "ok"]
    acknowledged_at = [op.complete for op in writes if op.type == "ok" and op.complete is not None]
    inside = sorted(at for at in acknowledged_at if cut.at < at < end)
    measures = measure(record)
    row: Row = {
        "record": record.digest(),
        "served_share": len(answered) / len(last) if last else None,
        "nodes_served": len({op.node for op in answered}),
        "silence_us": max(b - a for a, b in pairwise([cut.at, *inside, end])),
        "changes": measures["leader_changes_during"],
        "without_leader_us": measures["no_leader_during_us"],
        "lost_writes": measures["lost_writes"],
        "linearizable": measures["linearizable"],
        "messages": measures["messages"],
        "operations": measures["operations"],
    }
    return {**row, "outcome": outcome_of(row, record.nodes, end - cut.at).name}


def outcome_of(row: Row, nodes: int, cut_us: int) -> Outcome:
    """Classify a trial's row as one of OUTCOMES."""
    if not row["nodes_served"]:
        return STALLS
    if (row["changes"] or 0) * ONE_EACH_US > cut_us:
        return CHANGES
    if 2 * row["nodes_served"] <= nodes:
        return FEW
    return SPLITS if row["lost_writes"] else SERVES


# The outcomes that the sources report. A measured outcome takes precedence over an argued outcome.
# Table 1 of Omni-Paxos lists Zab as unavailable under all three of its topologies.
_TOPOLOGIES = (
    "quorum-loss",
    "constrained-election",
    "chain",
    "hanging-leader",
    "hanging-followers",
)
_PUBLISHED: dict[str, tuple[Outcome | None, ...]] = {  # In the order of _TOPOLOGIES.
    OMNI: (SERVES, SERVES, SERVES),
    PAPER: (SERVES, SERVES, SERVES),
    RAFT: (SERVES, STALLS, SERVES, None, CHANGES),
    PRE_VOTE: (None, None, None, STALLS, SERVES),
    CHECK_QUORUM: (None, None, None, None, SERVES),
    BOTH: (SERVES, STALLS, SERVES, SERVES, SERVES),
    ZAB: (STALLS, STALLS, CHANGES),
}
PUBLISHED = {
    (policy, shape): outcome.name
    for policy, outcomes in _PUBLISHED.items()
    for shape, outcome in zip(_TOPOLOGIES, outcomes)
    if outcome
}

# The fields of a cell that `--json` prints.
COLUMNS = (
    *("policy", "shape", "nodes", "outcome", "alike", "trials", "served", "silence_s", "changes"),
    *("published", "within"),
)


class OutcomeCell(NamedTuple):
    """The result of one configuration under one partial partition topology.

    `served`, `silence_s` (the longest write outage) and `changes` (the number of leader changes)
    are means over only those trials that had the most common outcome.
    """

    policy: str
    shape: str
    nodes: int
    outcome: str  # The most common outcome.
    alike: int  # The number of trials with that outcome.
    trials: int
    served: float  # The mean number of nodes that accepted writes.
    silence_s: float
    changes: float
    published: str | None

    @property
    def within(self) -> bool | None:
        """Whether the outcome equals the published outcome, or None if none was published."""
        return None if self.published is None else self.outcome == self.published

    def answer(self) -> Answer:
        """Return the cell as one result of the study."""
        served = f"{self.served:.0f} of {self.nodes} nodes available"
        silent = f"write outage {self.silence_s:.1f} s, leader changes: {self.changes:.0f}"
        return Answer(
            measure="outcome",
            simulated=self.outcome,
            published=self.published,
            within=self.within,
            expected_from=PUBLICATION if self.published else "",
            place=f"{self.shape}, {self.policy}: {served}; {silent}",
            about=self._asdict(),
        )
