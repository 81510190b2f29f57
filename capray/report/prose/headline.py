"""The result of a sweep in one sentence, and the caption that states its conditions.

The terminal, the report and the dot figure all open with these sentences. This module chooses the
words and the configurations to cite. The numbers come from capray.report.summary_by_database.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Sequence

from capray.measures.definition import Anomaly
from capray.policies.profiles import registered_profile
from capray.report.applicability import LEAST_REQUESTS
from capray.report.outcomes import has_distinct_outcomes
from capray.report.prose.headline_examples import describe_cap_examples
from capray.report.prose.mean_text import format_mean_count as format_mean_count  # noqa: PLC0414
from capray.report.prose.spread import format_range
from capray.report.prose.sweep_faults import describe_partition
from capray.report.prose.unsettled_trials import mark_growth
from capray.report.summary_by_database import (
    ALL,
    BOTH,
    ELSEWHERE,
    HEADINGS,
    NO_RESULT,
    TOO_FEW,
    TWO,
    UNCHECKED,
    DatabaseSummary,
    PartitionSummary,
    worst_first,
)
from capray.theme import (
    bracket_qualifier,
    format_count,
    format_duration,
    join_names,
    percent,
    with_article,
)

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
    the further lines give its result at the other sizes. They also name the anomalies that the
    sentence does not cover, and say if unsettled trials may hide a configuration's first loss.
    If a cluster failed before any fault, the sentence says that, and the result follows below.
    """
    results = tuple(it for it in cut.stores if it.heading not in (NO_RESULT, TOO_FEW))
    finding, proof = _headline(cut._replace(stores=results)) if results else ("", "")
    if proof == THEOREM and not cut.shows_theorem:  # The theorem also covers those left out here.
        proof = ""
    if len(cut.stores) == 1:
        at_other_sizes = (
            f"On {format_count(other.nodes, 'node')}: {_describe_outcome(configuration)}."
            for other in sizes
            for configuration in other.stores
            if other.nodes != cut.nodes and configuration.label == cut.stores[0].label
        )
        proof = "\n".join(filter(None, (proof, *at_other_sizes)))
    bold, *others = filter(
        None,
        (
            *map(_spell_out_bounds, (*cut.never_worked, finding, proof)),
            *describe_cap_examples(cut._replace(stores=results)),
            *cut.trends,
            _describe_too_few_requests(cut),
            *cut.hidden.findings,
            cut.unsettled,
        ),
    )
    return bold, "\n".join(others)


def describe_conditions(cut: PartitionSummary) -> str:
    """Return the faults as a phrase that follows "with": `2 of 5 nodes partitioned for 60 s`."""
    if not cut.length:
        return cut.broke or f"{format_count(cut.nodes, 'node')} and no faults"
    sides = cut.sides or (cut.nodes,)
    splits = {configuration.split for configuration in cut.stores}
    if len(sides) == 1 and len(splits) == 1:  # The results of remote clients have no sides.
        sides = splits.pop() or sides
    what = describe_partition(() if _is_partial(cut) else sides, cut.nodes)
    partition = f"{what} for {format_partition_duration(cut.length)}"
    return f"{partition}, and {cut.broke}" if cut.broke else partition


def _is_partial(summary: PartitionSummary) -> bool:
    """Return whether the partition is known to have left the cluster without separate sides."""
    return all(
        len(configuration.sides) == 1
        and len(configuration.split) < 2
        and not (configuration.has_remote_clients or configuration.has_varying_sides)
        for configuration in summary.stores
    )


def describe_cluster_and_workload(cut: PartitionSummary, separator: str = " ") -> str:
    """Return the dot figure's caption, which states the cluster, the sides of the partition and the
    workload. `separator` precedes the sentence that states the workload.
    """
    # The workload of an imported history is not known.
    has_workload = any(configuration.workload for configuration in cut.stores)
    if cut.is_real:
        kind = "real node"
    elif has_workload:
        kind = "simulated node"
    else:
        kind = "node"
    cluster = format_count(cut.nodes, kind)
    if len(cut.sides) > 1:
        cluster += f", split {'|'.join(map(str, cut.sides))}"
    sentences = [f"{cluster}."]
    if {configuration.leader_in_minority for configuration in cut.stores} - {None} == {True}:
        sentences.append(_describe_isolated_leaders(cut.stores))
    if workload := cut.workload or _describe_different_workloads(cut.stores):
        return f"{' '.join(sentences)}{separator}Workload: {workload}."
    if has_workload:
        sentences.append("The configurations have different workloads.")
    return " ".join(sentences)


