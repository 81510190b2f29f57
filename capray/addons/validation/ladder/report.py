"""The finding, the tables and the figure of experiments/validation/ladder.py."""

import html
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import product

import plotly.graph_objects as go

from capray.addons.guarantees.database_guarantees import guarantees_of
from capray.addons.guarantees.documented import FaultColumn, LadderConfig
from capray.addons.guarantees.trial_levels import BUDGET, CHAIN, LEVELS, has_merge_versions
from capray.addons.validation.ladder.explanations import WHY
from capray.addons.validation.ladder.verdict_table import (
    NO_LEVEL,
    NONE,
    LadderCell,
    cell_of,
    count_open_losses,
    rank,
    strongest_level,
    violation_rate_bound,
    worst_status_by_level,
)
from capray.common.plain_data import Row
from capray.common.theme import bracket_qualifier, format_count, join_names
from capray.errors import InputError
from capray.measures.checkers.linearizability import evidence
from capray.measures.checkers.linearizability.check import check_linearizable
from capray.measures.checkers.specs.builtin import model_named
from capray.measures.checkers.verdict import AT_LEAST
from capray.measures.wording import GROWTH_MARK
from capray.plotting.drawing.style import INK, apply_common_layout
from capray.plotting.study_reports.drawing import make_scatter
from capray.policies.display_names import spell_out_policy
from capray.policies.profiles import profile_of
from capray.summaries.curves.configuration_styles import LineStyle
from capray.sweep.grid import Sweep
from capray.sweep.running.stored_sweep import build_sweep_manifest
from capray.sweep.running.trial_replay import replay_command
from capray.sweep.storage.manifest import Manifest
from capray.sweep.study_framework.measured_vs_published import Answer, group_by, render_html_table
from capray.sweep.study_framework.page_content import Page, Part

MOST_NAMED_FAULTS = 3  # The main finding only counts the faults if there are more.


MEANING = {
    "linearizable": (
        "Each operation on a key takes effect at one instant between its invocation and its "
        "response (Herlihy and Wing 1990)."
    ),
    "sequential": (
        "All operations on all keys have one order that preserves each process's order (Lamport "
        "1979)."
    ),
    "causal": (
        "Causal memory: each process sees the writes in one order that preserves causal order "
        "(Ahamad et al. 1995; Bouajjani et al. 2017, CM)."
    ),
    "causal-convergence": (
        "Causal order is preserved, and all processes order concurrent writes the same way "
        "(Bouajjani et al. 2017, CCv)."
    ),
    "causal-consistency": "No read returns a value that was overwritten in its causal past (Bouajjani et al. 2017, CC).",
    "PRAM": (
        "Each process sees the writes in one order that preserves each writer's order (Lipton "
        "and Sandberg 1988)."
    ),
    "read-your-writes": (
        "A client's reads reflect its earlier writes (Terry et al. 1994). In all four session "
        "guarantees, real time decides which write overwrites another."
    ),
    "monotonic-reads": "A client never reads an older value than it has already read (Terry et al. 1994).",
    "monotonic-writes": "A client's writes take effect in the order in which it made them (Terry et al. 1994).",
    "writes-follow-reads": "A client's write takes effect after the writes that it has read (Terry et al. 1994).",
    "eventual": (
        "After the quiet period, the final reads at all nodes agree (Vogels 2009). For a counter "
        "or a set, they include every acknowledged update (Shapiro et al., SSS 2011)."
    ),
    "regular": (
        "No read is stale, which means that no read returns a value that an acknowledged write "
        "had overwritten before the read began (Lamport 1986, for many writers)."
    ),
}
CODES = {
    "linearizable": "LIN",
    "sequential": "SEQ",
    "causal": "CM",
    "causal-convergence": "CCv",
    "causal-consistency": "CC",
    "PRAM": "PRAM",
    "read-your-writes": "RYW",
    "monotonic-reads": "MR",
    "monotonic-writes": "MW",
    "writes-follow-reads": "WFR",
    "eventual": "EC",
    "regular": "REG",
    NONE: "none",
}
# One colour per rank, from blue through pale yellow to red. The colours differ under every kind of
# colour blindness, and each cell also names its level.
COLOURS = ("#2166ac", "#67a9cf", "#d1e5f0", "#f7f7e0", "#fee090", "#f4a582", "#b2182b")
DARK = (0, 6)
COLUMN, LINE, LEFT, TOP = 66, 15, 210, 236  # In pixels.
WIDTH = 7 * COLUMN  # The minimum width, which fits into a small window. A wider table scrolls.
LETTER = 11  # The pixels to allow per letter, so that a line of a cell can end with a mark.


