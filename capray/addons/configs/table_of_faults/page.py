"""Render a fault table as a self-contained HTML page, for `capray run --config --out`."""

from __future__ import annotations

import re
from collections.abc import Sequence
from html import escape
from typing import TYPE_CHECKING

from capray.addons.choose.page import render_snippet
from capray.addons.configs.cluster import ClusterConfig
from capray.addons.configs.table_of_faults import describe, table_doubts
from capray.addons.configs.table_of_faults.fault_table import FaultTable
from capray.addons.configs.table_of_faults.fault_trials import FaultRow
from capray.addons.configs.table_of_faults.requirements import unmodelled_keys
from capray.addons.html_page import html_page
from capray.common.display_table import DisplayTable, TableCell, TableRow
from capray.common.theme import make_units_nonbreaking

if TYPE_CHECKING:
    from capray.addons.configs.table_of_faults.real_faults import RealFaultTable

STYLE = """
table{border-collapse:collapse;margin:14px 0}.scroll{overflow-x:auto}
td,th{padding:7px 22px 7px 0;text-align:left;border-bottom:1px solid var(--rule);font-weight:400}
thead th{color:var(--faint);vertical-align:bottom}.harmless{color:var(--faint)}
.worst{font-weight:700}li{max-width:80ch;margin:4px 0}pre{max-width:80ch}
.bar{display:block;height:4px;min-width:2px;margin-top:3px;border-radius:2px;background:var(--ink)}
@media(max-width:760px){td,th{padding-right:10px;font-size:14px}}
"""
BAR_WIDTH = 110  # pixels, for a value that equals the length of the fault


def render_page(
    config: ClusterConfig,
    table: FaultTable,
    violations: Sequence[str],
    real: RealFaultTable | None = None,
) -> str:
    """Return an HTML page with the table of faults and the recommended change of settings.

    The page also lists the settings that came from the user's files, and the premises.
    """
    parts = [
        f'<p class="faint">{escape(describe.title(config))}</p>',
        f"<h1>{_text(describe.headline(table))}</h1>",
        *(f"<p>{_text(sentence)}</p>" for sentence in [table_doubts.warning(table)] if sentence),
        *(f"<p><b>The requirement {_text(violation)}.</b></p>" for violation in violations),
        _table(table.rows, table.worst, config),
        *(f"<p>{_text(sentence)}</p>" for sentence in describe.caveats(table)),
    ]
    if real:
        parts.append(_real_section(real))
    if sentence := describe.fix_sentence(table):
        parts.append(f"<h2>What would help</h2><p>{_text(sentence)}</p>")
    if table.fix:
        parts += [
            render_snippet(describe.fix_snippet(table, table.fix)),
            "<p>With this change, the same faults have these results:</p>",
            _table(table.fix.rows, None, config),
        ]
    if racks := describe.rack_advice(table):
        parts += [
            f"<h2>Missing racks</h2><p>{_text(racks)}</p>",
            _table(table.rows_with_racks, None, config),
        ]
    parts += [
        _list("<h2>Remedies that were not simulated</h2>", describe.remedies(table)),
        f"<h2>Method</h2><p>{_text(' '.join(describe.footnotes(table)))}</p>",
    ]
    lists = {
        "Settings used": [f"{pair} ({source})" for pair, source in describe.used_settings(config)],
        "Keys that matter but are not modelled": unmodelled_keys(config),
        "Premises": describe.premises(config),
        "Notes": describe.notes_on_files(config),
    }
    parts += [_list(f"<h2>{heading}</h2>", items) for heading, items in lists.items()]
    if config.ignored:
        summary = f"<summary>Ignored keys ({len(config.ignored)})</summary>"
        parts.append(f"<details>{summary}<p>{escape(', '.join(config.ignored))}</p></details>")
    if unlisted := describe.unlisted_keys(config):
        parts.append(f'<p class="faint">{escape(unlisted)}</p>')
    return html_page(f"Faults in {describe.title(config)}", "\n".join(parts), STYLE)


def _real_section(real: RealFaultTable) -> str:
    headings, rows = real.tabulate()
    table = DisplayTable([list(map(make_units_nonbreaking, row)) for row in rows], [headings])
    return (
        f"<h2>On real servers</h2><p>{_text(real.headline)}</p>"
        f"{table.html()}"
        f'<p class="faint">{_text(" ".join(real.caveats))}</p>'
    )


def _text(sentence: str) -> str:
    """Return a sentence as HTML, with each command between backticks as code."""
    return re.sub("`([^`]+)`", r"<code>\1</code>", escape(make_units_nonbreaking(sentence)))


def _list(heading_html: str, items: Sequence[str]) -> str:
    body = "".join(f"<li>{_text(item)}" for item in items)
    return body and f"{heading_html}<ul>{body}</ul>"


def _table(rows: Sequence[FaultRow], worst: FaultRow | None, config: ClusterConfig) -> str:
    levels, by_fault = describe.grid(rows)
    groups = [
        TableCell(f"Consistency level {level}", attributes={"colspan": "3"}) for level in levels
    ]
    head: list[TableRow] = [[TableCell(tag="td"), *groups]] if levels != [""] else []
    head.append(["Fault", *(" ".join(words) for _ in levels for words in describe.HEADINGS)])
    body = [
        [
            TableCell(html=_text(label), attributes={"scope": "row"}, tag="th"),
            *(cell for row in own for cell in _cells(row, row is worst, config)),
        ]
        for label, own in by_fault.items()
    ]
    return DisplayTable(body, head).html()


def _cells(row: FaultRow, is_worst: bool, config: ClusterConfig) -> list[TableCell]:
    """Return the HTML cells of a row. A value above zero gets a bar whose length shows the
    value.
    """
    lost_us, outage_us, stale_read_fraction = row.outcome
    length_us = max(row.fault.fault["for_us"], 90_000_000)
    cells = []
    for text, share in zip(
        describe.cells(row, config),
        (outage_us / length_us, lost_us / length_us, stale_read_fraction),
    ):
        bar = (
            f'<i class="bar" style="width:{min(share, 1) * BAR_WIDTH:.0f}px"></i>' if share else ""
        )
        if share:
            style = "worst" if is_worst else ""
        else:
            style = "" if text.startswith(describe.UNKNOWN) or "(" in text else "harmless"
        cells.append(TableCell(html=_text(text) + bar, attributes={"class": style}))
    return cells
