"""Build the report's section on the CAP theorem.

The section shows the CAP plane and says whether the results agree with the theorem. It then lists
each configuration's expected behaviour, which is the `note` in the sweep specification, beside the
measured values.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from html import escape
from typing import Any

from capray.report.cap_points import counterexamples
from capray.report.figures.interactive.cap_plane import NARROW, WIDE, build_cap_plane_dict
from capray.report.figures.interactive.style import (
    format_estimate_briefly,
    format_trial_count,
    format_trial_coverage,
)
from capray.report.pages.figure_html import figure_as_html
from capray.report.pages.html import collapsible_section
from capray.report.pages.sections import caption
from capray.report.plot_series import (
    Estimate,
    Row,
    best_estimate,
    deadline_of,
    partitioned_rows,
    share_linearizable,
)

EXPECTED = """
<h3>Expected and measured behaviour</h3>
<p>The numbers are for {nodes} nodes and a partition of {length}. Each is a mean over seeds, with
its 95% confidence interval in brackets unless all seeds agree.</p><dl class=theory>{lines}</dl>"""
NOT_TESTED = """
<p class=check>These trials do not test the CAP theorem, because no partition lasted longer than the
clients' timeout.</p>"""
HOLDS = """
<p class=check>No configuration stayed both available and linearizable. This covers {groups}
combinations of configuration and cluster size, in {trials} trials whose partition lasted longer
than the clients' timeout.</p>"""
BROKEN = """
<p class='check bad'>These configurations stayed both available and linearizable during a
partition: {names}. The CAP theorem allows that only if the partition separated no client from the
replicas that it needs, so check which links the partition blocked.</p>"""
MEASURED = (
    ("availability on the minority side", "availability_during_minority", "share"),
    ("availability on the majority side", "availability_during_majority", "share"),
    ("stale reads during the partition", "stale_share_ordered_during", "share"),
    ("acknowledged writes lost", "lost_writes", "count"),
    ("writes never visible", "never_visible_writes", "count"),
    ("conflicting pairs of writes", "conflicts", "count"),
    ("time to converge", "convergence_us", "us"),
)


def theorem_section(
    tidied: Sequence[Row], manifest: Mapping[str, Any], shown: tuple[int, str]
) -> str:
    """Return the folded section on the CAP theorem, for the cluster size and duration `shown`."""
    nodes, length = shown
    deadline_us = deadline_of(manifest)
    of_size = [row for row in tidied if row["nodes"] == nodes]
    drawn = [row for row in of_size if not row["duration_us"] or row["duration"] == length]
    wide = build_cap_plane_dict(drawn, deadline_us, WIDE)
    parts = []
    if wide is not None:
        narrow = build_cap_plane_dict(drawn, deadline_us, NARROW)
        parts += [figure_as_html("signature", wide, narrow)[1], caption("signature")]
    parts.append(render_theorem_verdict(tidied, deadline_us))
    own = [row for row in tidied if (row["nodes"], row["duration"]) == (nodes, length)]
    parts.append(render_expectations(own, manifest))
    return collapsible_section("theorem", "The CAP theorem", "".join(parts))


def render_theorem_verdict(tidied: Sequence[Row], deadline_us: int) -> str:
    """Return an HTML paragraph that says whether the results agree with the CAP theorem."""
    cut = partitioned_rows(tidied, deadline_us)
    if not cut:
        return NOT_TESTED
    if against := counterexamples(tidied, deadline_us):
        return BROKEN.format(names=escape(", ".join(against)))
    groups = len({(row["label"], row["nodes"]) for row in cut})
    return HOLDS.format(groups=groups, trials=f"{len(cut):,}")


def render_expectations(rows: Sequence[Row], manifest: Mapping[str, Any]) -> str:
    """Return HTML that lists each configuration's expected behaviour beside its measurements.

    All `rows` must have the same cluster size and partition duration. Return "" if no configuration
    has a note or if there was no partition.
    """
    spec = manifest.get("spec") or {}
    notes = [
        (str(variant["label"]), str(variant["note"]))
        for variant in spec.get("variants", ())
        if variant.get("note")
    ]
    if not notes or not rows or not rows[0]["duration_us"]:
        return ""
    lines = []
    for label, note in notes:
        trials = [row for row in rows if row["label"] == label]
        measurements = [
            f"{text} {format_estimate_briefly(value, how)}{format_coverage_note(value, trials)}"
            for text, column, how in MEASURED
            if (value := best_estimate(trials, column)) is not None
        ]
        if (linear := share_linearizable(trials)) is not None:
            measurements.append(f"linearizable trials {format_estimate_briefly(linear)}")
        numbers = (
            f"<br><span class=note>Measured: {escape('; '.join(measurements))}; "
            f"{format_trial_count(trials)}.</span>"
            if trials
            else ""
        )
        name = str(trials[0].get("name") or label) if trials else label
        lines.append(f"<dt>{escape(name)}</dt><dd>{_marked(note)}{numbers}</dd>")
    return EXPECTED.format(nodes=rows[0]["nodes"], length=rows[0]["duration"], lines="".join(lines))


def format_coverage_note(value: Estimate, rows: Sequence[Row]) -> str:
    """Return a note such as ` (in 3 of 8 trials)` if some trials lack the metric, and else ""."""
    return "" if value.trials == len(rows) else f" (in {format_trial_coverage(value, rows)})"


def _marked(note: str) -> str:
    """Escape a configuration's note for HTML, and make the words that introduce its parts bold."""
    text = escape(note)
    for words in ("Theory", "As built", "So it is"):
        text = text.replace(words, f"<b>{words}</b>", 1)
    return text
