"""Which leader-based databases stay available in a partial network partition?

In a partial partition, some links fail although no node is down. The study applies five such
topologies for 60 s each, and places them relative to the current leader. Three topologies come from
"Omni-Paxos" by Ng, Haridi and Carbone (EuroSys 2023). Two come from "Raft does not Guarantee
Liveness in the face of Network Faults" by Howard and Abraham (2020).

In the JSON output, `published` is the outcome that these sources report, and `within` says whether
the simulation had the same outcome. The report names the protocol rule that decides each outcome.

    python experiments/partial_partitions.py --scale ci --engine local
    python experiments/partial_partitions.py --policy Raft ZooKeeper --shape quorum-loss --json
"""

from __future__ import annotations

import html
from argparse import ArgumentParser, Namespace
from collections import Counter
from collections.abc import Iterable, Sequence
from itertools import pairwise, product
from math import cos, pi, sin
from typing import Any, NamedTuple

import plotly.graph_objects as go

from capray.addons.builtin_studies.partial_partition_rules import (
    BOTH,
    CHECK_QUORUM,
    OMNI,
    PAPER,
    POSTGRES,
    PRE_VOTE,
    RAFT,
    RULES,
    SENTINEL,
    ZAB,
)
from capray.common.plain_data import Row
from capray.common.theme import LIGHT, LINES, bracket_qualifier, format_count, join_names
from capray.errors import show_us
from capray.measures.measure import measure
from capray.plotting.figures.interactive.style import INK
from capray.plotting.study_reports.drawing import (
    ColouredCell,
    describe_trial_count,
    plot_cell_table,
)
from capray.record.record import Record
from capray.scenario.partition_shapes import resolve
from capray.scenario.scenario import Scenario
from capray.sweep.grid import Grid, Sweep, Variant
from capray.sweep.study_framework.measured_vs_published import (
    PUBLICATION,
    Answer,
    describe_agreement,
    group_by,
    render_html_table,
)
from capray.sweep.study_framework.page_content import Page, Part
from capray.sweep.study_framework.study import Study, select_names
from capray.sweep.study_framework.table_rows import select_table_rows

QUESTION = "Which databases stay available in a partial network partition?"
CUT_US = 60_000_000  # The Omni-Paxos artifact uses partitions of 60, 120 and 240 s.
# Leadership is unstable if it changes more than once per this time, on average.
ONE_EACH_US = 15_000_000


class Policy(NamedTuple):
    """A row of the outcome table, which is a policy with its settings."""

    name: str
    policy: str
    settings: dict[str, Any]

    def under(self, shape: Shape) -> str:
        """Return the label of this configuration's trials under a partition topology."""
        return f"{self.name} | {shape.name}"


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


POLICIES = (
    Policy(OMNI, "omnipaxos", {}),
    Policy(PAPER, "omnipaxos", {"election": "paper"}),
    Policy(RAFT, "etcd", {"pre_vote": False, "check_quorum": False}),
    Policy(PRE_VOTE, "etcd", {"pre_vote": True, "check_quorum": False}),
    Policy(CHECK_QUORUM, "etcd", {"version": "3.4"}),
    Policy(BOTH, "etcd", {"version": "3.5"}),
    Policy(ZAB, "zookeeper", {}),
    Policy(SENTINEL, "redis", {}),
    Policy(POSTGRES, "postgres", {"standby": 2, "promotion": "automatic", "rejoin": "never"}),
)
SHAPES = (
    Shape("quorum-loss", "quorum loss", 5),
    Shape("constrained-election", "constrained election", 5),
    Shape("chain", "chain", 3),
    Shape("hanging-leader", "hanging leader", 5),
    Shape("hanging-followers", "hanging followers", 5),
)
SERVES = Outcome("serves", LINES["green"], "most nodes accept writes under a stable leader")
SPLITS = Outcome("loses writes", LINES["pink"], "available, but acknowledged writes are lost")
FEW = Outcome("serves few", LINES["olive"], "only a minority of the nodes accept writes")
CHANGES = Outcome("changes leaders", LINES["orange"], "leaders keep deposing each other")
STALLS = Outcome("stalls", LINES["red"], "no write succeeds at the end of the partition")
OUTCOMES = (SERVES, SPLITS, FEW, CHANGES, STALLS)
COLOURS = {outcome.name: outcome.colour for outcome in OUTCOMES}

# ---- Trials --------------------------------------------------------------------------------------
# The workload has only evenly spaced writes, so that some writes fall into each half second in
# which a hub loses its leader.
LOAD = {"quiet_us": 2_000_000, "workload": {"rate": 4, "read_share": 0.0, "arrivals": "even"}}


