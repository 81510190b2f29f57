"""The answer, the table and the figure of experiments/sensitivity.py."""

import sys
from collections import Counter
from collections.abc import Callable, Collection
from dataclasses import dataclass
from typing import Any, cast

import plotly.graph_objects as go
import polars as pl

from capray.common.theme import format_count, join_names, percent
from capray.measures.readings import GROWTH_NOTE, read
from capray.plotting.drawing.style import apply_common_layout, assign_line_styles, hollow_marker
from capray.plotting.study_reports.drawing import make_panels, make_scatter
from capray.reports.pages.custom_figures import store_custom_figures
from capray.reports.pages.plot_page import write_plot_page
from capray.summaries.captions.mean_text import format_mean, format_mean_count
from capray.summaries.captions.unsettled_trials import (
    can_grow,
    describe_unsettled_trials,
    mark_growth,
)
from capray.summaries.points.applicability import has_few_requests, stale_reads_apply
from capray.sweep.results import Results
from capray.sweep.storage.migration.manifests import about_by_label

BASELINE = "No change"
TABLES: dict[str, tuple[str, Callable[[float], str]]] = {
    "Availability for all clients": ("availability_during", percent),
    "Stale reads": ("stale_read_fraction_during", percent),
    "Lost writes": ("lost_writes", format_mean_count),
    "RPO": ("lost_write_time_us", lambda us: f"{format_mean_count(us / 1e6)} s"),
}
# The unit of each metric's axis in the figure, and the factor that converts to it.
UNITS = (("% of requests", 100), ("% of successful reads", 100), ("writes", 1), ("seconds", 1e-6))


def read_trials(results: Results) -> pl.DataFrame:
    """Return the trials with the columns `database` and `change`."""
    about = about_by_label(results.manifest(), "sensitivity")
    facts = pl.DataFrame([{"label": label, **own} for label, own in about.items()])
    return results.frame().join(facts, on="label", maintain_order="left")


def has_values(trials: pl.DataFrame, column: str) -> bool:
    """Return whether every trial shows a value or a bound. A zero without evidence is neither."""
    return all(read(trial, column).position is not None for trial in trials.to_dicts())


def compute_means(trials: pl.DataFrame, column: str) -> dict[tuple[str, str], float]:
    """Return a metric's mean by database and change, if it applies and every trial has a value."""
    return {
        (database, change): cast(float, own[column].mean())
        for (database, change), own in trials.group_by("database", "change", maintain_order=True)
        if column in own.columns and has_values(own, column)
        if not column.startswith("stale") or stale_reads_apply(own.to_dicts())
    }