def figure(table: Sequence[LadderCell]) -> go.Figure:
    """Draw the table with one row per configuration and one column per fault.

    A cell's text and colour show the strongest level that held in every trial.
    """
    at = {(cell.rung.name, cell.fault.name): cell for cell in table}
    names = list(dict.fromkeys(name for name, _ in at))
    faults = list(dict.fromkeys(fault for _, fault in at))
    grid = [[at.get((name, fault)) for fault in faults] for name in names]
    width = max(WIDTH, len(faults) * COLUMN)
    letters = width // len(faults) // LETTER
    tallest = max(cell_label(cell, letters).count("<br>") for cell in table)
    steps = len(COLOURS)
    drawn = go.Figure(
        go.Heatmap(
            z=[[_colour_rank(cell) for cell in row] for row in grid],
            x=faults,
            y=names,
            xgap=2,
            ygap=2,
            showscale=False,
            colorscale=[[(i + j) / steps, COLOURS[i]] for i in range(steps) for j in (0, 1)],
            zmin=-0.5,
            zmax=steps - 0.5,
            customdata=[[format_hover_text(cell) for cell in row] for row in grid],
            hovertemplate="%{customdata}<extra></extra>",
        )
    )
    # `add_annotation` would take quadratic time, because each call validates all earlier labels.
    drawn.layout.annotations = [
        _annotate_cell(cell, letters) for row in grid for cell in row if cell is not None
    ]
    broken = [cell for cell in table if cell.within is False]
    frames = make_scatter(
        "guarantee violated",
        [cell.fault.name for cell in broken],
        [cell.rung.name for cell in broken],
        LineStyle("#e6007e", "square-open", ""),
        30,
        marker={"line": {"width": 3}},
        hoverinfo="skip",
    )
    drawn.add_trace(frames)
    height = TOP + 20 + (14 + LINE * (1 + max(1, tallest))) * len(names)
    apply_common_layout(
        drawn,
        "The strongest consistency level that held in every trial",
        legend(table),
        height,
        False,
    )
    drawn.update_annotations(font_size=11)
    # Plotly would leave out the name of a row or column in which no cell has a colour.
    drawn.update_xaxes(type="category", categoryarray=faults)
    drawn.update_yaxes(type="category", categoryarray=names)
    drawn.update_xaxes(side="top", tickangle=-40, showgrid=False, range=[-0.5, len(faults) - 0.5])
    drawn.update_yaxes(autorange="reversed", showgrid=False, tickfont={"size": 11})
    margin = {"l": LEFT, "t": TOP, "b": 20, "r": 60}
    return drawn.update_layout(width=LEFT + 60 + width, margin=margin)


def _colour_rank(cell: LadderCell | None) -> int | None:
    """Return the rank that colours a cell, or None if its trials show nothing."""
    return None if cell is None or set(cell.held.values()) == {"unknown"} else rank(cell.level)


def _annotate_cell(cell: LadderCell, letters: int) -> dict[str, object]:
    """Return a cell's label as a Plotly annotation, with up to `letters` characters in a line."""
    label = cell_label(cell, letters)
    return {
        "x": cell.fault.name,
        "y": cell.rung.name,
        "text": f"<i>{label}</i>" if is_mostly_unavailable(cell) else label,
        "showarrow": False,
        "font": {"color": "white" if _colour_rank(cell) in DARK else INK},
    }


