"""The result of a sweep in one sentence, and the caption that states its conditions.

The terminal, the report and the dot figure all open with these sentences. This module chooses the
words and the configurations to cite. The numbers come from capray.report.summary_by_database.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence

from capray.report.outcomes import has_distinct_outcomes, typical_value
from capray.report.prose.sweep_faults import describe_partition
from capray.report.summary_by_database import (
    ALL,
    BOTH,
    GROUPS,
    LOST,
    ONE,
    TWO,
    DatabaseSummary,
    PartitionSummary,
)
from capray.theme import format_count, format_duration, join_names, percent, with_article

NONE = 0.02  # A side with at most this availability counts as unavailable.
UNITS = {"us": "microsecond", "ms": "millisecond", "s": "second", "min": "minute", "h": "hour"}
MOST_NAMED = 3  # A headline counts the configurations if a sweep has more than this.
THEOREM = "None stayed both available and linearizable, as the CAP theorem predicts."
MINUTE = ("60s", "1min")
_DURATION = re.compile(r"([\d.]+)(us|ms|s|min|h)")


def headline(cut: PartitionSummary, sizes: Sequence[PartitionSummary] = ()) -> tuple[str, str]:
    """Return a sweep's result in one sentence, which names how the configurations differ, and any
    further lines that the sentence needs.

    `sizes` holds the same partition at each cluster size. If the sweep has only one configuration,
    the further lines give its result at the other sizes.
    """
    bold, proof = _headline(cut)
    if len(cut.stores) == 1:
        proof = "\n".join(
            f"On {format_count(other.nodes, 'node')}: {_describe_outcome(store)}."
            for other in sizes
            for store in other.stores
            if other.nodes != cut.nodes and store.label == cut.stores[0].label
        )
    return _spell_out_bounds(bold), _spell_out_bounds(proof)


def describe_conditions(cut: PartitionSummary) -> str:
    """Return the faults as a phrase that follows "with": `2 of 5 nodes partitioned for 60 s`."""
    if not cut.length:
        return cut.broke or f"{format_count(cut.nodes, 'node')} and no faults"
    whole = all(len(store.sides) == 1 for store in cut.stores)
    what = describe_partition(() if whole else cut.sides or (cut.nodes,), cut.nodes)
    partition = f"{what} for {format_partition_duration(cut.length)}"
    return f"{partition}, and {cut.broke}" if cut.broke else partition


def describe_cluster_and_workload(cut: PartitionSummary) -> str:
    """Return the dot figure's caption, which states the cluster, the sides of the partition and the
    workload.
    """
    # The workload of an imported history is not known.
    has_workload = any(store.workload for store in cut.stores)
    kind = "real node" if cut.is_real else "simulated node" if has_workload else "node"
    cluster = format_count(cut.nodes, kind)
    if len(cut.sides) > 1:
        cluster += f", split {'|'.join(map(str, cut.sides))}"
    sentences = [f"{cluster}."]
    if {store.leader_in_minority for store in cut.stores} - {None} == {True}:
        sentences.append("If there is a leader, it is in the minority.")
    if cut.workload:
        sentences.append(f"Workload: {cut.workload}.")
    elif has_workload:
        sentences.append("The configurations have different workloads.")
    return " ".join(sentences)


def describe_other_sizes(cut: PartitionSummary) -> str:
    """Return a sentence that names the sweep's other cluster sizes, or an empty string."""
    if not cut.other_sizes:
        return ""
    return f"The sweep also has results for {join_names([str(n) for n in cut.other_sizes])} nodes."


def _headline(cut: PartitionSummary) -> tuple[str, str]:
    stores = cut.stores
    if len(stores) == 1:
        outcome = _describe_outcome(stores[0])
        return f"{stores[0].name}, with {describe_conditions(cut)}: {outcome}.", ""
    if not cut.length:
        return _headline_without_partition(f"With {describe_conditions(cut)}, ", stores)
    during = _describe_partition_period(cut)
    did_both = [store for store in stores if store.group == BOTH]
    if did_both:
        return _headline_where_some_did_both(during, did_both, stores)
    groups = [own for group in GROUPS if (own := [s for s in stores if s.group == group])]
    clauses = _contrast_groups(groups) if len(groups) > 1 else _contrast_members(stores)
    listed = f"{', '.join(clauses[:-1])}, and {clauses[-1]}" if len(clauses) > 1 else clauses[0]
    is_general = cut.shows_theorem and len({store.policy for store in stores}) > 1
    return f"D{during[1:]}, {listed}.", THEOREM if is_general else ""


def _describe_partition_period(cut: PartitionSummary) -> str:
    """Return a phrase such as `during a 60 s network partition`."""
    partial = all(len(store.sides) == 1 for store in cut.stores)
    noun = "partial network partition" if partial else "network partition"
    length = format_partition_duration(cut.length)
    if _DURATION.fullmatch(cut.length):
        during = f"during {with_article(f'{length} {noun}')}"
    else:
        during = f"during {noun}s with {length}"
    return f"{during}, with {cut.broke}" if cut.broke else during


