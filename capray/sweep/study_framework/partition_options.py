"""Check and describe the cluster sizes and the partition durations that a study simulates."""

from collections.abc import Iterable

from capray.common.theme import join_names
from capray.errors import duration_us, invalid_value
from capray.replica import SECOND


def partition_seconds(duration: str) -> float:
    """Return a partition's duration in seconds. Raise InputError unless it is a time above 0."""
    seconds = duration_us(duration, "durations") / SECOND
    if not seconds:
        accepted = "a duration above 0, because all metrics of this study describe a partition"
        raise invalid_value("durations", duration, accepted)
    return seconds


def require_two_sides(nodes: Iterable[int]) -> None:
    """Raise InputError for a cluster that is too small to have a minority and a majority."""
    for size in nodes:
        if size < 3:
            accepted = "at least 3, because the partition separates a minority from a majority"
            raise invalid_value("nodes", size, accepted)


def describe_partitions(scenarios: Iterable[tuple[int, float]]) -> str:
    """Describe pairs of a cluster size and a partition's seconds, for a figure's caption.

    >>> describe_partitions([(5, 30.0), (5, 1.5)])
    '5 nodes, for 1.5 or 30 s'
    """
    nodes, seconds = (
        join_names([f"{value:g}" for value in sorted(set(axis))], "or") for axis in zip(*scenarios)
    )
    return f"{nodes} nodes, for {seconds} s"
