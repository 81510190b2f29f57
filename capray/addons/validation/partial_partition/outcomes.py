"""Classify the trials of experiments/validation/partial_partitions.py, and compare them with the papers."""

from collections.abc import Sequence
from itertools import pairwise
from typing import NamedTuple

from capray.addons.validation.partial_partition.rules import (
    BOTH,
    CHECK_QUORUM,
    OMNI,
    PAPER,
    PRE_VOTE,
    RAFT,
    ZAB,
)
from capray.addons.validation.real_comparison import is_measured_scenario
from capray.common.plain_data import Row
from capray.common.theme import LINES
from capray.measures.measure import measure
from capray.measures.reading_types import Kind, Reading
from capray.measures.wording import IN_TABLE, Wording, word
from capray.record.record import Record
from capray.scenario.scenario import Scenario
from capray.sweep.study_framework.measured_vs_published import IN_ANSWER, PUBLICATION, Answer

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

    The row has the write availability in the last third of the partition, the longest time without
    an acknowledged write during the partition, and the number of leader changes.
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
# The digests of the scenarios that repeat the sources' experiments, in the order of `PUBLISHED`.
_DIGESTS = (
    "f934a005bb0ef0b26a1274b3c4a0e742",
    "cdd40cae1691f7efd91b3ef8583384e0",
    "83104d092f1a534de5c11b8c709b743f",
    "5004e8a44392e7cb53ea6dedf500e225",
    "d3a60c487b492f1086784d7058ab3651",
    "359716e25cfc0803add1de5a955b9945",
    "612a14aa37e0bc25ef405d7e2c46e225",
    "66127fec1ce58244a0bd5c917087ff4d",
    "5a3e987513f65f891c8d541663806562",
    "1e0faa2e7b43804c6c40912b66ccb50b",
    "0f41ec2394d7b956581a2d5358d85d6b",
    "ca22a06a56be459f156ddc94f7e09bb7",
    "776a92c283a8f4aa0cebe36fd0f2c16f",
    "959ae7d3944cfeeaab3988fb583b25da",
    "e72ee22d8c4e1a2e39bc59647b812e2e",
    "ec2ea2a7db928777d7f2d4ae584a5ffe",
    "c26b15f03143084933c11385b7fd6416",
    "2f555f8fd4e0186984c812eaaf73a61f",
    "885b4e4bdb9da0f319419c70268060f7",
    "fe1b0301d9ff4504c778377ae5036c4c",
    "56af9b6299c95b262fe822e3c16b85aa",
)
PUBLISHED_SCENARIOS = dict(zip(PUBLISHED, _DIGESTS, strict=True))


def published_outcome(policy: str, shape: str, rows: Sequence[Row]) -> str | None:
    """Return the outcome that a source reports for these trials, unless their scenario was edited."""
    digest = PUBLISHED_SCENARIOS.get((policy, shape))
    return PUBLISHED[policy, shape] if digest and is_measured_scenario([digest], rows) else None


# The fields of a cell that `--json` prints.
COLUMNS = (
    *("policy", "shape", "nodes", "outcome", "alike", "trials", "served", "silence_s", "changes"),
    *("published", "within"),
)


class OutcomeCell(NamedTuple):
    """The result of one configuration under one partial partition topology.

    `served`, `silence_s`, `changes` (the number of leader changes) and `outage` (the write outage in
    seconds) are means over only those trials that had the most common outcome. `silence_s` is the
    longest time in the partition without an acknowledged write. It includes idle time and ends with
    the partition, so only `--json` prints it.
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
    outage: Reading = Reading("", Kind.NOT_APPLICABLE)
    open_losses: int = 0  # The number of trials that neither show nor rule out a lost write.

    @property
    def may_have_lost_writes(self) -> bool:
        """Whether the outcome says that no write was lost, although a trial cannot rule that out."""
        return self.outcome == SERVES.name and self.open_losses > 0

    def format_outage(self, wording: Wording = IN_TABLE) -> str:
        """Return the mean write outage with its unit."""
        return word(self.outage, "{:.1f} s".format, wording)

    @property
    def within(self) -> bool | None:
        """Whether the outcome equals the published outcome, or None if none was published."""
        return None if self.published is None else self.outcome == self.published

    def answer(self) -> Answer:
        """Return the cell as one result of the study."""
        served = f"{self.served:.0f} of {self.nodes} nodes available"
        silent = f"write outage {self.format_outage(IN_ANSWER)}, leader changes: {self.changes:.0f}"
        return Answer(
            measure="outcome",
            simulated=self.outcome,
            published=self.published,
            within=self.within,
            expected_from=PUBLICATION if self.published else "",
            place=f"{self.shape}, {self.policy}: {served}; {silent}",
            about={name: getattr(self, name) for name in (*COLUMNS[:-1], "open_losses")},
        )
