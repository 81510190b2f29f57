"""Say what an experiment's own answer must not hide.

capray cannot tell which anomalies a script's text mentions, so these sentences count all of them.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence

from capray.plain_data import Row
from capray.sweep.anomalous_trials import find_hidden_trials
from capray.sweep.grid import points, sweep_from_manifest
from capray.sweep.never_worked_text import describe_failed_sweep
from capray.sweep.storage.manifest import Manifest


def describe_answer_caveats(rows: Sequence[Row], manifest: Manifest) -> str:
    """Describe the clusters that failed before any fault, and the anomalies of all trials."""
    rows = [row if "label" in row else row | {"label": str(row.get("policy"))} for row in rows]
    names = {row["label"]: row["label"] for row in rows} | _unambiguous_names(manifest)
    anomalies = find_hidden_trials(rows, names, lambda row, anomaly: False).findings
    return " ".join(filter(None, [str(describe_failed_sweep(rows, names)), *anomalies]))


def _unambiguous_names(manifest: Manifest) -> dict[str, str]:
    """Return each label's display name, unless it depends on the size or another label has it."""
    if manifest.get("kind") != "sweep":
        return {}
    pairs = {
        (point.variant.label, point.variant.name_at(point.nodes))
        for point in points(sweep_from_manifest(manifest))
    }
    labels = Counter(label for label, _ in pairs)
    names = Counter(name for _, name in pairs)
    return {label: name for label, name in pairs if labels[label] == names[name] == 1}