def _describe_isolated_leaders(configurations: Sequence[DatabaseSummary]) -> str:
    """Say that the leader is in the minority, and name the databases that have further leaders."""
    logs = [it for it in configurations if it.log_leaders > 1]
    if not logs:
        return "If there is a leader, it is in the minority."
    owners = join_names(sorted({f"{registered_profile(it.policy).title}'s" for it in logs}))
    is_certain = all(it.log_leaders > it.sides[0].machines for it in logs)
    some = f"{'only some' if is_certain else 'not necessarily all'} of {owners} leaders"
    if any(it.leader_in_minority and it.log_leaders <= 1 for it in configurations):
        return f"The partition isolates each database's leader, but {some}."
    return f"The partition isolates {some}."


def _describe_different_workloads(configurations: Sequence[DatabaseSummary]) -> str:
    """Return the usual workload and its exception, or "" unless exactly two workloads are known."""
    workloads = [
        text
        for text, _ in Counter(
            configuration.workload for configuration in configurations
        ).most_common()
    ]
    if len(workloads) != 2 or not all(workloads):
        return ""
    usual, other = workloads
    changes = [part for part in other.split(", ") if part not in usual.split(", ")]
    names = join_names(
        [configuration.name for configuration in configurations if configuration.workload == other]
    )
    return f"{usual} ({', '.join(changes) or other} for {names})"


def describe_other_sizes(cut: PartitionSummary) -> str:
    """Return a sentence that names the sweep's other cluster sizes, or an empty string."""
    if not cut.other_sizes:
        return ""
    return f"The sweep also has results for {join_names([str(n) for n in cut.other_sizes])} nodes."


def _headline(summary: PartitionSummary) -> tuple[str, str]:
    configurations = summary.stores
    if len(configurations) == 1:
        outcome = _describe_outcome(configurations[0])
        sentence = f"{configurations[0].name}, with {describe_conditions(summary)}: {outcome}."
        return sentence, _explain_short_partition(summary)
    if not summary.length:
        return _headline_without_partition(f"With {describe_conditions(summary)}, ", configurations)
    during = _describe_partition_period(summary)
    did_both = [it for it in configurations if _group_in_headline(it) == BOTH]
    if len(did_both) == len(configurations):
        return _headline_where_all_did_both(during, configurations), _explain_short_partition(
            summary
        )
    members = ([it for it in configurations if _group_in_headline(it) == name] for name in HEADINGS)
    groups = list(filter(None, members))
    clauses = _contrast_groups(groups) if len(groups) > 1 else _contrast_members(configurations)
    listed = f"{', '.join(clauses[:-1])}, and {clauses[-1]}" if len(clauses) > 1 else clauses[0]
    if did_both:
        return f"D{during[1:]}, {listed}.", _explain_short_partition(summary)
    is_general = (
        summary.shows_theorem
        and len({configuration.policy for configuration in configurations}) > 1
    )
    return f"D{during[1:]}, {listed}.", THEOREM if is_general else ""


def _describe_too_few_requests(summary: PartitionSummary) -> str:
    """Name the configurations whose availability rests on a handful of requests, or return ""."""
    names = [bracket_qualifier(it.name) for it in summary.stores if it.has_few_requests]
    if not names:
        return ""
    subject = join_names(names) if len(names) <= MOST_NAMED else f"{len(names)} configurations"
    period = _describe_partition_period(summary) if summary.length else "in the measured period"
    return (
        f"{subject} received fewer than {LEAST_REQUESTS} requests per trial {period}, "
        "which is too few to judge availability."
    )