def options(parser: ArgumentParser) -> None:
    """Add the option that selects the partition topologies."""
    names = "; ".join(shape.name for shape in SHAPES)
    help_text = f"Run only these. The default is all of them: {names}."
    parser.add_argument("--shape", nargs="+", help=help_text)


def sweep_of(given: Namespace, *, policy: Sequence[str] = ()) -> Sweep:
    """Build a sweep with one variant per configuration and topology.

    Raise InputError for an unknown name.
    """
    names = select_names("shape", given.shape, [shape.name for shape in SHAPES])
    shapes = [shape for shape in SHAPES if shape.name in names]
    variants = [
        Variant(
            label=row.under(shape),
            policy=row.policy,
            settings=row.settings,
            shape=shape.name,
        )
        for shape in shapes
        for row in POLICIES
    ]
    grids = [
        Grid(
            nodes=(shape.nodes,),
            durations=(show_us(CUT_US),),
            labels=tuple(variant.label for variant in variants if variant.shape == shape.name),
        )
        for shape in shapes
    ]
    sweep = Sweep(
        name="partial-partitions",
        variants=tuple(variants),
        grids=tuple(grids),
        at_us=10_000_000,
        after_us=10_000_000,
        base=LOAD,
    )
    return select_table_rows(sweep, policy)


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


