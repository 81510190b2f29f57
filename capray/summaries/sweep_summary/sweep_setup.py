"""State what a sweep's specification asked for: its trials, its workload and its other faults."""

from collections.abc import Sequence

from capray.common.plain_data import Row
from capray.common.theme import format_count
from capray.summaries.headline.sentences import describe_partition_length
from capray.summaries.points.plot_series import BROKE, TOTAL_WORKLOAD, WORKLOAD

MOST_LISTED = 3  # More alternatives than this are not listed.


def describe_trials(points: Sequence[Sequence[Row]]) -> str:
    """Return a sentence that says how many trials each point has.

    It also states the cluster size and the partition duration, if all points share them.
    """
    rows = [trials[0] for trials in points]
    fewest, most = min(map(len, points)), max(map(len, points))
    count = f"{most:,}" if fewest == most else f"{fewest:,} to {most:,}"
    is_real = any(row.get("real_server") for row in rows)
    # An imported history has no known workload.
    kind = "real " if is_real else "simulated " if any(WORKLOAD in row for row in rows) else ""
    text = f"Values are means of {count} {kind}trials"
    if most == 1:
        text = f"Each row is one {kind}trial"
    if len({row["nodes"] for row in rows}) == 1:
        text += f" on {format_count(rows[0]['nodes'], 'node')}"
    if not any(row["duration_us"] or row.get(BROKE) for row in rows):
        text += " without faults"
    elif len({row["duration"] for row in rows}) == 1 and all(row["duration_us"] for row in rows):
        text += f" with {describe_partition_length(rows[0]['duration'])}"
    return f"{text}."


def describe_other_faults(rows: Sequence[Row]) -> str:
    """Name the faults other than the sweep's own partition, or return "" if there are none."""
    faults = list(dict.fromkeys(row[BROKE] for row in rows if row.get(BROKE)))
    if not faults:
        return ""
    subject = "The trials" if all(row.get(BROKE) for row in rows) else "Some trials"
    if len(faults) > MOST_LISTED:
        return f"{subject} ran with different faults, for example with {faults[0]}."
    return f"{subject} ran with {', or with '.join(faults)}."


def describe_workloads(rows: Sequence[Row]) -> str:
    """Return a sentence that states the workload, or "" if the workload is unknown.

    A part that differs between the trials lists its values, as in `50% reads or 90% reads`.
    """
    per_node, in_total = (
        list(dict.fromkeys(row[column] for row in rows if row.get(column)))
        for column in (WORKLOAD, TOTAL_WORKLOAD)
    )
    workloads = min(per_node, in_total, key=len)
    if not workloads:
        return ""
    if len(set(map(len, workloads))) > 1:
        return "The configurations have different workloads."
    parts = (list(dict.fromkeys(alternatives)) for alternatives in zip(*workloads))
    texts = (
        " or ".join(own) if len(own) <= MOST_LISTED else f"{own[0]} or {len(own) - 1} other values"
        for own in parts
    )
    return f"Workload: {', '.join(texts)}."
