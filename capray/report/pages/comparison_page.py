"""Two results on one page: what differs, and both in one figure.

Decides: what the page says, and which differences stand first.
May not know: how results are compared.
"""

from __future__ import annotations

import html
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from capray.report.figures.interactive.sweep_figures import plot_detail_figures
from capray.report.figures.static.canvas import PAGE, render_responsive
from capray.report.figures.static.headline_dots import draw_headline_dots
from capray.report.pages.html import collapsible_section, write_page
from capray.report.pages.sections import definitions_section, figure_section
from capray.report.pages.trial_table import trials_table
from capray.report.plot_series import DEFAULT_DEADLINE_US, OF_RESULT, Row, normalize_rows, sort_rows
from capray.report.prose.comparison import NarratedComparison

MOST_DIFFERENCES = 500
COLUMNS = (
    *("label", "nodes", "duration", "measure", "first", "second", "difference", "low", "high"),
    *("trials", "paired", "told_apart", "worse"),
)
ANSWER = """
<section id=answer><p class=lead>{said}</p>{apart}</section>"""
ALL = """<p>second - first with its 95% interval (low, high), paired where both used the same seeds,
otherwise between independent trials (Welch). Told apart: the interval lies wholly beyond the
threshold asked for (0 unless one was), on either side. Durations are in microseconds.{more}</p>"""


def write_comparison(
    first: Sequence[Row],
    second: Sequence[Row],
    first_name: str,
    second_name: str,
    table: Sequence[Mapping[str, Any]],
    path: Path,
    told: NarratedComparison | None = None,
) -> None:
    """One page about two results: what differs, then all that was compared, and each measure of
    both in one figure (capray.commands.compare); each line twice, named after its directory."""
    both = [
        (sort_rows(first), first_name),
        (
            sort_rows(second),
            second_name if second_name != first_name else second_name + " (second)",
        ),
    ]
    rows = sorted(
        (
            {**row, "label": f"{row['label']} [{name}]", OF_RESULT: name}
            for own, name in both
            for row in own
        ),
        key=lambda row: str(row["label"]),
    )
    apart = [line for line in table if line["told_apart"]]
    compared = f"{len(table):,} points and measures were compared"
    said = f"{compared}, and none is told apart by its interval."
    if apart:
        said = f"{compared}; {len(apart):,} are told apart by their intervals:"
    drawn = plot_detail_figures(normalize_rows(rows))
    drawn.pop("allowed", None)
    write_page(
        path,
        f"capray: {first_name} and {second_name}",
        html.escape(f"{first_name} and {second_name}" if told is None else told.ran),
        [],
        [
            *([] if told is None else [comparison_section(told)]),
            ANSWER.format(said=said, apart=_lines(apart) if apart else "")
            if told is None
            else collapsible_section("apart", "All that differs", f"<p>{said}</p>{_lines(apart)}")
            * bool(apart),
            collapsible_section("differences", "All that was compared", _all(table)),
            *(figure_section(name, figure, fold=True) for name, figure in drawn.items()),
            trials_table(rows, {}, DEFAULT_DEADLINE_US),
            definitions_section(),
        ],
        _heading(table, apart) if told is None else told.said,
    )


def comparison_section(told: NarratedComparison) -> str:
    """What changed: both results as dots, and the changes with their ranges."""
    drawn = ""
    if told.cut is not None:
        cut = told.cut._replace(forced=False)
        drawn = render_responsive(
            lambda is_wide: draw_headline_dots(cut, is_wide, PAGE, titled=False)
        )
    one, other = map(html.escape, told.names)
    body = "".join(
        f"<tr><td>{html.escape(change.name)}<td class=n>{change.first}<td class=n>{change.second}"
        f"<td class=n>{change.change}<br><small>{change.between}</small>"
        for change in told.changes
    )
    sure = "<br><small>95% sure</small>" if any(change.between for change in told.changes) else ""
    head = f"<tr><th><th>{one}<th>{other}<th>change{sure}"
    table = (
        f"<h2>The numbers</h2><div class=scroll><table>{head}{body}</table></div>" if body else ""
    )
    return f"<section id=answer>{drawn}{table}</section>"


def _heading(table: Sequence[Mapping[str, Any]], apart: Sequence[Mapping[str, Any]]) -> str:
    """Whether anything differs, as far as it can be told."""
    if apart:
        return f"{len(apart)} of {len(table):,} differ"
    if table and all(line.get("low") is None for line in table):
        return "Single trials tell nothing apart"
    return "Nothing differs"


def _all(table: Sequence[Mapping[str, Any]]) -> str:
    """The points that are told apart first; at most MOST_DIFFERENCES."""
    lines = sorted(
        table, key=lambda line: (not line["told_apart"], str(line["label"]), line["nodes"])
    )
    left = len(lines) > MOST_DIFFERENCES
    more = f" The first {MOST_DIFFERENCES} of {len(table):,}." if left else ""
    return ALL.format(more=more) + _lines(lines)


def _lines(lines: Sequence[Mapping[str, Any]]) -> str:
    head = "".join(f"<th>{name.replace('_', ' ')}</th>" for name in COLUMNS)
    body = "".join(
        f"<tr>{''.join(_cell(line.get(name)) for name in COLUMNS)}</tr>"
        for line in lines[:MOST_DIFFERENCES]
    )
    return (
        "<div "
        f"class=scroll><table><thead><tr>{head}</tr></thead><tbody>{body}</tbody></table></div>"
    )


def _cell(value: Any) -> str:
    said = f"{value:.5g}" if isinstance(value, float) else html.escape(str(value))
    if value is None or isinstance(value, bool):
        said = {None: "null", True: "yes", False: "no"}[value]
    return f"<td class={'w' if isinstance(value, str) else 'n'}>{said}</td>"