# ---- The outcome table ---------------------------------------------------------------------------
# The outcomes that the sources report. A measured outcome takes precedence over an argued outcome.
# Table 1 of Omni-Paxos lists Zab as unavailable under all three of its topologies.
_PUBLISHED: dict[str, tuple[Outcome | None, ...]] = {  # In the order of SHAPES.
    OMNI: (SERVES, SERVES, SERVES),
    PAPER: (SERVES, SERVES, SERVES),
    RAFT: (SERVES, STALLS, SERVES, None, CHANGES),
    PRE_VOTE: (None, None, None, STALLS, SERVES),
    CHECK_QUORUM: (None, None, None, None, SERVES),
    BOTH: (SERVES, STALLS, SERVES, SERVES, SERVES),
    ZAB: (STALLS, STALLS, CHANGES),
}
PUBLISHED = {
    (policy, shape.name): outcome.name
    for policy, outcomes in _PUBLISHED.items()
    for shape, outcome in zip(SHAPES, outcomes)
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


def build_outcome_cells(rows: Iterable[Row]) -> list[OutcomeCell]:
    """Group the rows into the cells of the outcome table, in the order of POLICIES and SHAPES."""
    by_label = group_by(rows, lambda row: str(row["label"]))
    table = []
    for policy, shape in product(POLICIES, SHAPES):
        trials = by_label.get(policy.under(shape), [])
        for outcome, alike in Counter(str(row["outcome"]) for row in trials).most_common(1):
            typical = [row for row in trials if row["outcome"] == outcome]
            served, silent_us, changes = (
                sum(row[name] or 0 for row in typical) / alike
                for name in ("nodes_served", "silence_us", "changes")
            )
            place = (policy.name, shape.name, shape.nodes, outcome, alike, len(trials))
            published = PUBLISHED.get(place[:2])
            table.append(OutcomeCell(*place, served, silent_us / 1_000_000, changes, published))
    return table


# ---- The report ----------------------------------------------------------------------------------
READING = """
<p>Some links fail for 60 s, but no node is down. The diagram above each column shows the links
that still work, and the star marks the leader at the start of the partition. A cell gives the
number of nodes at which writes succeeded in the last 20 s of the partition, without the final
second. It also gives the longest write outage.</p>
<p>The topologies quorum loss, constrained election and chain come from Ng, Haridi and Carbone
("Omni-Paxos", EuroSys 2023). The two hanging topologies come from Howard and Abraham ("Raft does
not Guarantee Liveness in the face of Network Faults", 2020). A check mark means that the outcome
matches the source, and &ne; means that it differs. The table of protocol rules explains each
outcome. A cell has no mark if the sources report nothing.</p>
<p>Raft's two extensions, pre-vote and check-quorum, are settings of the <code>etcd</code>
policy. Plain Raft recovers from quorum loss only because servers that cannot reach the leader
disrupt it. Pre-vote prevents that recovery, and check-quorum restores it. This is why sources
disagree on whether Raft deadlocks under quorum loss.</p>"""


def page(sweep: Sweep, rows: Sequence[Row], answers: Sequence[Answer]) -> Page:
    """Build the report of the study of partial partitions."""
    table = build_outcome_cells(rows)
    return Page(
        answer=f"{summarize_outcomes(table)} {describe_agreement(answers)}",
        table=tabulate_outcomes(table),
        figures={"table": table_figure(table)},
        narrow={"table": table_figure(table, PHONE)},
        parts=[Part("Protocol rules that decide each outcome", rules_table(table))],
        reading=READING,
    )


def summarize_outcomes(table: Sequence[OutcomeCell]) -> str:
    """Return the main finding: which configurations always stay available or keep changing leaders."""
    shape_names = {shape.name: shape.source_name for shape in SHAPES}
    tried = list(dict.fromkeys(cell.policy for cell in table))
    failing = {
        cell.policy for cell in table if cell.outcome != SERVES.name or cell.alike < cell.trials
    }
    names = [name for name in tried if name not in failing]
    if OMNI in names and PAPER in names:  # The protocol's name then covers both of its elections.
        names.remove(PAPER)
    safe = join_names([f"<b>{html.escape(bracket_qualifier(name))}</b>" for name in names])
    whom = f"Only {safe}" if safe and failing else safe or "No configuration"
    shapes = format_count(len({cell.shape for cell in table}), "partial partition")
    trials = format_count(min(cell.trials for cell in table), "trial")
    served = (
        f"{whom} stayed available in every trial, with {shapes} of {CUT_US // 1_000_000} s and "
        f"{trials} of each. Available means that a majority of the nodes accepted writes in the "
        "partition's last third under a stable leader, and that no write was lost."
    )
    changing = [
        (
            f"In the partial partition called “{shape_names[cell.shape]}”, "
            f"<b>{html.escape(cell.policy)}</b> changed "
            f"leaders {cell.changes:.0f} times{' on average' if cell.alike > 1 else ''}"
            f"{_describe_share_of_trials(cell)}."
        )
        for cell in table
        if cell.outcome == CHANGES.name
    ]
    return " ".join([served, *changing])


def _describe_share_of_trials(cell: OutcomeCell) -> str:
    return "" if cell.alike == cell.trials else f" in {cell.alike} of {cell.trials} trials"


def tabulate_outcomes(table: Sequence[OutcomeCell]) -> list[list[str]]:
    """Tabulate the most common outcome of each configuration under each topology."""
    shapes = [shape for shape in SHAPES if any(cell.shape == shape.name for cell in table)]
    lines = [["configuration", *(shape.source_name for shape in shapes)]]
    for name, cells in group_by(table, lambda cell: cell.policy).items():
        texts = {cell.shape: cell.outcome + _describe_share_of_trials(cell) for cell in cells}
        lines.append([name, *(texts.get(shape.name, "not run") for shape in shapes)])
    return lines


# ---- The figure ----------------------------------------------------------------------------------
class TableLayout(NamedTuple):
    """The dimensions of the outcome table for one window width, in pixels or in rows."""

    row: int  # The height of a row.
    left: int  # The margin for the row names. If it is 0, each name is drawn above its row.
    top: float  # The distance from the middle of a row to the top of its cells, in rows.
    text: int
    star: int
    above: float = 1.35  # The distance from the table to the middle of a diagram, in rows.


DESK = TableLayout(row=46, left=215, top=0.46, text=12, star=17)
PHONE = TableLayout(row=56, left=0, top=0.14, text=10, star=11, above=1.5)
WIDE, HIGH = 0.3, 0.72  # The horizontal and vertical radius of a diagram, in columns and rows.
LEGEND = 84  # In pixels. On a phone, the legend has one entry per line.


def table_figure(table: Sequence[OutcomeCell], frame: TableLayout = DESK) -> go.Figure:
    """Draw the outcome of each configuration and topology, with a diagram above each column."""
    names = [policy.name for policy in POLICIES if any(c.policy == policy.name for c in table)]
    shapes = {shape.name: shape for shape in SHAPES if any(c.shape == shape.name for c in table)}
    above = 112 if frame.left else 124
    below = LEGEND if frame.left else LEGEND + 50
    heads = [shape.source_name.replace(" ", "<br>") for shape in shapes.values()]
    drawn = plot_cell_table(
        QUESTION,
        _key(table, frame),
        [
            ColouredCell(
                list(shapes).index(cell.shape),
                names.index(cell.policy),
                COLOURS[cell.outcome],
                format_outcome_cell(cell, short=not frame.left),
            )
            for cell in table
        ],
        {outcome.colour: outcome.text for outcome in OUTCOMES},
        {x: f"<b>{head}</b>" for x, head in enumerate(heads)},
        names,
        above + round(frame.row * (len(names) + frame.above + HIGH)) + below,
        frame.text,
        frame.top,
    )
    for x, shape in enumerate(shapes.values()):
        _draw_cluster(drawn, shape, x, frame)
    drawn.update_yaxes(range=[len(names) - 0.5, -frame.above - HIGH - 0.15])
    if not frame.left:
        drawn.update_yaxes(tickvals=[])
        for y, name in enumerate(names):
            label = {"text": f"<b>{name}</b>", "showarrow": False, "font": {"size": 11}}
            drawn.add_annotation(x=-0.48, y=y - 0.31, xanchor="left", **label)
    margin = {"l": frame.left or 4, "r": 24 if frame.left else 4, "t": above, "b": below}
    return drawn.update_layout(margin=margin)


def _key(table: Sequence[OutcomeCell], frame: TableLayout) -> str:
    """Return the caption that explains the symbols in the outcome table."""
    trials = describe_trial_count((cell.trials for cell in table), "cell")
    differs = any(cell.within is False for cell in table)
    marks = "✓ as published, ≠ differs" if differs else "✓ as published"
    lines = [
        f"partition of {CUT_US // 1_000_000} s; ★ initial leader; {marks}",
        f"nodes that accept writes at the end; {trials}",
        "outage: the longest time without a write",
    ]
    return "<br>".join(lines if not frame.left else [lines[0], "; ".join(lines[1:])])


def format_outcome_cell(cell: OutcomeCell, short: bool = False) -> str:
    """Return a cell's text, which is usually the number of available nodes and the write outage."""
    mark = {True: " ✓", False: " ≠", None: ""}[cell.within]
    some = "" if cell.alike == cell.trials else f"<br>{cell.alike} of {cell.trials} trials"
    served = f"{cell.served:.0f} of {cell.nodes}" + ("" if short else " nodes")
    after = f"<br>outage {cell.silence_s:.1f} s" if cell.silence_s >= 0.5 else ""
    texts = {
        "stalls": "stalls" if short else "unavailable",
        "changes leaders": f"{cell.changes:.0f} leader<br>changes",
        "loses writes": f"{served},<br>{'data loss' if short else 'writes lost'}",
    }
    text = texts.get(cell.outcome, served + after)
    return text + mark + some


def _draw_cluster(drawn: go.Figure, shape: Shape, x: int, frame: TableLayout) -> None:
    """Draw a diagram of the links that work in a topology, with the initial leader, node 0, as a
    star.
    """
    count = shape.nodes
    blocked = set(resolve(shape.name, count, 0).blocked)
    turns = [2 * pi * node / count for node in range(count)]
    at = [(x + WIDE * sin(turn), -frame.above - HIGH * cos(turn) + 0.1) for turn in turns]
    links = [(a, b) for a in range(count) for b in range(a) if (a, b) not in blocked]
    x_of_links, y_of_links = zip(*(end for a, b in links for end in (at[a], at[b], (None, None))))
    plain = {"showlegend": False, "hoverinfo": "skip"}
    line = {"color": INK, "width": 2 if frame.left else 1.3}
    drawn.add_scatter(x=x_of_links, y=y_of_links, mode="lines", line=line, **plain)
    marker = {
        "opacity": 1,
        "symbol": ["star", *["circle"] * (count - 1)],
        "size": [frame.star, *[round(0.6 * frame.star)] * (count - 1)],
        "color": [LIGHT["cut"], *[INK] * (count - 1)],
    }
    x_of_nodes, y_of_nodes = zip(*at)
    drawn.add_scatter(x=x_of_nodes, y=y_of_nodes, mode="markers", marker=marker, **plain)


def rules_table(table: Sequence[OutcomeCell]) -> str:
    """Render a table of each outcome, the published outcome and the rule that decides the outcome."""
    heads = (
        *("topology", "configuration", "simulated", "deciding rule", "published"),
        *("write outage (s)", "leader changes"),
    )
    rows = [
        (
            shape.source_name,
            cell.policy,
            cell.outcome,
            RULES[cell.policy, cell.shape],
            cell.published or "-",
            f"{cell.silence_s:.1f}",
            f"{cell.changes:.0f}",
        )
        for shape in SHAPES
        for cell in table
        if cell.shape == shape.name
    ]
    caption = (
        "The write outage is the longest time without a successful write. Both the outage "
        "and the leader changes are measured during the partition."
    )
    return f"{render_html_table(heads, rows)}<p class=caption>{caption}</p>"


STUDY = Study(
    question=QUESTION,
    sweep=sweep_of,
    options=options,
    fixed={
        "durations": "the outcomes and their explanations are defined for a partition of 60 s",
        "nodes": "each topology has the size that its paper gives it",
    },
    row_of=row_of,
    answers=lambda sweep, rows: [cell.answer() for cell in build_outcome_cells(rows)],
    page=page,
    seeds={"ci": 1, "default": 10, "full": 50},
    columns=COLUMNS,
)


if __name__ == "__main__":
    from capray import run_sweep_script

    run_sweep_script(STUDY, __doc__)
