"""The finding, the tables and the figure of experiments/validation/partial_partitions.py."""

import html
from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from itertools import product
from math import cos, pi, sin
from typing import Any, NamedTuple

import plotly.graph_objects as go

from capray.addons.validation.partial_partition.outcomes import (
    CHANGES,
    OUTCOMES,
    SERVES,
    OutcomeCell,
    Shape,
    published_outcome,
)
from capray.addons.validation.partial_partition.rules import OMNI, PAPER, RULES
from capray.common.plain_data import Row
from capray.common.theme import LIGHT, bracket_qualifier, format_count, join_names
from capray.measures.reading_types import Kind
from capray.measures.readings import combine
from capray.measures.wording import explain_bounds
from capray.plotting.drawing.style import INK
from capray.plotting.study_reports.drawing import (
    ColouredCell,
    describe_trial_count,
    plot_cell_table,
)
from capray.scenario.partition_shapes import resolve
from capray.sweep.grid import Sweep
from capray.sweep.study_framework.measured_vs_published import (
    Answer,
    describe_agreement,
    group_by,
    render_html_table,
)
from capray.sweep.study_framework.page_content import Page, Part
from capray.sweep.study_framework.trial_readings import may_hide, read_trial

QUESTION = "Which databases stay available in a partial network partition?"
CUT_S = 60  # The default for the partition's duration in the finding and the caption.
COLOURS = {outcome.name: outcome.colour for outcome in OUTCOMES}


READING = """
<p>Some links fail, but no node is down. The diagram above each column shows the links
that still work, and the star marks the leader at the start of the partition. A cell gives the
number of nodes at which writes succeeded in the last third of the partition, without the final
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


def _shapes_of(table: Sequence[OutcomeCell]) -> list[Shape]:
    """Return the table's topologies in the order of their first cells."""
    return list(
        dict.fromkeys(Shape(it.shape, it.shape.replace("-", " "), it.nodes) for it in table)
    )


