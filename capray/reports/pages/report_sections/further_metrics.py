"""Build the report's section with the curves of further metrics, one metric at a time.

Each figure is the one that `plot_curves` draws for that metric. The page's data holds the HTML of
all figures, and the page's script shows the one that the menu selects.
"""

from collections.abc import Sequence
from html import escape

from capray.common.plain_data import Row
from capray.common.theme import join_names
from capray.reports.pages.curves_html import curves_in_report
from capray.reports.pages.html import Section, collapsible_section
from capray.reports.pages.report_sections.labels_and_captions import (
    OUTAGES,
    is_measured,
    select_measure_columns,
)
from capray.summaries.curves.metric_paths import MetricPaths
from capray.summaries.curves.panels import Curves, build_curves, measured_metric
from capray.sweep.storage.manifest import Manifest

FIGURE_BYTES = 10_000_000  # The limit for all figures before compression, which saves about 90%.
BODY = """
<p class=menus><label>Metric <select id=metric>{options}</select></label></p>
<div id=chosen-metric></div>{note}"""
NO_ROOM = """<p class=hint>The page has no room for the curves of {columns}. To plot such a metric, run
<code>capray report DIR --measure NAME</code>.</p>"""


def further_metrics_section(
    rows: Sequence[Row], manifest: Manifest, main: Curves, x: str = "", by: str = ""
) -> Section:
    """Return the folded section that plots the metrics that the report's `main` curves lack.

    It offers the metrics of the summary table, including custom metrics, and the outages. It is empty
    if the sweep has only one point of one configuration, because there is then nothing to compare.
    """
    if not main.varies and len(main.printed_lines) < 2:
        return Section()
    x = "" if isinstance(main, MetricPaths) else x  # The further metrics get their usual axis.
    panels = main.panels[0] if main.varies else ()
    plotted = {side.metric.column for panel in panels for side in panel.drawn}
    candidates = [it.column for it in select_measure_columns(rows)]
    candidates += [column for column in OUTAGES if is_measured(rows, column)]
    options: list[str] = []
    figures: list[str] = []
    omitted: list[str] = []
    for column in (it for it in candidates if it not in plotted):
        if sum(map(len, figures)) > FIGURE_BYTES:
            omitted.append(column)
            continue
        metric = measured_metric(column, rows)
        curves = build_curves(rows, manifest, [metric], metric.title, x=x, by=by)
        if curves.panels:
            options.append(f"<option>{escape(metric.title)}</option>")
            figures.append(curves_in_report(curves, "metric-curves"))
    if not figures:
        return Section()
    body = BODY.format(
        options="".join(options),
        note=NO_ROOM.format(columns=escape(join_names(omitted))) if omitted else "",
    )
    return collapsible_section(
        "further", "Further metrics", Section(body).with_data({"metrics": figures})
    )
