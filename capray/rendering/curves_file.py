"""Write the curves figure of a sweep to a file. This module provides `capray.plot_curves`."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any

from capray.atomic_write import write_file
from capray.errors import invalid_value, require_writable
from capray.report.curve_axes import line_label
from capray.report.curves import (
    AVAILABILITY,
    TITLE,
    Curves,
    add_real_trials,
    build_curves,
    curves_as_csv,
    require_metric,
)
from capray.report.figures.files import resolve_file_format, write_svg_or_html
from capray.report.figures.static.curves_svg import draw_curves_svg
from capray.report.pages.curves_html import curves_as_page
from capray.report.pages.sweep_page import add_display_names, variants_of
from capray.report.plot_series import Row, normalize_rows, sort_rows
from capray.sweep.results import LazyRows, Results
from capray.theme import DARK, LIGHT, join_names

REAL_TITLE = "A network partition in the simulation (lines) and on real servers (markers)"
ResultsSource = str | Path | Results | Iterable[Row]


def plot_curves(
    results: ResultsSource,
    path: str | Path,
    *,
    metrics: Sequence[str] = (),
    labels: Sequence[str] = (),
    title: str = "",
    dark: bool = False,
    real: ResultsSource | None = None,
) -> Path:
    """Plot a sweep's metrics against every axis that the sweep varies.

    The figure has one row of panels for the partition duration, one for the cluster size and one
    for each additional setting that the sweep varies (`Grid.over`). Each point is a mean over seeds
    with its 95% confidence interval. The numbers are written beside the figure, in a file that ends
    in `.csv`.

    Args:
        results: A results directory, or the rows that `run_sweep` returns.
        path: The file to write. The formats `.html` (interactive) and `.svg` need no further
            packages, and `.pdf` and `.png` need capray's optional extra `png`.
        metrics: The result columns to plot side by side. The default is availability, stale
            reads and lost writes during the partition.
        labels: The configurations to plot. By default, all configurations are plotted.
        title: The title of the figure.
        dark: Whether a picture is drawn for a dark background. An HTML page follows the browser's
            colour scheme.
        real: The results of the same sweep with `--engine real`. Each trial on real servers is
            drawn as a marker, and the simulated results are drawn as lines. Plotting real trials
            needs a picture format, not `.html`.

    Returns:
        The path of the figure.

    Raises:
        InputError: There are no results, a metric or a label is unknown, or the file cannot be
            written.

    >>> plot_curves("results/mine", "curves.svg").name
    'curves.svg'
    """
    path = Path(path)
    kind = resolve_file_format(path, "path", drawn_here=True)
    require_writable(path=path)
    if real is not None and kind == "html":
        raise invalid_value("figure", str(path), "a .svg, .pdf or .png file for real trials")
    curves = load_curves(results, metrics, labels, title or ("" if real is None else REAL_TITLE))
    if real is not None:
        curves = add_real_trials(curves, normalize_rows(_read(real)[0]))
        panels = (panel for row in curves.panels for panel in row)
        if not any(points for panel in panels for points in panel.real_points.values()):
            accepts = "trials with a label, size and duration that the simulated result plots"
            raise invalid_value("real", str(real)[:80], accepts)
    if kind == "html":
        write_file("path", path, curves_as_page(curves))
    else:
        write_svg_or_html(draw_curves_svg(curves, colours=DARK if dark else LIGHT), path, "path")
    write_file("path", path.with_suffix(".csv"), curves_as_csv(curves))
    return path


def load_curves(
    results: ResultsSource, metrics: Sequence[str] = (), labels: Sequence[str] = (), title: str = ""
) -> Curves:
    """Read the results and compute their curves. The arguments are those of `plot_curves`."""
    rows, manifest = _read(results)
    rows = normalize_rows(add_display_names(sort_rows(rows, variants_of(manifest)), manifest))
    labels, metrics = ([names] if isinstance(names, str) else names for names in (labels, metrics))
    known_labels = list(dict.fromkeys(map(line_label, rows)))
    for label in labels:
        if label not in known_labels:
            raise invalid_value("labels", label, "one of " + "; ".join(known_labels))
    chosen = [require_metric(name, rows) for name in metrics]
    default_title = join_names([metric.title for metric in chosen]) if chosen else TITLE
    curves = build_curves(rows, manifest, chosen, title or default_title, labels)
    if not curves.panels:
        columns = ", ".join(metrics) or AVAILABILITY.column
        raise invalid_value("metrics", columns, "metrics that the plotted trials have values for")
    return curves


def _read(results: ResultsSource) -> tuple[list[Row], Mapping[str, Any]]:
    """Return the rows and their manifest, which is empty for rows without a directory."""
    if isinstance(results, LazyRows):
        results = results.path.parent
    if isinstance(results, str | Path):
        results = Results(results)
    manifest = results.manifest() if isinstance(results, Results) else {}
    rows = list(results.ordered() if isinstance(results, Results) else results)
    if not rows or not all(isinstance(row, dict) for row in rows):
        source = str(results.path) if isinstance(results, Results) else type(results).__name__
        raise invalid_value("results", source, "a directory or rows with at least one trial")
    return rows, manifest