def summarize_outcomes(table: Sequence[OutcomeCell], cut_s: float = CUT_S) -> str:
    """Return the main finding: which configurations always stay available or keep changing leaders."""
    shape_names = {shape.name: shape.source_name for shape in _shapes_of(table)}
    tried = list(dict.fromkeys(cell.policy for cell in table))
    failing = {
        cell.policy for cell in table if cell.outcome != SERVES.name or cell.alike < cell.trials
    }
    undecided = list(
        dict.fromkeys(
            it.policy for it in table if it.may_have_lost_writes and it.policy not in failing
        )
    )
    names = [name for name in tried if name not in failing and name not in undecided]
    if OMNI in names and PAPER in names:  # The protocol's name then covers both of its elections.
        names.remove(PAPER)
    safe = _list_in_bold(names)
    whom = f"Only {safe}" if safe and failing and not undecided else safe or "No configuration"
    stayed = "was shown to stay" if undecided else "stayed"
    shapes = format_count(len({cell.shape for cell in table}), "partial partition")
    trials = format_count(min(cell.trials for cell in table), "trial")
    served = (
        f"{whom} {stayed} available in every trial, with {shapes} of {cut_s:g} s and "
        f"{trials} of each. Available means that a majority of the nodes accepted writes in the "
        "partition's last third under a stable leader, and that no write was lost."
    )
    if undecided:
        served += (
            f" With {_list_in_bold(undecided)}, writes succeeded, but some may have been lost."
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


def _list_in_bold(names: Sequence[str]) -> str:
    return join_names([f"<b>{html.escape(bracket_qualifier(name))}</b>" for name in names])


def _name_outcome(cell: OutcomeCell) -> str:
    return f"{cell.outcome}, loss unknown" if cell.may_have_lost_writes else cell.outcome


def _describe_share_of_trials(cell: OutcomeCell) -> str:
    return "" if cell.alike == cell.trials else f" in {cell.alike} of {cell.trials} trials"


def tabulate_outcomes(table: Sequence[OutcomeCell]) -> list[list[str]]:
    """Tabulate the most common outcome of each configuration under each topology."""
    shapes = _shapes_of(table)
    lines = [["configuration", *(shape.source_name for shape in shapes)]]
    for name, cells in group_by(table, lambda cell: cell.policy).items():
        texts = {
            cell.shape: _name_outcome(cell) + _describe_share_of_trials(cell) for cell in cells
        }
        lines.append([name, *(texts.get(shape.name, "not run") for shape in shapes)])
    return lines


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


def table_figure(
    table: Sequence[OutcomeCell], frame: TableLayout = DESK, cut_s: float = CUT_S
) -> go.Figure:
    """Draw the outcome of each configuration and topology, with a diagram above each column."""
    names = list(dict.fromkeys(cell.policy for cell in table))
    shapes = {shape.name: shape for shape in _shapes_of(table)}
    above = 112 if frame.left else 124
    below = LEGEND if frame.left else LEGEND + 50
    heads = [shape.source_name.replace(" ", "<br>") for shape in shapes.values()]
    drawn = plot_cell_table(
        QUESTION,
        _key(table, frame, cut_s),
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


def _key(table: Sequence[OutcomeCell], frame: TableLayout, cut_s: float) -> str:
    """Return the caption that explains the symbols in the outcome table."""
    trials = describe_trial_count((cell.trials for cell in table), "cell")
    differs = any(cell.within is False for cell in table)
    marks = "; ✓ as published, ≠ differs" if differs else "; ✓ as published"
    is_compared = any(cell.published for cell in table)
    lines = [
        f"partition of {cut_s:g} s; ★ initial leader{marks * is_compared}",
        f"nodes that accept writes at the end; {trials}",
        "outage: the write outage of the largest side",
    ]
    return "<br>".join(lines if not frame.left else [lines[0], "; ".join(lines[1:])])


def format_outcome_cell(cell: OutcomeCell, short: bool = False) -> str:
    """Return a cell's text, which is usually the number of available nodes and the write outage."""
    mark = {True: " ✓", False: " ≠", None: ""}[cell.within]
    some = "" if cell.alike == cell.trials else f"<br>{cell.alike} of {cell.trials} trials"
    served = f"{cell.served:.0f} of {cell.nodes}" + ("" if short else " nodes")
    can_be_longer = cell.outage.kind in (Kind.AT_LEAST, Kind.UNKNOWN)
    is_brief = (cell.outage.rank or 0) < 0.5 and not can_be_longer
    after = "" if is_brief else f"<br>outage {html.escape(cell.format_outage())}"
    if cell.may_have_lost_writes:
        after += "<br>loss unknown"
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
        *("write outage", "leader changes"),
    )
    rows = [
        (
            shape.source_name,
            cell.policy,
            _name_outcome(cell),
            RULES.get((cell.policy, cell.shape), "-"),
            cell.published or "-",
            cell.format_outage(),
            f"{cell.changes:.0f}",
        )
        for shape in _shapes_of(table)
        for cell in table
        if cell.shape == shape.name
    ]
    caption = (
        "The write outage is that of the largest side's clients, and can last beyond the "
        "heal. The leader changes are counted during the partition."
    )
    caption = html.escape(" ".join([caption, *explain_bounds(cell.outage for cell in table)]))
    return f"{render_html_table(heads, rows)}<p class=caption>{caption}</p>"


class Policy(NamedTuple):
    """A row of the outcome table, which is a policy with its settings."""

    name: str
    policy: str
    settings: dict[str, Any]

    def under(self, shape: Shape) -> str:
        """Return the label of this configuration's trials under a partition topology."""
        return f"{self.name} | {shape.name}"


@dataclass(frozen=True)
class Report:
    """The study's answers and report, for the constants of its script."""

    policies: Sequence[Policy]
    shapes: Sequence[Shape]
    partition_us: int

    def build_outcome_cells(self, rows: Iterable[Row]) -> list[OutcomeCell]:
        """Group the rows into the cells of the outcome table, row by row."""
        by_label = group_by(rows, lambda row: str(row["label"]))
        table = []
        for policy, shape in product(self.policies, self.shapes):
            trials = by_label.get(policy.under(shape), [])
            for outcome, alike in Counter(str(row["outcome"]) for row in trials).most_common(1):
                typical = [row for row in trials if row["outcome"] == outcome]
                served, silent_us, changes = (
                    sum(row[name] or 0 for row in typical) / alike
                    for name in ("nodes_served", "silence_us", "changes")
                )
                place = (policy.name, shape.name, shape.nodes, outcome, alike, len(trials))
                means = (served, silent_us / 1_000_000, changes)
                published = published_outcome(policy.name, shape.name, trials)
                outage = combine(read_trial(row, "write_outage_us", scale=1e-6) for row in typical)
                open_losses = sum(may_hide(row, "lost_writes") for row in typical)
                table.append(OutcomeCell(*place, *means, published, outage, open_losses))
        return table

    def answers(self, sweep: Sweep, rows: Sequence[Row]) -> list[Answer]:
        """Return the outcome of each configuration under each topology."""
        return [cell.answer() for cell in self.build_outcome_cells(rows)]

    def page(self, sweep: Sweep, rows: Sequence[Row], answers: Sequence[Answer]) -> Page:
        """Build the report of the study of partial partitions."""
        table = self.build_outcome_cells(rows)
        cut_s = self.partition_us / 1_000_000
        return Page(
            answer=f"{summarize_outcomes(table, cut_s)} {describe_agreement(answers)}",
            table=tabulate_outcomes(table),
            figures={"table": table_figure(table, DESK, cut_s)},
            narrow={"table": table_figure(table, PHONE, cut_s)},
            parts=[Part("Protocol rules that decide each outcome", rules_table(table))],
            reading=READING,
        )