def _group_in_headline(configuration: DatabaseSummary) -> str:
    """Return a configuration's heading, but keep an unchecked one with those that were checked."""
    return configuration.group if configuration.heading == UNCHECKED else configuration.heading


def _describe_partition_period(summary: PartitionSummary) -> str:
    """Return a phrase such as `during a 60 s network partition`."""
    noun = "partial network partition" if _is_partial(summary) else "network partition"
    length = format_partition_duration(summary.length)
    if _DURATION.fullmatch(summary.length):
        during = f"during {with_article(f'{length} {noun}')}"
    else:
        during = f"during {noun}s with {length}"
    return f"{during}, with {summary.broke}" if summary.broke else during


def _contrast_groups(groups: Sequence[Sequence[DatabaseSummary]]) -> list[str]:
    """Return a clause for each group of configurations that gave up the same thing."""
    total = sum(map(len, groups))
    clauses: list[str] = []
    for members in groups:
        subject = str(len(members))
        if total <= MOST_NAMED:
            subject = join_names([bracket_qualifier(member.name) for member in members])
        elif not clauses:
            subject += f" of {total} configurations"
        elif members[0].group == TWO:  # Those that lost writes may have served stale reads too.
            subject += " other" if len(members) == 1 else " others"
        is_named = total <= MOST_NAMED and len(members) == 1
        clauses.append(f"{subject} {_what_it_gave_up(*members) if is_named else _shared(members)}")
    return clauses


def _contrast_members(configurations: Sequence[DatabaseSummary]) -> list[str]:
    """Return clauses that contrast configurations that all gave up the same thing."""
    subject = (
        "both configurations"
        if len(configurations) == 2
        else f"all {len(configurations)} configurations"
    )
    worst = min(configurations, key=worst_first)
    best = max(configurations, key=worst_first)
    is_consistent = worst.truth is not False
    if not is_consistent and len(set(map(_what_it_gave_up, configurations))) > 1:
        if len(configurations) <= MOST_NAMED:
            return list(map(_name_with_result, configurations))
        return [
            f"{subject} {_shared(configurations)}: at worst, {_name_with_result(worst)}",
            f"at best, {_name_with_result(best)}",
        ]
    shared = f"{subject} {_verdict(configurations) if is_consistent else _what_it_gave_up(worst)}"
    worst, best = (
        pick(configurations, key=lambda configuration: configuration.answered)
        for pick in (min, max)
    )
    if any(configuration.has_few_requests for configuration in configurations):
        return [shared]
    if percent(worst.answered) == percent(best.answered):
        return [shared, f"{percent(best.answered)} of their requests succeeded"]
    lowest, highest = (
        f"{percent(each.answered)} for {bracket_qualifier(each.name)}" for each in (worst, best)
    )
    return [f"{shared}, but their availability ranged from {lowest} to {highest}"]


def _name_with_result(configuration: DatabaseSummary) -> str:
    """Return a clause such as `Cassandra ONE (RF=3) served 45% stale reads`."""
    return f"{bracket_qualifier(configuration.name)} {_what_it_gave_up(configuration)}"


def _shared(members: Sequence[DatabaseSummary]) -> str:
    """Return what all configurations of a group did, as a predicate."""
    if members[0].group == TWO:
        is_stale = all(configuration.stale for configuration in members)
        return "served stale reads" if is_stale else "served stale or inconsistent reads"
    if members[0].truth is False:
        return members[0].worst.value
    if members[0].heading == ELSEWHERE:
        return _verdict(members)
    if members[0].group == BOTH:
        return f"{_verdict(members)} and remained available"
    return f"{_verdict(members)} but gave up availability"


def _verdict(members: Sequence[DatabaseSummary]) -> str:
    if members[0].heading == ELSEWHERE:
        return "had anomalies elsewhere in the sweep"
    return "stayed linearizable" if _are_linearizable(members) else "showed no anomaly"


def _are_linearizable(configurations: Sequence[DatabaseSummary]) -> bool:
    return all(it.is_linearizable and not it.has_hidden_anomalies for it in configurations)


