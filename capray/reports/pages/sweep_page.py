"""Write the HTML report of a sweep from its result rows and a few full trial records.

The report opens with the headline and the main figures, and the details follow. This module orders
the sections, which the other modules of this package build. `write_early_report` writes a shorter
report while the sweep is running.

The page is meant to stay below 10 MB, of which the compressed plotly.js takes 2 MB. The table of
trials is limited to `trial_table.TABLE_BYTES` before compression. The single trials are limited to
`trial_section.TRIAL_BYTES`, but one trial is always included, whatever its size. The curves of further
metrics end once they exceed `further_metrics.FIGURE_BYTES`. Custom figures have no limit.
"""

import html
import json
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path

from capray.common.plain_data import Row
from capray.explaining.trial.faults import FaultDetails
from capray.plotting.headline_figure.by_duration import draw_bound_panels
from capray.record.record import Record
from capray.reports.pages.curves_html import curves_in_report
from capray.reports.pages.figure_html import figure_as_html
from capray.reports.pages.html import LESSON, Status, collapsible_section, write_page
from capray.reports.pages.report_sections.first_screen import SweepOverview, build_sweep_overview
from capray.reports.pages.report_sections.further_metrics import further_metrics_section
from capray.reports.pages.report_sections.labels_and_captions import CAPTIONS
from capray.reports.pages.report_sections.theory_section import theorem_section
from capray.reports.pages.report_sections.trial_section import link_violations, trial_section
from capray.reports.pages.report_sections.trial_table import (
    COORDINATES,
    FIRST,
    MOST_ROWS,
    PICKERS,
    average_rows_by_point,
    trials_table,
)
from capray.reports.pages.sections import (
    correction_paragraph,
    definitions_section,
    render_caption,
    run_section,
    summarize_engines,
)
from capray.reports.pages.stored_answer import StoredAnswer, load_stored_answer
from capray.summaries.captions.conditions import CONDITION_COLUMNS
from capray.summaries.captions.display_names import add_display_names, display_names_of, variants_of
from capray.summaries.curves.panels import Curves, build_curves
from capray.summaries.headline.summary_by_database import (
    PartitionSummary,
    summarize_each_size,
)
from capray.summaries.points.cap_points import LARGEST
from capray.summaries.points.declared_facts import find_named_columns
from capray.summaries.points.default_point import default_size_and_duration
from capray.summaries.points.plot_series import (
    deadline_of,
    expand_columns,
    labels,
    normalize_rows,
    sort_rows,
)
from capray.summaries.sweep_summary.axis_effects import TESTED_COLUMNS
from capray.sweep.notes.anomalous_trials import anomalies_of, count_anomalies
from capray.sweep.storage.manifest import NO_MANIFEST, Manifest
from capray.sweep.storage.rows import LazyRows

DRAWN_FROM = (  # the columns that are kept in memory, besides those of `expand_columns`
    *(
        "key",
        "policy",
        "record",
        "duration_us",
        "fault_touched_nothing",
        "real_server",
        "machine_busy",
    ),
    *("never_worked_read", "never_worked_write", "waited_for_heal", "waited_for_heal_minority"),
    "unsettled_remedy",
    *("recovery_first_read_us", "recovery_first_write_us"),
    *("stale_reads_after_largest", "stale_reads_after_majority", "stale_reads_after_minority"),
    *CONDITION_COLUMNS,
    *TESTED_COLUMNS,
    *COORDINATES,
    *FIRST,
    *LARGEST,
)


NEW = (
    f"<p>New to the CAP theorem? <a href={LESSON}>Play the lesson</a>, which takes two minutes.</p>"
)


def _load_drawn_columns(rows: LazyRows, manifest: Manifest) -> list[Row]:
    drawn = (*DRAWN_FROM, *find_named_columns(manifest))
    return rows.load(lambda names: expand_columns(drawn, names))


def load_report_rows(rows: LazyRows, manifest: Manifest = NO_MANIFEST) -> list[Row]:
    """Load a sweep's result rows for its report.

    Up to `MOST_ROWS` trials are loaded with all their columns, because the report lists each of
    them. For a larger sweep, only the columns that the figures need are loaded.
    """
    return _load_drawn_columns(rows, manifest) if len(rows) > MOST_ROWS else rows.load(None)


