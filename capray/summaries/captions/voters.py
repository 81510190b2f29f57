"""Find the points of a sweep at which only some nodes vote, and say how many do.

The side that has most of the voters decides the outcome of a partition, whatever the sizes of the
sides. A database's profile declares its voters, and the sweep's specification has their settings.
"""

from collections.abc import Iterator, Sequence
from statistics import fmean

from capray.common.plain_data import Row
from capray.common.theme import bracket_qualifier, format_count, join_names, with_article
from capray.measures.reading_types import NODE_OUTAGE, Reading
from capray.measures.readings import read_slower_node_outage
from capray.measures.wording import IN_SENTENCE_AS_LENGTH, word
from capray.policies.profiles import registered_profile
from capray.summaries.captions.mean_text import format_mean_time
from capray.summaries.points.plot_series import names_by_label, read_point
from capray.sweep.grid import points
from capray.sweep.specification.voting_nodes import Voters, voters_at
from capray.sweep.storage.manifest import Manifest
from capray.sweep.storage.stored_scenarios import sweep_from_manifest

VOTERS = "voting nodes"  # The column with a row's `Voters`, unless all its nodes vote.


def count_voters(manifest: Manifest) -> dict[tuple[str, int, str], Voters]:
    """Map each point (label, cluster size, duration) to the number and the role of its voters.

    A point at which all nodes vote is left out.
    """
    if manifest.get("kind") != "sweep":
        return {}
    sweep = sweep_from_manifest(manifest)
    return {
        (point.variant.label, point.nodes, point.duration): voters
        for point in points(sweep, every_spelling=True)
        if (voters := voters_at(sweep, point))
    }


def describe_voters(rows: Sequence[Row]) -> Iterator[str]:
    """Yield sentences that say how many nodes vote, for databases in which only some nodes do.

    There is one sentence for each database and number of voters. It names the database if it holds
    for all of the database's configurations, and otherwise names the configurations.
    """
    groups: dict[tuple[str, Voters], list[Row]] = {}
    for row in rows:
        if VOTERS in row:
            groups.setdefault((row["policy"], row[VOTERS]), []).append(row)
    for (policy, voters), own in groups.items():
        sizes = sorted({row["nodes"] for row in own})
        names = list(dict.fromkeys(names_by_label(own).values()))
        if len(own) == sum(row["policy"] == policy and row["nodes"] in sizes for row in rows):
            names = [registered_profile(policy).title]
        subject = join_names([it if "(" in it else bracket_qualifier(it) for it in names])
        role = "" if voters.role == "voters" else f" (the {voters.role})"
        yield (
            f"On {join_names(list(map(str, sizes)))} nodes, {subject} "
            f"{'has' if len(names) == 1 else 'have'} only {format_count(voters.number, 'voter')}{role}."
        )


def describe_observers(points: Sequence[Sequence[Row]]) -> Iterator[str]:
    """Yield a note for each database that has observers, which are nodes without a vote.

    The note compares the write outage of the serving side with that of the slowest node, if they
    differ.

    Observers can reconnect long after the voters have elected a leader. That lowers the availability
    of a larger cluster, which a reader would otherwise attribute to its quorums.
    """
    by_policy: dict[str, list[Sequence[Row]]] = {}
    for trials in points:
        if VOTERS in trials[0] and registered_profile(trials[0]["policy"]).has_observers:
            by_policy.setdefault(trials[0]["policy"], []).append(trials)
    for own in by_policy.values():
        if delayed := list(filter(_has_slower_node, own)):
            yield _compare_outages(max(delayed, key=_delay_of_slowest_node))


def _read_outages(trials: Sequence[Row]) -> tuple[Reading, Reading]:
    """Return the mean write outage of the serving side, and that of its slowest node."""
    return read_point(trials, "write_outage_us"), read_point(trials, NODE_OUTAGE)


def _has_slower_node(trials: Sequence[Row]) -> bool:
    """Return whether some node stayed unable to write for longer than the serving side as a whole.

    The two write outages are averaged over the trials. Return False if the means look the same
    after rounding.
    """
    means = _read_outages(trials)
    if any(mean.rank is None for mean in means) or not any(map(read_slower_node_outage, trials)):
        return False
    side, node = (word(it, format_mean_time, IN_SENTENCE_AS_LENGTH) for it in means)
    return side != node


def _delay_of_slowest_node(trials: Sequence[Row]) -> float:
    side_us, node_us = (mean.rank or 0 for mean in _read_outages(trials))
    return node_us - side_us if node_us > side_us else 0


def _compare_outages(trials: Sequence[Row]) -> str:
    row = trials[0]
    [name] = names_by_label(trials).values()
    side, node = (word(it, format_mean_time, IN_SENTENCE_AS_LENGTH) for it in _read_outages(trials))
    point = f"On {row['nodes']} nodes"
    if row["duration_us"]:
        point += " with " + with_article(
            f"{format_mean_time(fmean(it['duration_us'] for it in trials))} partition"
        )
    return (
        f"{point}, the write outage of {name if '(' in name else bracket_qualifier(name)} was {side} "
        f"on the serving side, and {node} for the slowest node, counting the observers."
    )
