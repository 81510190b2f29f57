"""Warn in a report or a plot if its values may be outdated by a later correction of capray.

A correction is a fix to a model or a metric that was made after the results were stored.
"""

from collections.abc import Collection, Iterable

from capray.common.plain_data import Row
from capray.common.theme import join_names
from capray.errors import warn_input
from capray.summaries.curves.panels import Curves
from capray.sweep.comparison.code_differences import join_first_names
from capray.sweep.storage.digest_check import describe_digest_mismatch
from capray.sweep.storage.manifest import Manifest
from capray.sweep.validity.pending_corrections import find_pending_corrections

ShownResult = tuple[Iterable[Row], Manifest]


def describe_pending_corrections(
    results: Iterable[ShownResult], columns: Collection[str] = ()
) -> str:
    """Return a one-line warning if later corrections may change the results, or else "".

    The warning names one correction and says how many there are. If `columns` is given, only the
    corrections that may affect those columns count. Rows that do not match their digest get
    another warning instead, because they may not be capray's results at all.
    """
    results = list(results)
    for _, manifest in results:
        directory = getattr(manifest, "directory", None)  # See `StoredManifest`.
        if directory and describe_digest_mismatch(directory):
            return f"The trials of {manifest['name']} do not match their digest, so they were edited or merged."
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


def note_corrections(curves: Curves, results: Iterable[ShownResult]) -> Curves:
    """Return the figure with a warning in its caption if later corrections may change its values.

    The warning is also printed, because a figure for a paper has no caption.
    """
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
