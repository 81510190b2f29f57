"""Name, in one line of a report or a plot, a correction that may apply to the values shown."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from html import escape
from typing import TYPE_CHECKING

from capray.common.plain_data import Row
from capray.common.theme import join_names
from capray.errors import warn_input
from capray.sweep.comparison.code_differences import join_first_names
from capray.sweep.storage.manifest import Manifest
from capray.sweep.validity.pending_corrections import find_pending_corrections

if TYPE_CHECKING:
    from capray.plotting.curves.panels import Curves

ShownResult = tuple[Iterable[Row], Manifest]


def describe_pending_corrections(
    results: Iterable[ShownResult], columns: Collection[str] = ()
) -> str:
    """Name one correction that may change `columns` (or any column), and count the others.

    Returns "" if there is none.
    """
    pending = [
        (str(manifest.get("version")), correction)
        for rows, manifest in results
        for correction in find_pending_corrections(rows, manifest, columns)
    ]
    if not pending:
        return ""
    versions = join_names(list(dict.fromkeys(version for version, _ in pending)))
    corrections = [correction for _, correction in pending]
    # The correction of a metric says more about a value than that of a model does.
    rule = min(corrections, key=lambda it: it.is_of_model).rule
    subjects = dict.fromkeys(name for it in corrections if it.rule == rule for name in it.subjects)
    count = len({it.rule for it in corrections})
    cause = "a later correction" if count == 1 else f"{count} later corrections, such as one"
    subject = join_first_names(list(subjects)) if subjects else "a model"
    return f"Values from capray {versions} may be outdated by {cause} of {subject}: {rule}"


def correction_paragraph(rows: Iterable[Row], manifest: Manifest) -> str:
    """Return the HTML line that opens a report whose values may be outdated, or else ""."""
    line = describe_pending_corrections([(rows, manifest)])
    return line and f"<p id=corrections>{escape(line)}</p>"


def note_corrections(curves: Curves, results: Iterable[ShownResult]) -> Curves:
    """Add the line to a figure's caption. It is printed too, because a paper omits the caption."""
    panels = (side for row in curves.panels for panel in row for side in (panel, *panel.drawn))
    columns = {panel.metric.column for panel in panels}
    line = describe_pending_corrections(results, columns) if columns else ""
    if line in curves.caption:
        return curves
    warn_input(line)
    return curves._replace(
        caption=f"{curves.caption} {line}".strip(),
        caption_of_lines=f"{curves.caption_of_lines} {line}".strip(),
    )