def _contrast_groups(groups: Sequence[Sequence[DatabaseSummary]]) -> list[str]:
    """Return a clause for each group of configurations that gave up the same thing."""
    total = sum(map(len, groups))
    clauses: list[str] = []
    for members in groups:
        subject = str(len(members))
        if total <= MOST_NAMED:
            subject = join_names([store.name for store in members])
        elif not clauses:
            subject += f" of {total} configurations"
        is_named = total <= MOST_NAMED and len(members) == 1
        clauses.append(f"{subject} {_what_it_gave_up(*members) if is_named else _shared(members)}")
    return clauses


def _contrast_members(stores: Sequence[DatabaseSummary]) -> list[str]:
    """Return clauses about the two extremes of configurations that all gave up the same thing."""
    subject = "both configurations" if len(stores) == 2 else f"all {len(stores)} configurations"
    worst, best = stores[0], stores[-1]
    if worst.group != ONE and _what_it_gave_up(worst) != _what_it_gave_up(best):
        extremes = [f"{store.name} {_what_it_gave_up(store)}" for store in (worst, best)]
        return (
            extremes
            if len(stores) == 2
            else [f"{subject} {_shared(stores)}: {extremes[0]}", extremes[1]]
        )
    is_consistent = worst.group == ONE
    shared = f"{subject} {_verdict(stores) if is_consistent else _what_it_gave_up(worst)}"
    worst, best = (pick(stores, key=_availability) for pick in (min, max))
    if percent(_availability(worst)) == percent(_availability(best)):
        return [shared, f"{percent(_availability(best))} of their requests succeeded"]
    lowest, highest = (f"{percent(_availability(each))} for {each.name}" for each in (worst, best))
    return [f"{shared}, but their availability ranged from {lowest} to {highest}"]


def _shared(members: Sequence[DatabaseSummary]) -> str:
    """Return what all configurations of a group did, as a predicate."""
    if members[0].group == LOST:
        return "lost acknowledged writes"
    if members[0].group == TWO:
        is_stale = all(store.stale for store in members)
        return "served stale reads" if is_stale else "served stale or inconsistent reads"
    return f"{_verdict(members)} but gave up availability"


def _verdict(members: Sequence[DatabaseSummary]) -> str:
    return "stayed linearizable" if all(store.truth for store in members) else "showed no anomaly"


def _what_it_gave_up(store: DatabaseSummary) -> str:
    """Return the worst result of one configuration with its number, as a predicate."""
    if store.lost_writes:
        count = _describe_typical(store.lost_counts or (store.lost_writes,), format_mean_count)
        if not count:
            return f"lost acknowledged writes {_in_some_trials(store.lost_counts)}"
        return (
            f"lost {count} acknowledged {'write' if count.split()[-1] in ('1', '<1') else 'writes'}"
        )
    if store.stale:
        stale = _describe_typical(store.stale_shares or (store.stale,), percent)
        rarely = f"served stale reads {_in_some_trials(store.stale_shares)}"
        return f"served {stale} stale reads" if stale else rarely
    if store.truth is False:
        return "violated linearizability"
    side = min(store.sides, key=lambda side: side.answered or 0.0)
    where = ""
    if len(store.sides) > 1:
        is_split = len(store.sides) == 2 and store.sides[0].machines < store.sides[1].machines
        name = "minority" if side is store.sides[0] else "majority"
        where = f" in the {name}" if is_split else " on one side"
    typical = typical_value(side.values, True) if side.values else 0.0
    share = f"only {percent(typical)} available" if typical else "unavailable"
    if typical >= ALL:  # The median trial would hide why the configuration is in this group.
        share = f"only {percent(min(side.values))} available"
        where += " in its worst trial"
    return f"{_verdict([store])} but was {share}{where}"


def _describe_typical(values: Sequence[float], show: Callable[[float], str]) -> str:
    """Return the mean of an anomaly, or its median if the trials differ in kind, or "" for 0."""
    is_fraction = show is percent
    typical = typical_value(values, is_fraction)
    median = (
        "a median of " if len(values) > 2 and has_distinct_outcomes(values, is_fraction) else ""
    )
    return f"{median}{show(typical)}" if typical else ""


def _in_some_trials(values: Sequence[float]) -> str:
    return f"in {sum(map(bool, values))} of {len(values)} trials"


def _availability(store: DatabaseSummary) -> float:
    """Return the availability of the whole cluster in a typical trial."""
    return typical_value(store.availabilities or (store.answered,), True)