def _what_it_gave_up(configuration: DatabaseSummary) -> str:
    """Return the worst result of one configuration with its number, as a predicate."""
    if configuration.lost_writes:
        return f"lost {_count_lost_writes(configuration)}{_qualify_loss(configuration)}"
    if _has_no_column(configuration):
        return f"{configuration.worst.value} in {_count_worst_trials(configuration)}"
    if configuration.stale:
        return f"served {_describe_stale_reads(configuration, 'stale reads')}"
    if configuration.group == BOTH:
        if configuration.heading == ELSEWHERE:
            return f"remained available but {_verdict([configuration])}"
        return _shared([configuration])
    if configuration.truth is False:
        return "violated linearizability"
    side = min(configuration.sides, key=lambda side: side.answered or 0.0)
    where = ""
    if len(configuration.sides) > 1:
        is_split = (
            len(configuration.sides) == 2
            and configuration.sides[0].machines < configuration.sides[1].machines
        )
        name = "minority" if side is configuration.sides[0] else "majority"
        where = f" in the {name}" if is_split else " on one side"
    share = f"only {percent(side.answered)} available" if side.answered else "unavailable"
    if configuration.heading == ELSEWHERE:
        return f"was {share}{where} and {_verdict([configuration])}"
    return f"{_verdict([configuration])} but was {share}{where}"


def _has_no_column(configuration: DatabaseSummary) -> bool:
    """Return whether a configuration has a worst anomaly for which the table has no number."""
    if not configuration.anomalies or configuration.lost_writes:
        return False
    worst = configuration.worst
    return worst is not Anomaly.NOT_LINEARIZABLE and not (worst.is_of_reads and configuration.stale)


def _count_worst_trials(configuration: DatabaseSummary) -> str:
    count = configuration.anomalies[configuration.worst]
    return (
        f"{count:,} of {configuration.trials:,} trials"
        if configuration.trials > 1
        else "the only trial"
    )


def _count_lost_writes(configuration: DatabaseSummary) -> str:
    """Return a phrase such as `a mean of 280 acknowledged writes`."""
    count = format_mean_count(configuration.lost_writes)
    statistic = "a mean of " if len(set(configuration.lost_counts)) > 1 else ""
    count = mark_growth(count, configuration.can_lose_more)
    return f"{statistic}{count} acknowledged {'write' if count in ('1', '<1') else 'writes'}"


def _qualify_loss(configuration: DatabaseSummary, with_rpo: bool = False) -> str:
    """Return what the number of lost writes leaves open, in brackets after a space, or ""."""
    details = []
    if has_distinct_outcomes(configuration.lost_counts, is_fraction=False):
        details.append(
            f"{format_range(configuration.lost_counts, format_mean_count, ' to ')} per trial"
        )
    if configuration.lost_during is not None and len(configuration.sides) > 1:
        during = format_mean_count(configuration.lost_during)
        if during != format_mean_count(configuration.lost_writes):
            during = mark_growth(during, configuration.can_lose_more)
            details.insert(0, f"{during} of them during the partition")
    if with_rpo and configuration.lost_time_us:
        rpo = format_duration(configuration.lost_time_us)
        details.append(f"RPO {mark_growth(rpo, configuration.can_lose_more)}")
    return f" ({'; '.join(details)})" if details else ""


def _describe_stale_reads(configuration: DatabaseSummary, words: str) -> str:
    """Return the percentage of stale reads before `words`, with the range of distinct outcomes."""
    phrase = f"{percent(configuration.stale)} {words}"
    if has_distinct_outcomes(configuration.stale_shares, is_fraction=True):
        return f"a mean of {phrase} ({format_range(configuration.stale_shares, percent, ' to ')} per trial)"
    return phrase


def _headline_where_all_did_both(during: str, configurations: Sequence[DatabaseSummary]) -> str:
    """Return the headline if no configuration gave anything up."""
    if _are_linearizable(configurations):
        return f"Every configuration stayed both available and linearizable {during}."
    return f"Every configuration stayed available and showed no anomaly {during}."