def write_report(
    rows: Sequence[Row],
    manifest: Manifest,
    trials: Sequence[tuple[str, Record]],
    path: Path,
    own: Sequence[tuple[str, str]] = (),
    notes: Sequence[str] = (),
    at_last: Callable[[], Manifest] | None = None,
    asked: Sequence[FaultDetails] = (),
    x: str = "",
    by: str = "",
    trial_notes: Sequence[Sequence[str]] = (),
    curves: Curves | None = None,
) -> None:
    """Write the HTML report of a finished sweep.

    Args:
        rows: The result rows, one for each trial.
        manifest: The manifest of the results directory.
        trials: The records to draw request by request, each with a title.
        path: The file to write.
        own: A script's custom figures, as pairs of name and plotly JSON.
        notes: Warnings about the faults in `trials`.
        at_last: A function that returns the final manifest with the digest. It is called after the
            figures are drawn.
        asked: The fault details from the scenario of each of `trials`.
        x: The dimension on the horizontal axis of the curves, or "" for the default.
        by: The dimension whose values become the lines, or "" for the default.
        trial_notes: The warnings about each of `trials`.
        curves: The curves to show instead of those of the default metrics.
    """
    deadline_us, names = deadline_of(manifest), variants_of(manifest)
    if isinstance(rows, LazyRows):
        rows = load_report_rows(rows, manifest)
    if len(rows) > MOST_ROWS:
        means = sort_rows(average_rows_by_point(rows, manifest), names)
        table = trials_table(means, manifest, deadline_us, len(rows))
        rows = sort_rows(rows, names)
    else:
        rows = sort_rows(rows, names)
        table = trials_table(rows, manifest, deadline_us)
    normalized = normalize_rows(add_display_names(rows, manifest))
    curves = curves or build_curves(normalized, manifest, x=x, by=by)
    overview = build_sweep_overview(normalized, manifest, curves.varies)
    sections = {
        "curves": _curves(curves),
        "single": trial_section(
            _with_display_names(trials, manifest),
            notes=notes,
            trial_notes=trial_notes,
            fault_details=asked,
            among=_count_trials_by_digest(rows),
        ),
        "theorem": theorem_section(normalized, manifest, overview.shown),
        "numbers": overview.numbers(),
        "further": further_metrics_section(normalized, manifest, curves, x, by),
        "allowed": _limits_section(normalized, overview),
        "trials": table,
        "definitions": definitions_section(),
    }
    manifest = manifest if at_last is None else at_last()
    sections["run"] = run_section(normalized, manifest)
    answer = load_stored_answer(path.parent, manifest, rows)
    _write(path, overview, sections, rows, manifest, own, answer=answer)


def write_early_report(
    rows: Sequence[Row],
    manifest: Manifest,
    trials: Sequence[tuple[str, Record]],
    path: Path,
    status: Status,
) -> None:
    """Write the preliminary report of an unfinished sweep, without the expensive sections."""
    rows = sort_rows(rows, variants_of(manifest))
    normalized = normalize_rows(add_display_names(rows, manifest))
    curves = build_curves(normalized, manifest)
    overview = build_sweep_overview(normalized, manifest, curves.varies)
    sections = {
        "curves": _curves(curves),
        "single": trial_section(trials, light=True),
        "numbers": overview.numbers(),
        "run": run_section(normalized, manifest),
    }
    _write(path, overview, sections, rows, manifest, (), status)


def _count_trials_by_digest(rows: Sequence[Row]) -> dict[str, int]:
    """Map each trial's digest to the number of trials at the same grid point."""
    places = [(row.get("label"), row.get("nodes"), row.get("duration")) for row in rows]
    runs = Counter(places)
    return {str(row.get("record")): runs[place] for row, place in zip(rows, places)}


def _curves(curves: Curves) -> str:
    """Return the curves figure, or nothing if the trials do not vary along any axis."""
    return curves_in_report(curves) if curves.varies else ""


def _limits_section(tidied: Sequence[Row], overview: SweepOverview) -> str:
    """Return the HTML section that compares the measured availability with the highest possible.

    The section covers the cluster size that the report opens with. Return "" if the trials of that
    size did not record the highest availability that their replica placement allows.
    """
    nodes, _ = overview.shown
    lengths = [length for size, length in overview.cuts if size == nodes]
    rows_of_size = [row for row in tidied if row["nodes"] == nodes]
    drawn = "".join(draw_bound_panels(rows_of_size, lengths))
    if not drawn:
        return ""
    body = f"<div class=panels>{drawn}</div>{render_caption(CAPTIONS['allowed'])}"
    return collapsible_section("allowed", CAPTIONS["allowed"].heading, body)


