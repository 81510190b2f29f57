"""Write the warnings that follow a script's own answer: failed clusters and anomalies.

capray cannot tell which anomalies the script's text already mentions, so the warnings count all
anomalies.
"""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence

from capray.common.plain_data import Row
from capray.common.theme import format_count, join_names
from capray.measures.definition import Anomaly
from capray.measures.findings import findings_of
from capray.sweep.grid import points
from capray.sweep.notes.never_worked_text import describe_failed_sweep
from capray.sweep.storage.manifest import Manifest
from capray.sweep.storage.stored_scenarios import sweep_from_manifest

MOST_NAMED = 3  # More configurations than this are counted, with one example.


def describe_answer_caveats(rows: Sequence[Row], manifest: Manifest) -> str:
    """Describe the clusters that failed before any fault, and the anomalies of all trials."""
    rows = [row if "label" in row else row | {"label": str(row.get("policy"))} for row in rows]
    names = {row["label"]: row["label"] for row in rows} | _unambiguous_names(manifest)
    failure = str(describe_failed_sweep(rows, names))
    return " ".join(filter(None, [failure, *_describe_anomalies(rows, names)]))


def _describe_anomalies(rows: Sequence[Row], names: Mapping[str, str]) -> Iterator[str]:
    """Yield a sentence for each kind of anomaly that occurred, with the worst kind first."""
    labels: dict[Anomaly, list[str]] = {}
    undercounted: set[tuple[Anomaly, str]] = set()
    for row in rows:
        findings = findings_of(row)
        # A trial's further anomalies of reads are other views of its first one.
        repeated = [kind for kind in findings.anomalies if kind.is_of_reads][1:]
        for kind in findings.anomalies.keys() - repeated:
            labels.setdefault(kind, []).append(row["label"])
        undercounted.update((kind, row["label"]) for kind in (*findings.unchecked, *repeated))
    trials = Counter(row["label"] for row in rows)
    for kind in (kind for kind in Anomaly if kind in labels):
        affected = dict.fromkeys(labels[kind])
        # Another configuration may hide this anomaly, but the count is about the named ones.
        bound = "at least " if any((kind, label) in undercounted for label in affected) else ""
        total = sum(trials[label] for label in affected)
        count = f"{bound}{len(labels[kind]):,} of {format_count(total, 'trial')}"
        place = _list_configurations([names[it] for it in affected], len(trials))
        yield f"In {count if total > 1 else 'the only trial'} of {place}, the database {kind.value}."


def _list_configurations(names: Sequence[str], total: int) -> str:
    """Return a phrase that lists the configuration `names`, or counts them if there are many.

    `total` is the number of configurations in the sweep. Each name is put in quotes, because a name
    can be a whole phrase.
    """
    if len(names) == total > 1:
        return "all configurations"
    if len(names) > MOST_NAMED:
        return f'"{names[0]}" and {len(names) - 1:,} other configurations'
    return join_names([f'"{name}"' for name in names])


def _unambiguous_names(manifest: Manifest) -> dict[str, str]:
    """Map configuration labels to their display names.

    A label is left out if its name depends on the cluster size, or if another label has the same
    name.
    """
    if manifest.get("kind") != "sweep":
        return {}
    pairs = {
        (point.variant.label, point.variant.name_at(point.nodes))
        for point in points(sweep_from_manifest(manifest))
    }
    labels = Counter(label for label, _ in pairs)
    names = Counter(name for _, name in pairs)
    return {label: name for label, name in pairs if labels[label] == names[name] == 1}