def _explain_short_partition(summary: PartitionSummary) -> str:
    """Say if a partition that cost a configuration nothing was too short to test the theorem."""
    unharmed = [it for it in summary.stores if it.group == BOTH]
    if not unharmed or summary.forced or not summary.length:
        return ""
    relation = "shorter than" if summary.is_shorter_than_timeout else "no longer than"
    sentence = f"The partition was {relation} the clients' timeout"
    if any(it.waited_for_heal for it in unharmed):
        return f"{sentence}, and some requests succeeded only after it had healed."
    return f"{sentence}, so it does not test the CAP theorem."


def _headline_without_partition(
    when: str, configurations: Sequence[DatabaseSummary]
) -> tuple[str, str]:
    least = min(configuration.answered for configuration in configurations)
    inconsistent = [
        configuration for configuration in configurations if configuration.truth is False
    ]
    available = "available" if least >= 0.995 else f"at least {percent(least)} available"
    sentence = f"{when}every configuration was {available}"
    if not inconsistent:
        checked = " and linearizable" if _are_linearizable(configurations) else ""
        return f"{sentence}{checked}.", ""
    worst = min(inconsistent, key=worst_first)
    alike = [
        configuration for configuration in configurations if configuration.group == worst.group
    ]
    finding = f"{when}{len(alike)} of {len(configurations)} configurations {_shared(alike)}."
    return (
        finding,
        f"{worst.name}: {_list_anomalies(worst)[0]}.\nEvery configuration was {available}.",
    )


def _describe_outcome(configuration: DatabaseSummary) -> str:
    """Return a clause such as `93% of requests succeeded, but 46% of reads were stale`."""
    succeeded = f"{percent(configuration.answered)} of requests succeeded"
    if configuration.truth is False:
        if configuration.lost_writes:  # Data loss comes first, because it is the worst outcome.
            return f"{', '.join(_list_anomalies(configuration))}, and {succeeded}"
        link = "but" if configuration.answered >= ALL else "and"
        return f"{succeeded}, {link} {_list_anomalies(configuration)[0]}"
    if configuration.heading == NO_RESULT:
        return "the cluster did not work even without a fault"
    if configuration.heading == TOO_FEW:
        return "there were too few requests to judge availability"
    if configuration.heading == ELSEWHERE:
        if configuration.answers_all:
            return f"{succeeded}, but other trials had anomalies"
        return f"{_describe_unavailability(configuration)}, and other trials had anomalies"
    is_linearizable = configuration.is_linearizable
    verdict = "every trial was linearizable" if is_linearizable else "no anomaly was found"
    if configuration.answers_all:
        return f"{succeeded}, and {verdict}"
    return f"{verdict}, but {_describe_unavailability(configuration)}"


def _list_anomalies(configuration: DatabaseSummary) -> list[str]:
    """Return a clause for each kind of anomaly, the worst first."""
    clauses = [f"it {_what_it_gave_up(configuration)}"] if _has_no_column(configuration) else []
    if configuration.lost_writes:
        verb = "was" if round(configuration.lost_writes) <= 1 else "were"
        details = _qualify_loss(configuration, with_rpo=True)
        clauses.append(f"{_count_lost_writes(configuration)} {verb} lost{details}")
    if configuration.stale:
        clauses.append(_describe_stale_reads(configuration, "of reads were stale"))
    return clauses or ["some trials were not linearizable"]


def _describe_unavailability(configuration: DatabaseSummary) -> str:
    """Name the side that was unavailable, or else give the overall availability."""
    if configuration.answered <= NONE:
        return "the whole cluster was unavailable"
    if len(configuration.sides) == 2:
        equal = configuration.sides[0].machines == configuration.sides[1].machines
        for name, side in zip(("the minority", "the majority"), configuration.sides):
            if side.answered is not None and side.answered <= NONE:
                return f"{'one side' if equal else name} was unavailable"
    return f"only {percent(configuration.answered)} of requests succeeded"


def _spell_out_bounds(text: str) -> str:
    """Write the signs of rounded numbers, as in `>99%` and `<1`, in words."""
    text = re.sub(r"(?<!\w)<(?=\d+%|1\+? )", "less than ", text)
    return re.sub(r">(?=\d+%)", "more than ", text)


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
