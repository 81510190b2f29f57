"""Build the report's section on the CAP theorem.

The section says whether the results agree with the theorem. It then lists each configuration's
expected behaviour, which is the `note` in the sweep specification.
"""

from collections.abc import Sequence
from html import escape

from capray.common.plain_data import Row
from capray.common.theme import format_count
from capray.reports.pages.html import Section, collapsible_section
from capray.summaries.points.cap_points import counterexamples, find_available_without_violation
from capray.summaries.points.plot_series import deadline_of, names_by_label, partitioned_rows
from capray.sweep.storage.manifest import Manifest

EXPECTED = "<h3>Why each configuration behaves as it does</h3><dl class=theory>{lines}</dl>"
NOT_TESTED = """
<p class=check>These trials do not test the CAP theorem, because no partition lasted longer than the
clients' timeout.</p>"""
HOLDS = """
<p class=check>No configuration was both 100% available and linearizable. This covers {groups}
combinations of configuration and cluster size, in {trials} whose partition lasted longer
than the clients' timeout.</p>"""
UNCONFIRMED = """
<p class=check>These trials do not confirm the CAP theorem, because these configurations failed no
request, and no read showed a violation of linearizability: {names}.</p>"""
BROKEN = """
<p class='check bad'>These configurations stayed both available and linearizable during a
partition: {names}. The CAP theorem allows that only if the partition separated no client from the
replicas that it needs, so check which links the partition blocked.</p>"""


def theorem_section(tidied: Sequence[Row], manifest: Manifest, shown: tuple[int, str]) -> Section:
    """Return the folded section on the CAP theorem, for the cluster size and duration `shown`."""
    own = [row for row in tidied if (row["nodes"], row["duration"]) == shown]
    expectations = render_expectations(own, manifest)
    body = render_theorem_verdict(tidied, deadline_of(manifest)) + expectations
    inside = "what it predicts for each configuration" if expectations else ""
    return collapsible_section("theorem", "The CAP theorem", body, inside)


def render_theorem_verdict(tidied: Sequence[Row], deadline_us: int) -> str:
    """Return an HTML paragraph that says whether the results agree with the CAP theorem."""
    partitioned = partitioned_rows(tidied, deadline_us)
    if not partitioned:
        return NOT_TESTED
    if against := counterexamples(tidied, deadline_us):
        return BROKEN.format(names=escape(", ".join(against)))
    if unrefuted := find_available_without_violation(tidied, deadline_us):
        return UNCONFIRMED.format(names=escape(", ".join(unrefuted)))
    groups = len({(row["label"], row["nodes"]) for row in partitioned})
    return HOLDS.format(groups=groups, trials=format_count(len(partitioned), "trial"))


def render_expectations(rows: Sequence[Row], manifest: Manifest) -> str:
    """Return HTML that lists each configuration's expected behaviour.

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
    names = names_by_label(rows)
    lines = (
        f"<dt>{escape(names.get(key, key))}</dt><dd>{_marked(note)}</dd>" for key, note in notes
    )
    return EXPECTED.format(lines="".join(lines))


def _marked(note: str) -> str:
    """Return a configuration's note as HTML, with "Theory", "As built" and "So it is" in bold."""
    text = escape(note)
    for words in ("Theory", "As built", "So it is"):
        text = text.replace(words, f"<b>{words}</b>", 1)
    return text