def legend(table: Sequence[LadderCell]) -> str:
    """Return the caption that explains the abbreviations and marks in the cells."""
    trials = sorted({len(cell.rows) for cell in table})
    is_open = any("?" in cell_label(cell) for cell in table)
    return (
        f"{' to '.join(map(str, dict.fromkeys((trials[0], trials[-1]))))} "
        f"{'trial' if trials[-1] == 1 else 'trials'} per cell. "
        "LIN linearizable, SEQ sequential, CM causal memory, CC causal consistency,<br>"
        "REG no stale reads, EC eventual, PRAM pipelined RAM, RYW read your writes, "
        "MR monotonic reads,<br>MW monotonic writes, WFR writes follow reads. "
        "! marks lost or reordered acknowledged writes.<br>≥ means that a stronger level is "
        "undecided. <i>k of n</i> trials were not linearizable.<br>"
        "<i>Italics</i> mean an availability of at most 50%. A frame marks a violated guarantee."
        + ("<br>? means that the trials could not check a level or rule out a loss." * is_open)
    )


def cell_label(cell: LadderCell, letters: int = COLUMN // LETTER) -> str:
    """Return a cell's text: its level, abbreviated and wrapped to lines of about `letters` letters.

    A `!` marks lost or reordered acknowledged writes. If only some trials were not linearizable,
    the last line gives their number.
    """
    if cell.level == NO_LEVEL and not cell.loses:
        return "?"
    plain = cell.level.removeprefix(AT_LEAST)
    parts = [CODES[part] for part in plain.split(", ")]
    lines = [("≥" if plain != cell.level else "") + parts[0]]
    for part in parts[1:]:
        if len(lines[-1]) + len(part) < letters:
            lines[-1] += f"+{part}"
        else:
            lines.append(part)
    violations, trials = cell.broken(CHAIN[0]), len(cell.rows)
    if cell.loses or cell.reorders:
        lines[-1] += " !"
    elif count_open_losses(cell.rows):
        lines[-1] += " ?"
    if 0 < violations < trials:
        lines.append(f"<span style='font-size:8px'>{violations} of {trials}</span>")
    return "<br>".join(lines)


def is_mostly_unavailable(cell: LadderCell) -> bool:
    """Return whether at most half of a configuration's requests succeeded under a fault.

    So few responses say little about the consistency level that the configuration provides.
    """
    return cell.answered is not None and cell.answered <= 0.5


def format_hover_text(cell: LadderCell | None) -> str:
    """Return the hover text of a cell, with its guarantee, availability and violation counts."""
    if cell is None:
        return "not run"
    lines = [
        f"<b>{cell.rung.name}</b>, {cell.fault.words}",
        f"held in {len(cell.rows)} of {format_count(len(cell.rows), 'trial')}: {_name_level(cell.level)}",
        f"documented guarantee: {cell.claim.words} ({cell.verdict})",
    ]
    lines += (
        [] if cell.answered is None else [f"availability during the fault: {cell.answered:.2f}"]
    )
    lines += [
        f"{name} violated in {format_count(count, 'trial')}"
        for name in LEVELS
        if (count := cell.broken(name))
    ]
    return "<br>".join(lines)


READING = """
<p>Each history, including its final reads, was checked at every consistency level.
A cell shows the strongest level that held in <b>every</b> trial. One violation is a proof, and
you can replay its trial.</p>
<p>A level that held only means that the cell's trials (at least {few}) did not violate it. After
n trials without a violation, the probability of a violation per trial is below 1 - 0.05^(1/n)
with 95% confidence, which is about 3/n (the rule of three). Here that bound is {below:.2g}.</p>
<p>A check that exhausts its budget of {budget} search configurations is unknown, and never
counts as valid. Neither does a trial without a successful write and a successful read. {unknown} of {verdicts} checks are unknown, and their cells say <i>at least</i>
(&ge;). A fault affected no message in {untouched} of the trials ({trials} in all). The tables of results by
configuration give each documented guarantee with its source.</p>
<p>A trial counts as losing writes if either of the metrics <code>lost_writes</code> and
<code>lost_writes_provable</code> is above 0. The second metric also counts a write that an earlier
write overrode because of a wrong clock.</p>"""


def render_reading_guide(rows: Sequence[Row], table: Sequence[LadderCell]) -> str:
    few = min(len(cell.rows) for cell in table)
    return READING.format(
        few=few,
        below=violation_rate_bound(few),
        budget=BUDGET,
        unknown=sum(
            row.get(f"holds_{name}", "unknown") == "unknown"
            for cell in table
            for row in cell.rows
            for name in LEVELS
        ),
        verdicts=len(rows) * len(LEVELS),
        untouched=sum(row.get("fault_touched_nothing") is True for row in rows),
        trials=len(rows),
    )


def summarize_ladder(table: Sequence[LadderCell], known_faults: int | None = None) -> str:
    """Return the main finding: which configurations stayed linearizable and which lost writes.

    `known_faults` is the number of faults of which the table has a selection.
    """
    names = dict.fromkeys(cell.rung.name for cell in table)
    weak = {
        cell.rung.name
        for cell in table
        if cell.level != CHAIN[0] or cell.loses or count_open_losses(cell.rows)
    }
    strong = [name for name in names if name not in weak]
    faults = len({cell.fault.name for cell in table})
    trials = min(len(cell.rows) for cell in table)
    finding = (
        f"{len(strong)} of {format_count(len(names), 'configuration')} stayed linearizable and "
        f"lost no write: {_list_in_bold(strong)}"
        if strong
        else "no configuration was shown to stay linearizable without losing writes"
    )
    return (
        f"In every fault scenario that ran ({faults} of {known_faults or faults}), {finding}. "
        f"{_describe_losses(table)}<br><span class='faint caption'>{promises_kept(table)} "
        f"Each scenario ran {format_count(trials, 'trial')}, and more trials can lower a level.</span>"
    )


def tabulate_levels(table: Sequence[LadderCell]) -> list[list[str]]:
    """Tabulate each configuration's strongest level over all faults, and how often it lost writes."""
    lines = [["configuration", "held in every trial", "lost writes in"]]
    for name, cells in group_by(table, lambda cell: cell.rung.name).items():
        rows = [row for cell in cells for row in cell.rows]
        level = strongest_level(worst_status_by_level(rows)).partition(", ")[0]
        losing = f"{_count_losses(cells)} of {format_count(len(rows), 'trial')}"
        lines.append([name, _name_level(level), losing])
    return lines


def _name_level(level: str) -> str:
    return "unknown" if level == NO_LEVEL else level


def _count_losses(cells: Sequence[LadderCell]) -> str:
    """Count the trials that lost writes, with the mark of a lower bound if others may have."""
    is_open = any(count_open_losses(cell.rows) for cell in cells)
    return f"{sum(cell.loses for cell in cells)}{GROWTH_MARK * is_open}"


def _list_in_bold(names: Sequence[str]) -> str:
    titles = (bracket_qualifier(spell_out_policy(name)) for name in names)
    return join_names([f"<b>{html.escape(title)}</b>" for title in titles])


def _describe_losses(table: Sequence[LadderCell]) -> str:
    """Name the configurations that lost writes, grouped by the faults under which they did."""
    faults_by_name: dict[str, list[str]] = {}
    for cell in table:
        if cell.loses:
            faults_by_name.setdefault(cell.rung.name, []).append(f"“{cell.fault.name}”")
    names_by_cause: dict[str, list[str]] = {}
    for name, faults in faults_by_name.items():
        cause = f"the fault{'s' if faults[1:] else ''} {join_names(faults)}"
        if len(faults) > MOST_NAMED_FAULTS:
            cause = f"{len(faults)} of the faults"
        names_by_cause.setdefault(cause, []).append(name)
    sentences = [
        f"{_list_in_bold(names)} lost acknowledged writes under {html.escape(cause)}."
        for cause, names in names_by_cause.items()
    ]
    if len(sentences) > 1:
        sentences.insert(0, f"Writes were lost in {len(faults_by_name)} configurations.")
    if undecided := sum(count_open_losses(cell.rows) for cell in table):
        trials = format_count(sum(len(cell.rows) for cell in table), "trial")
        sentences.append(
            f"In {undecided} of {trials}, a loss could not be ruled out, so a count with "
            f"{GROWTH_MARK} is a lower bound."
        )
    return " ".join(sentences) or "No trial lost an acknowledged write."


def promises_kept(table: Sequence[LadderCell]) -> str:
    """Return sentences that count the guarantees that held, were violated or are undecided."""
    table = [cell for cell in table if cell.has_guarantee]
    if not table:
        return "The documentation guarantees nothing under these faults."
    sharp = sum(cell.within is True and cell.sharp for cell in table)
    weaker = sum(cell.claim.level != "linearizable" for cell in table)
    return (
        f"<b>{sum(cell.within is True for cell in table)} of {len(table)} documented "
        "guarantees</b> held in every trial, "
        f"with {sum(cell.within is False for cell in table)} violated and "
        f"{sum(cell.within is None for cell in table)} undecided. In {sharp} of the "
        f"{weaker} cells with a guarantee weaker than linearizability, a trial violated a "
        "stronger level."
    )


def render_deviations(table: Sequence[LadderCell]) -> str:
    """Render a table of the violated and undecided guarantees, or nothing if there are none."""
    rows = [
        (cell.rung.name, cell.fault.name, cell.claim.words, _name_level(cell.level), cell.verdict)
        for cell in table
        if cell.within is not True
    ]
    return (
        render_html_table(["configuration", "fault", "guarantee", "measured", "verdict"], rows)
        if rows
        else ""
    )


RUNG = """
<h3>{name}</h3><p class=faint>{policy}, {settings}</p><p>{why}</p>{table}<ol class=faint>{sources}</ol>"""
HEADS = (
    *("fault", "guarantee", "held in all trials", "range of single trials", "trials"),
    *("trials with lost writes", "availability during the fault", "verdict"),
)


def render_policy_tables(table: Sequence[LadderCell]) -> str:
    """Render one table per configuration, with the guarantee and the result under each fault."""
    blocks = []
    for name, cells in group_by(table, lambda cell: cell.rung.name).items():
        sources, rung = list(dict.fromkeys(cell.claim.source for cell in cells)), cells[0].rung
        settings = ", ".join(f"{name} {value}" for name, value in rung.settings.items())
        rows = [_line(cell, sources.index(cell.claim.source) + 1) for cell in cells]
        block = RUNG.format(
            name=html.escape(name),
            policy=html.escape(rung.policy),
            settings=html.escape(settings or "default settings"),
            why=html.escape(WHY.get(name, "")),
            table=render_html_table(HEADS, rows),
            sources="".join(f"<li>{html.escape(source)}</li>" for source in sources),
        )
        blocks.append(block)
    text = "The number after a guarantee refers to the list of sources below its table."
    return f"<p class=caption>{text}</p>{''.join(blocks)}"


def _line(cell: LadderCell, source: int) -> tuple[str, ...]:
    by_rank = sorted(cell.rows, key=lambda row: row["rank"])
    low, high = by_rank[-1]["level"], by_rank[0]["level"]
    return (
        cell.fault.words,
        f"{cell.claim.words}{', may lose writes' if cell.claim.loses else ''} [{source}]",
        _name_level(cell.level),
        " to ".join(dict.fromkeys(map(_name_level, (low, high)))),
        str(len(cell.rows)),
        _count_losses([cell]),
        "-" if cell.answered is None else f"{cell.answered:.2f}",
        cell.verdict,
    )


EXAMPLES = """
<p class=caption>There is one counterexample for each configuration and each level that a trial
violated. Times are in microseconds. Each command replays the trial and prints its digest. Add
<code>--history FILE</code> to save the history. For a register, you can then check the history
again with <code>capray check --consistency ladder FILE</code>.</p>{blocks}"""
EXAMPLE = """
<details><summary><b>{level}</b>: {fault}, seed {seed}</summary><p>{why}</p>{window}
<pre>{command}</pre></details>"""


def counterexamples(table: Sequence[LadderCell], manifest: Manifest) -> str:
    """Render a counterexample and its replay command for each configuration and violated level.

    The counterexample is the first violating trial, in the order of the faults and then of the
    seeds.
    """
    blocks = []
    for name, cells in group_by(table, lambda cell: cell.rung.name).items():
        items = []
        for level in LEVELS:
            broken = [(cell, row) for cell in cells if (row := cell.example(level)) is not None]
            for cell, row in broken[:1]:
                example = EXAMPLE.format(
                    level=level,
                    fault=html.escape(cell.fault.words),
                    seed=row["seed"],
                    why=html.escape(str(row[f"why_{level}"])),
                    window=smallest_window(manifest, row) if level == CHAIN[0] else "",
                    command=html.escape(replay_command(manifest, row)),
                )
                items.append(example)
        if items:
            blocks.append(f"<h3>{html.escape(name)}</h3>{''.join(items)}")
    return EXAMPLES.format(blocks="".join(blocks))


def smallest_window(manifest: Manifest, row: Row) -> str:
    """Replay a trial, and render the smallest time window that proves it is not linearizable.

    Return "" if the trial's updates merge, as a counter's do, or if the checker gives no evidence.
    If the trial cannot be replayed, render the error message instead.
    """
    from capray.sweep.running.trial_replay import replay

    try:
        record = replay(manifest, row)
    # Another version made the trial, so only the explanation stored in the row is available.
    except InputError as error:
        return f"<p class=faint>{html.escape(str(error))}</p>"
    if has_merge_versions(record):
        return ""
    history, register = record.history, model_named("register")
    broken = evidence.explain(
        history, register, None, check_linearizable(history, register, None, BUDGET)
    )
    return (
        ""
        if broken is None
        else f"<pre>{html.escape(evidence.format_evidence(history, broken))}</pre>"
    )


ORDER = """
<p>Linearizability implies all other levels. Sequential consistency implies causal memory, which
implies causal consistency and PRAM. A register cannot return siblings, so a read that returns
siblings violates linearizability, sequential consistency and regularity. For the causal levels,
such a read counts as one read of each sibling (capray/addons/guarantees/trial_levels.py). A counter or
a set has no overwritten values, so a level specifies which updates a read must see
(capray/measures/checkers/weak/commuting.py). For those types, REG means that a read sees every update
that was acknowledged before the read began.</p><dl>{items}</dl>"""


def render_level_glossary() -> str:
    """Render the definition of each consistency level as HTML."""
    return ORDER.format(
        items="".join(
            f"<dt>{CODES[name]}: {name}</dt><dd>{html.escape(text)}</dd>"
            for name, text in MEANING.items()
        )
    )


def list_documented(policies: Sequence[str]) -> tuple[LadderConfig, ...]:
    """Return the configurations whose guarantees these policies' databases document."""
    return tuple(rung for it in policies for rung in guarantees_of(profile_of(it)).documented)


@dataclass(frozen=True)
class Report:
    """The study's answers and report, for the constants of its script."""

    rungs: Sequence[LadderConfig]
    faults: Sequence[FaultColumn]
    conditions: str

    def answers(self, sweep: Sweep, rows: Sequence[Row]) -> list[Answer]:
        """Return the level that each configuration reached under each fault."""
        return [cell.answer() for cell in self.build_ladder_cells(rows)]

    def build_ladder_cells(self, rows: Sequence[Row]) -> list[LadderCell]:
        """Group the ladder's rows into cells, ordered by configuration and then by fault.

        Rows with an unknown label are ignored.
        """
        by_seed = sorted(rows, key=lambda row: row["seed"])
        by_label = group_by(by_seed, lambda row: str(row["label"]))
        return [
            cell_of(rung, fault, by_label[label])
            for rung, fault in product(self.rungs, self.faults)
            if (label := rung.under(fault)) in by_label
        ]

    def page(self, sweep: Sweep, rows: Sequence[Row], answers: Sequence[Answer]) -> Page:
        """Build the report of the ladder study."""
        table = self.build_ladder_cells(rows)
        return Page(
            answer=summarize_ladder(table, len(self.faults)),
            table=tabulate_levels(table),
            figures={"ladder": figure(table)},
            parts=[
                Part("Violated and undecided guarantees", render_deviations(table)),
                Part("Results by configuration", render_policy_tables(table)),
                Part(
                    "Counterexamples", counterexamples(table, build_sweep_manifest(sweep, "", ""))
                ),
                Part("Consistency levels", render_level_glossary()),
            ],
            reading=f"<p>{self.conditions}</p>{render_reading_guide(rows, table)}",
        )
