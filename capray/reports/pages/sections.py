"""Build the HTML sections that several reports share.

These are the caption of a figure, the instructions for reproducing the results, and the
definitions of the metrics.
"""

import html
import json
import re
from collections.abc import Mapping, Sequence

from capray.common.display_table import DisplayTable, TableCell, TableRow
from capray.common.plain_data import Row
from capray.common.theme import format_count
from capray.record.stored_records import is_real
from capray.reports.pages.html import Section, collapsible_section, link_to
from capray.reports.pages.page_commands import build_reproduce_command, split_recorded_command
from capray.reports.pages.report_sections.labels_and_captions import (
    DEFINITIONS,
    Caption,
    definition_of,
)
from capray.summaries.captions.unsettled_trials import summarize_unsettled_trials
from capray.summaries.curves.caption import describe_real_servers
from capray.summaries.curves.origin_notes import describe_other_origin
from capray.summaries.points.plot_series import normalize_rows
from capray.sweep.running.trial_locations import describe_where_trials_ran
from capray.sweep.storage.manifest import Manifest

CAPTION = """
<p class=caption>{text}</p>
<p class=caption>Click a point to see {trials}. The metrics
are {links}.</p>"""

RUN = """
<section id=run><h2>Reproducing these results</h2>{repetition}
<details><summary>Details of this run</summary>{engines}{unsettled}<dl class=run>{items}</dl></details>
<details><summary>The full specification</summary><pre>{spec}</pre></details></section>"""
COMMAND = """
<p>Run this command in the results directory. It computes the results again, and compares them with
their digest ({digest}).</p>
<div class=copied><pre>{command}</pre><button data-copy>Copy</button></div>"""
REPLAY = """
<p>Every trial is deterministic. Click a trial in <a href='#trials'>the table</a> to see the command
that replays it.</p>"""
REAL = """
<p>{servers} Real trials are not deterministic. Starting the program in the details below with the
same arguments gives similar but not identical results.</p>"""

MEANINGS = """
<p>A column name begins with the name of a metric. It can go on with a phase of the fault
(<code>before</code>, <code>during</code>, <code>after</code>), a side of the partition
(<code>majority</code>, <code>minority</code>, <code>largest</code>), a kind of request
(<code>read</code>, <code>write</code>) and a unit. An example is
<code>availability_during_minority_write</code>. A value that was not measured is null, never 0.</p>
<p>A request that did not succeed was either rejected or timed out. Both count against availability,
and <code>timeout_fraction</code> counts only the timeouts.</p>
<p>Each point is a mean over seeds with its 95% confidence interval. The interval is Student's t, or
a BCa bootstrap from 20 trials on, or Wilson's interval for a fraction of trials. Intervals are
computed over seeds only, because the requests of one trial are not independent.</p>
{table}"""
KINDS = {
    "H": "the history and the faults",
    "V": "the versions that replicas applied",
    "C": "the trial's counters and replica placement",
}


def render_caption(figure_caption: Caption) -> str:
    """Return the HTML caption of a figure, with links to its data and its definitions."""
    defined = dict.fromkeys(
        definition.measure
        for column in figure_caption.columns
        if (definition := definition_of(column))
    )
    return CAPTION.format(
        text=html.escape(figure_caption.text),
        trials=link_to("trials", "the trials", columns=",".join(figure_caption.columns)),
        links=", ".join(f"<a href='#def-{measure}'>{measure}</a>" for measure in defined),
    )


def run_section(rows: Sequence[Row], manifest: Manifest) -> str:
    """Return the HTML section with the command, the manifest and the specification of the
    results.
    """
    first = ("name", "digest", "kind", "engine", "version")
    details = {name: manifest.get(name) for name in first if manifest.get(name)}
    details |= split_recorded_command(manifest)
    details["trials"] = len(rows)
    for name, value in manifest.items():
        plain = isinstance(value, (str, int, float)) and value != ""
        if plain and name not in {*first, "command", "trials", "format"}:
            details[name] = value
    filled = normalize_rows(rows)
    shapes = dict.fromkeys(row["shape"] for row in filled if row["shape"] != "none")
    if shapes:
        lengths = sorted({(row["duration_us"], row["duration"]) for row in filled})
        texts = dict.fromkeys(text if us else "no partition" for us, text in lengths)
        details["partition durations"] = ", ".join(texts)
    details["partition topologies"] = ", ".join(shapes) or "none"
    untouched = sum(row.get("fault_touched_nothing") is True for row in rows)
    if untouched:
        details["warning"] = (
            f"In {format_count(untouched, 'trial')}, a fault had no effect because it hit no message."
        )
    plain_text = (
        (html.escape(str(name)), html.escape(str(detail))) for name, detail in details.items()
    )
    items = "".join(f"<dt>{name}</dt><dd class='{name}'>{text}</dd>" for name, text in plain_text)
    spec = json.dumps(manifest.get("spec", {}), indent=1, ensure_ascii=False)
    engines = describe_where_trials_ran(manifest)
    unsettled = summarize_unsettled_trials(filled) if manifest.get("kind") != "run" else ""
    return RUN.format(
        repetition=_describe_repetition(rows, manifest),
        engines=f"<p id=engines>{html.escape(engines)}</p>" if engines else "",
        unsettled=f"<p id=unsettled>{html.escape(unsettled)}</p>" if unsettled else "",
        items=items,
        spec=html.escape(spec),
    )


def summarize_engines(manifest: Manifest) -> str:
    """Say in one sentence how many trials ran on Ray actors. `run_section` gives the details."""
    ran_on = manifest.get("ran_on")
    if not isinstance(ran_on, Mapping) or not (on_actors := ran_on.get("actors")):
        return describe_where_trials_ran(manifest)
    total = sum(ran_on.values())
    trials = "Every trial" if on_actors == total else f"{on_actors:,} of the {total:,} trials"
    return f"{trials} ran on Ray actors."


def _describe_repetition(rows: Sequence[Row], manifest: Manifest) -> str:
    """Return HTML that says how to compute the results again, or "" if they are unfinished."""
    if is_real(manifest):
        return REAL.format(servers=html.escape(describe_real_servers(rows)))
    if not (digest := manifest.get("digest")):
        return ""
    command = COMMAND.format(
        digest=html.escape(str(digest)), command=build_reproduce_command(manifest)
    )
    return command + (REPLAY if len(rows) > 1 and manifest.get("kind") == "sweep" else "")


def _with_code(text: str) -> TableCell:
    """Return a cell that shows the words between backticks in `text` as code."""
    return TableCell(html=re.sub("`([^`]+)`", r"<code>\1</code>", html.escape(text)))


def definitions_section() -> Section:
    """Return the folded HTML section that defines every metric."""
    rows: list[TableRow] = [
        (TableCell(html=f"<code>{it.measure}</code>"), KINDS[it.of], _with_code(it.text), it.source)
        for it in DEFINITIONS
    ]
    table = DisplayTable(rows, [("metric", "computed from", "definition", "source")])
    anchors = [{"id": f"def-{definition.measure}"} for definition in DEFINITIONS]
    return collapsible_section(
        "definitions",
        "Definitions of the metrics",
        MEANINGS.format(table=table.html(row_attributes=anchors)),
    )


def origin_paragraph(manifest: Manifest) -> str:
    """Return the HTML line that opens a report whose values may be outdated, or else ""."""
    line = describe_other_origin([manifest])
    return line and f"<p id=origin>{html.escape(line)}</p>"