@dataclass(frozen=True)
class Report:
    """The study's answer, table and figure, for the constants of its script."""

    databases: Collection[str]
    changes: Collection[str]

    def tabulate(self, trials: pl.DataFrame, title: str) -> list[list[str]]:
        """Return one of the `TABLES` as means over the seeds, beginning with its headings.

        A database has no row if the metric is zero in all its trials, and could not have grown.
        """
        column, format_value = TABLES[title]

        def cell(own: pl.DataFrame) -> str:
            if own.is_empty():
                return "not run"
            if not has_values(own, column):
                return "unknown"
            return mark_growth(
                format_value(cast(float, own[column].mean())), can_grow(own.to_dicts(), column)
            )

        table = [[title, *self.changes]]
        for name in self.databases:
            own = trials.filter(database=name)
            if any(read(trial, column).exact != 0 for trial in own.to_dicts()):
                table.append([name, *(cell(own.filter(change=change)) for change in self.changes)])
        return table

    def describe_largest_change(self, largest: Counter[str]) -> str:
        """Name the changes that moved the most metrics furthest."""
        most = max(largest.values())
        changes = [f'"{change}"' for change in self.changes if largest[change] == most]
        subject = "each of which" if changes[1:] else "which"
        return (
            f"The results depend most on {join_names(changes)}, {subject} had the largest effect on "
            f"{most} of {len(TABLES)} metrics."
        )

    def answer(self, results: Results) -> str:
        """Name the change and the database that move each metric furthest from the nine-database sweep."""
        trials = read_trials(results)
        if any(has_few_requests(own.to_dicts()) for own in trials.partition_by("label")):
            return "This run is too small to tell, because some partitions had only a few requests."
        lines = []
        largest: Counter[str] = (
            Counter()
        )  # This counts the metrics that each change moved furthest.
        for title, (column, _) in TABLES.items():
            means = compute_means(trials, column)
            shifts = {
                (name, change): abs(mean - means[name, BASELINE])
                for (name, change), mean in means.items()
                if change != BASELINE and (name, BASELINE) in means
            }
            if any(shifts.values()):
                name, change = max(shifts, key=shifts.__getitem__)
                largest.update(
                    {it for (_, it), shift in shifts.items() if shift == shifts[name, change]}
                )
                before, after = (
                    format_mean(trials.filter(database=name, change=it), column)
                    for it in (BASELINE, change)
                )
                lines.append(
                    f'{title} changed most with "{change}", from {before} to {after} for {name}.'
                )
            elif shifts:
                lines.append(f"{title} did not change in these trials.")
        if largest:
            lines.insert(0, self.describe_largest_change(largest))
        if lines and any(can_grow(trials.to_dicts(), column) for column, _ in TABLES.values()):
            lines.append(GROWTH_NOTE)
        return "\n".join(lines)

    def table(self, results: Results) -> list[list[str]]:
        """Join the `TABLES` below one row of headings."""
        trials = read_trials(results)
        rows = [["Configuration", *self.changes]]
        for title, (column, _) in TABLES.items():
            if column in trials.columns and (body := self.tabulate(trials, title)[1:]):
                rows += [[f"{title}:", *[""] * len(self.changes)], *body]
        return rows

    def plot_changes(self, results: Results) -> go.Figure:
        """Plot each metric in a panel, with a row for each database and a marker for each change."""
        trials = read_trials(results)
        names = [it for it in self.databases if it in trials["database"]]
        height = 180 + 2 * (90 + 42 * len(names))
        figure, panels = make_panels(
            list(TABLES), 2, shared_yaxes=True, vertical_spacing=130 / height
        )
        styles = assign_line_styles(list(self.changes))
        for panel, (column, _), (unit, factor) in zip(panels, TABLES.values(), UNITS):
            means = compute_means(trials, column)
            for index, (change, style) in enumerate(styles.items()):
                shown = [name for name in names if (name, change) in means]
                groups = [trials.filter(database=name, change=change) for name in shown]
                ranges: list[Any] = [
                    (it[column].mean(), it[column].min(), it[column].max()) for it in groups
                ]
                offset = 0.8 * (
                    (index + 0.5) / len(self.changes) - 0.5
                )  # Equal means must not hide each other.
                markers = [
                    hollow_marker(style.marker) if can_grow(it.to_dicts(), column) else style.marker
                    for it in groups
                ]
                trace = make_scatter(
                    change,
                    [tuple(factor * value for value in values) for values in ranges],
                    [names.index(name) + offset for name in shown],
                    style,
                    legend=panel is panels[0],
                    marker={"symbol": markers},
                    text=[f"{it['label'][0]}: {format_mean(it, column)}" for it in groups],
                    hover="%{text}",
                    cliponaxis=False,
                )
                figure.add_trace(trace, **panel)
            figure.update_xaxes(title_text=unit, rangemode="tozero", **panel)
        caption = (
            f"Means and ranges of {format_count(trials['seed'].n_unique(), 'simulated trial')} on "
            f"{trials['nodes'][0]} nodes, with a partition of {trials['duration'][0]}. A marker is missing "
            f"if its trials did not run or lack the metric. Writes that last-write-wins discarded do not "
            f"count as lost. {describe_unsettled_trials(trials.to_dicts(), with_example=False)}"
        )
        if any(can_grow(trials.to_dicts(), column) for column, _ in TABLES.values()):
            caption += " A hollow marker is a lower bound."
        apply_common_layout(
            figure, "The nine-database sweep with one change at a time", caption, height
        )
        rows = range(len(names))
        figure.update_yaxes(
            tickvals=list(rows), ticktext=names, range=[len(names) - 0.5, -0.5], showgrid=False
        )
        return figure.update_yaxes(
            minor={"tickvals": [row + 0.5 for row in rows], "showgrid": True}
        )

    def write_plot(self, results: Results) -> None:
        """Write the figure as plot.html, and store it for the report."""
        figure = self.plot_changes(results)
        store_custom_figures(results.path, plot=figure)
        print("Plot:", write_plot_page(results.path, figure), file=sys.stderr)
