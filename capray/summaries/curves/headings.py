"""Write the title of a figure and the headings above its panels.

A heading says over which period of a trial a fraction was measured, because a figure may be shown
without its caption.
"""

from collections.abc import Sequence

from capray.measures.measure import definition_of, phase_of
from capray.summaries.curves.panels import AVAILABILITY, MINORITY, STALE_READS, TITLE, Metric, Panel
from capray.summaries.points.metric_titles import join_titles

WHOLE_TRIAL = ", whole trial"
LONGEST_TITLE = 70  # characters


def title_for(metrics: Sequence[Metric]) -> str:
    """Return a title that lists the metrics, or a general title if that list would be hard to read."""
    titles = [metric.title for metric in metrics]
    if len(titles) == 1 or (titles and len(join_titles(titles)) <= LONGEST_TITLE):
        return join_titles(titles)
    others = [it for it in metrics if not it.column.startswith(AVAILABILITY.column)]
    if not metrics or (0 < len(others) < len(metrics) and all(it.is_anomaly for it in others)):
        return TITLE
    return join_titles(list(dict.fromkeys(title.partition(", ")[0] for title in titles)))


def heading_of(panels: Sequence[Panel]) -> str:
    """Return the heading above the panels of one metric.

    A fraction's heading includes the measured period, as in `Availability during the partition`.
    """
    column, title, _, how = panels[0].metric
    if MINORITY in (side.metric for side in panels[0].sides):
        return title  # The sides exist only during the partition.
    if title in (AVAILABILITY.title, STALE_READS.title) and phase_of(column) == "during":
        # Without a partition, the value of the whole trial stands in.
        is_partitioned = any(row["duration_us"] for panel in panels for row in panel.axis.rows)
        return title + (" during the partition" if is_partitioned else WHOLE_TRIAL)
    definition = definition_of(column)
    has_phases = definition and any("{phase}" in form for form in definition.columns)
    if how == "share" and has_phases and not phase_of(column):
        return title.removesuffix(WHOLE_TRIAL) + WHOLE_TRIAL
    return title