def _write(
    path: Path,
    overview: SweepOverview,
    sections: Mapping[str, str],
    rows: Sequence[Row],
    manifest: Manifest,
    own: Sequence[tuple[str, str]],
    status: Status | None = None,
    answer: StoredAnswer | None = None,
) -> None:
    """Assemble the sections and write the report.

    An experiment's stored `answer` and a script's custom figures (`own`) come first, and give the
    page its heading.
    """
    drawn = [figure_as_html(f"own-{i}", text) for i, (_, text) in enumerate(own)]
    heading = drawn[0][0] if drawn else ""
    figures = "".join(figure for _, figure in drawn)
    # The nine-database sweep's answer is the usual headline, and its plot is the usual curves.
    if answer and html.escape(overview.verdict) not in html.escape(answer.heading) + answer.section:
        heading = answer.heading
        figures = answer.section + figures
    elif figures and (failure := overview.cuts[overview.shown].never_worked).finding:
        figures = f"<p class=lead>{html.escape(str(failure))}</p>{figures}"
    lesson = NEW if (path.parent / LESSON).exists() else ""
    first = overview.first(lesson, not heading, sections["curves"], _link_evidence(rows, sections))
    write_page(
        path,
        f"capray: {manifest.get('name', 'report')}",
        _kicker(rows, manifest),
        [],
        [
            correction_paragraph(rows, manifest),
            *([f"<section id=own>{figures}</section>"] if figures else []),
            first,
            *(text for name, text in sections.items() if text and name != "curves"),
        ],
        heading or overview.sentence,
        status,
        subtitle=summarize_engines(manifest),
    )


def _link_evidence(rows: Sequence[Row], sections: Mapping[str, str]) -> str:
    """Return the links from the headline to the evidence of its anomalies, or "" if it has none.

    The first link opens a trial with the worst anomaly in the table. Another leads to the
    explanation of a single trial that was not linearizable.
    """
    worst = next(iter(count_anomalies(rows)), None)
    if worst is None or "trials" not in sections:
        return ""
    row = next(row for row in rows if worst in anomalies_of(row))
    pick = {name: str(row[name]) for name in PICKERS if name in row}
    wanted = html.escape(json.dumps({"pick": pick, "seed": row.get("seed")}))
    links = [f"<a href='#trials' data-rows='{wanted}'>Show a trial that {worst.value}</a>"]
    return (
        f"<nav id=evidence-links>{''.join(links + link_violations(sections['single'])[:1])}</nav>"
    )


def _kicker(rows: Sequence[Row], manifest: Manifest) -> str:
    """Return the line above the heading, such as `9 configurations of 4 databases, 1,224
    trials`.
    """
    configurations = len(labels(normalize_rows(rows)))
    databases = len({row.get("policy", row.get("label")) for row in rows})
    counted = ((configurations, "configuration"), (databases, "database"), (len(rows), "trial"))
    configurations_text, databases_text, trials_text = (
        f"{count:,} {what}{'s' if count != 1 else ''}" for count, what in counted
    )
    note = f". Note: {manifest['read as']}" if manifest.get("read as") else ""
    source = {"sweep": ", simulated", "recorded": ", recorded"}.get(manifest.get("kind", ""), "")
    if manifest.get("engine") == "real":
        source = " on real servers"
    return html.escape(f"{configurations_text} of {databases_text}, {trials_text}{source}{note}")


def summarize_default_partition(rows: Sequence[Row], manifest: Manifest) -> PartitionSummary:
    """Summarize a sweep at the cluster size and partition duration that its report opens with."""
    return summarize_default_and_sizes(rows, manifest)[0]


def summarize_default_and_sizes(
    rows: Iterable[Row], manifest: Manifest
) -> tuple[PartitionSummary, list[PartitionSummary]]:
    """Summarize a sweep at the partition duration that its report opens with.

    Return the summary for the cluster size that the report opens with, and a list of the summaries
    for all cluster sizes.
    """
    tidied = prepare_summary_rows(rows, manifest)
    nodes, length = default_size_and_duration(manifest, tidied)
    sizes = summarize_each_size(tidied, length, deadline_of(manifest), manifest)
    return next(cut for cut in sizes if cut.nodes == nodes), sizes


def prepare_summary_rows(rows: Iterable[Row], manifest: Manifest) -> list[Row]:
    """Return a sweep's result rows in the form that its summaries and figures expect.

    The rows are sorted by configuration (as the sweep lists them), cluster size, partition duration
    and seed. They gain columns for captions, such as the display name and the workload. Missing
    grid coordinates get defaults, and equal durations such as `60s` and `1min` get one spelling.
    A configuration that ran with several topologies at one size gets a label for each topology.

    If `rows` are still on disk (`LazyRows`), only the columns that figures need are loaded.
    """
    if isinstance(rows, LazyRows):
        rows = _load_drawn_columns(rows, manifest)
    return normalize_rows(add_display_names(sort_rows(rows, variants_of(manifest)), manifest))


def _with_display_names(
    trials: Sequence[tuple[str, Record]], manifest: Manifest
) -> list[tuple[str, Record]]:
    """Return the pairs of label and record, with each label replaced by its display name."""
    return [
        (display_names_of(manifest, record.nodes).get(title, title), record)
        for title, record in trials
    ]