def _headline_where_some_did_both(
    during: str, did_both: Sequence[DatabaseSummary], stores: Sequence[DatabaseSummary]
) -> tuple[str, str]:
    """Return the headline and its evidence for a sweep in which some configurations stayed both
    available and linearizable.

    The CAP theorem allows this only if every client could reach the replicas that it needed.
    """
    count = len(did_both)
    many = f"{count} of {len(stores)} configurations"
    many = "Every configuration" if count == len(stores) else many
    names = join_names([store.name for store in did_both])
    seen = "" if all(store.truth for store in did_both) else ", as far as could be checked"
    why = "the partition did not separate the clients from the replicas that they needed"
    return f"{many} stayed both available and linearizable {during}{seen}.", f"{names}: {why}."


def _headline_without_partition(when: str, stores: Sequence[DatabaseSummary]) -> tuple[str, str]:
    least = min(store.answered for store in stores)
    inconsistent = [store for store in stores if store.truth is False]
    available = "available" if least >= 0.995 else f"at least {percent(least)} available"
    sentence = f"{when}every configuration was {available}"
    if not inconsistent:
        checked = " and linearizable" if all(store.truth for store in stores) else ""
        return f"{sentence}{checked}.", ""
    first = inconsistent[0]
    example = f"{first.name}: {_list_anomalies(first)[0]}."
    return f"{sentence}.", f"Not every configuration was linearizable.\n{example}"


def _describe_outcome(store: DatabaseSummary) -> str:
    """Return a clause such as `93% of requests succeeded, but 46% of reads were stale`."""
    succeeded = f"{percent(_availability(store))} of requests succeeded"
    if store.truth is False:
        if store.lost_writes:  # Data loss comes first, because it is the worst outcome.
            return f"{', '.join(_list_anomalies(store))}, and {succeeded}"
        link = "but" if store.answered >= ALL else "and"
        return f"{succeeded}, {link} {_list_anomalies(store)[0]}"
    verdict = "every trial was linearizable" if store.truth else "no anomaly was found"
    if store.answers_all:
        return f"{succeeded}, and {verdict}"
    return f"{verdict}, but {_describe_unavailability(store)}"


def _list_anomalies(store: DatabaseSummary) -> list[str]:
    """Return a clause for each kind of anomaly, the worst first."""
    clauses = []
    if store.lost_writes:
        count = _describe_typical(store.lost_counts or (store.lost_writes,), format_mean_count)
        writes = "write was" if count.split()[-1:] == ["1"] else "writes were"
        time_us = typical_value(store.lost_times_us, False) if store.lost_times_us else 0
        time = f" ({format_duration(time_us)} of writes)" if time_us else ""
        rarely = f"acknowledged writes were lost {_in_some_trials(store.lost_counts)}"
        clauses.append(f"{count} acknowledged {writes} lost{time}" if count else rarely)
    if store.stale:
        stale = _describe_typical(store.stale_shares or (store.stale,), percent)
        rarely = f"reads were stale {_in_some_trials(store.stale_shares)}"
        clauses.append(f"{stale} of reads were stale" if stale else rarely)
    return clauses or ["some trials were not linearizable"]


def _describe_unavailability(store: DatabaseSummary) -> str:
    """Name the side that was unavailable, or else give the overall availability."""
    if store.answered <= NONE:
        return "the whole cluster was unavailable"
    if len(store.sides) == 2:
        equal = store.sides[0].machines == store.sides[1].machines
        for name, side in zip(("the minority", "the majority"), store.sides):
            if side.answered is not None and side.answered <= NONE:
                return f"{'one side' if equal else name} was unavailable"
    if _availability(store) >= ALL > store.answered:
        return f"only {percent(store.answered)} of the requests of all trials succeeded"
    return f"only {percent(_availability(store))} of requests succeeded"


def _spell_out_bounds(text: str) -> str:
    return re.sub(r">(?=\d+%)", "more than ", re.sub(r"<(?=\d+%|1 ack)", "less than ", text))


def format_mean_count(mean: float) -> str:
    """Round a mean count. Only an exact zero becomes `0`, so that a rare loss stays visible.

    >>> format_mean_count(1145.7), format_mean_count(0.33), format_mean_count(0)
    ('1,146', '<1', '0')
    """
    return "<1" if 0 < mean < 1 else f"{mean:,.0f}"


def format_partition_duration(length: str) -> str:
    """Return `60s` as `60 s`, and the name of a distribution as `durations drawn from NAME`."""
    match = _DURATION.fullmatch(length)
    return " ".join(match.groups()) if match else f"durations drawn from {length}"


def spell_out_duration(length: str) -> str:
    """Return `20s` as `20 seconds`, and the name of a distribution as `times drawn from NAME`."""
    match = _DURATION.fullmatch(length)
    if match is None:
        return f"times drawn from {length}"
    if length in MINUTE:
        return "a minute"
    number, unit = match.groups()
    return f"{number} {UNITS[unit]}" + ("" if number == "1" else "s")
