"""Write the texts for each configuration in the bar figure of a sweep and in its table."""

from collections.abc import Iterable, Iterator
from statistics import fmean

from capray.common.theme import format_duration, percent
from capray.measures.promises import NOT_PROMISED
from capray.summaries.captions.mean_text import format_mean_count
from capray.summaries.captions.unsettled_trials import mark_growth
from capray.summaries.headline.sentences import describe_cluster_and_workload
from capray.summaries.headline.spread import (
    explain_growth_mark,
    explain_inconsistency_without_stale_reads,
)
from capray.summaries.headline.summary_by_database import DatabaseSummary, PartitionSummary
from capray.summaries.points.summary_by_side import SEEN

NOT_MEASURED, NOT_CHECKED = "not measured", "not checked"


def format_stale_reads(configuration: DatabaseSummary) -> str:
    """Return the percentage of stale reads, or the consumer lag if the database is a log."""
    if configuration.stale_shares:
        return mark_growth(
            percent(fmean(configuration.stale_shares)), configuration.may_miss_stale_reads
        )
    if not configuration.consumer_lag_us:
        return "n/a"
    return mark_growth(
        f"{format_duration(configuration.consumer_lag_us)} lag", configuration.is_lag_a_bound
    )


def format_lost_writes(configuration: DatabaseSummary) -> str:
    """Return the mean number of lost writes as text.

    If no write was lost but last-write-wins discarded some, return a text such as `12 overwritten`.
    """
    if configuration.overwrites and not configuration.lost_writes:
        return f"{format_overwritten_count(configuration)} overwritten"
    if not configuration.lost_counts:
        return NOT_MEASURED
    return mark_growth(
        format_mean_count(fmean(configuration.lost_counts)), configuration.can_lose_more
    )


def format_loss_in_figure(configuration: DatabaseSummary, as_rpo: bool) -> str:
    """Return a configuration's data loss as text, in seconds with `as_rpo` and else as a count.

    The seconds are the RPO, which unlike the count hardly depends on the request rate.
    """
    if not as_rpo or not (configuration.lost_counts or configuration.overwrites):
        return format_lost_writes(configuration)
    is_bound = configuration.can_lose_more or configuration.is_rpo_a_bound
    if configuration.lost_writes:
        seconds = format_mean_count(max(1, fmean(configuration.lost_times_us)) / 1e6)
        return mark_growth(f"{seconds} s", is_bound)
    return "overwritten" if configuration.overwrites else mark_growth("0 s", is_bound)


def has_rpo(configurations: Iterable[DatabaseSummary]) -> bool:
    """Return whether the RPO is known for all trials that have a count of lost writes.

    Results from older versions of capray have only the count.
    """
    return all(len(it.lost_times_us) == len(it.lost_counts) for it in configurations)


def format_overwritten_count(configuration: DatabaseSummary) -> str:
    """Return the mean number of writes that last-write-wins discarded, or `some` if unknown."""
    if not (counts := configuration.discarded_counts):
        return "some"
    return mark_growth(format_mean_count(fmean(counts)), configuration.can_discard_more)


def format_verdict(configuration: DatabaseSummary) -> str:
    """Return the text of a configuration's "Linearizable" column.

    It is `no` if any trial was not linearizable. If every trial was, it is `yes` or `not promised`.
    Otherwise it is `unknown`, or `not checked` if no trial has a verdict.
    """
    if configuration.linearizable < configuration.checked:
        return "no"
    if configuration.checked == configuration.trials:
        return "yes" if configuration.is_promised else NOT_PROMISED
    return "unknown" if configuration.checked else NOT_CHECKED


def list_results(configuration: DatabaseSummary, as_rpo: bool = False) -> str:
    """Return one line with a configuration's lost writes, stale reads and linearizability.

    The figure's layout for phones shows this line instead of three columns.
    """
    parts = [_describe_loss(configuration, as_rpo)]
    if configuration.stale:
        parts.append(f"{format_stale_reads(configuration)} stale reads")
    elif configuration.consumer_lag_us and not configuration.stale_shares:
        parts.append(format_stale_reads(configuration))
    if configuration.linearizable < configuration.checked:
        parts.append("not linearizable")
    elif format_verdict(configuration) == "yes":
        parts.append("linearizable")
    else:
        parts.append(f"linearizability {format_verdict(configuration)}")
    return ", ".join(filter(None, parts))


def _describe_loss(configuration: DatabaseSummary, as_rpo: bool) -> str:
    """Return a phrase such as `3 writes lost` or `RPO 2 s`, or "" if nothing was lost."""
    if configuration.overwrites and not configuration.lost_writes:
        count = "" if as_rpo else f"{format_overwritten_count(configuration)} "
        return f"{count}writes overwritten"
    if not configuration.lost_counts:
        return f"loss {NOT_MEASURED}"
    if not (configuration.lost_writes or configuration.can_lose_more):
        return ""
    lost = format_loss_in_figure(configuration, as_rpo)
    is_one = 1 <= configuration.lost_writes < 1.5 and not configuration.can_lose_more
    return f"RPO {lost}" if as_rpo else f"{lost} {'write' if is_one else 'writes'} lost"


def describe_figure(summary: PartitionSummary, has_real: bool) -> Iterator[str]:
    """Yield the sentences of the bar figure's caption: the trials' conditions and any caveats."""
    configurations = summary.configurations
    yield describe_cluster_and_workload(summary)
    if not has_rpo(configurations) or any(
        it.can_lose_more or it.may_miss_stale_reads or it.is_rpo_a_bound or it.is_lag_a_bound
        for it in configurations
    ):
        yield from explain_growth_mark(configurations)  # The RPO has no count of overwrites.
    fewest, most = (
        pick(configuration.trials for configuration in configurations) for pick in (min, max)
    )
    if most > 1:
        trials = f"{most}" if fewest == most else f"{fewest} to {most}"
        yield f"Values are means of {trials} trials."
    if has_real:
        yield "Each diamond is one trial on real servers."
    if any(
        configuration.lost_writes and configuration.linearizable == configuration.trials
        for configuration in configurations
    ):
        yield "A trial that loses writes is still linearizable if no read exposes the loss."
    least = min(configuration.before.answered for configuration in configurations)
    stalest = max(configuration.before.wrong for configuration in configurations)
    if summary.length and least < 0.99:
        yield f"Before the partition, availability was as low as {percent(least)}."
    if summary.length and stalest >= SEEN:
        yield f"Before the partition, up to {percent(stalest)} of reads were stale."


def explain_terms(summary: PartitionSummary) -> Iterator[str]:
    """Yield the caption's sentences that explain terms such as RPO, and results that may surprise."""
    configurations = summary.configurations
    if has_rpo(configurations) and any(it.lost_writes for it in configurations):
        yield "The RPO is the time that the lost writes span."
    logs = [it for it in configurations if it.consumer_lag_us and not it.stale_shares]
    if any(configuration.leader_in_minority for configuration in logs):
        yield "A log has a leader for each key, so the majority can keep some of its leaders."
    if logs:
        yield "The consumers of a log lag instead of reading stale values."
    if any(
        configuration.overwrites and not configuration.lost_writes
        for configuration in configurations
    ):
        yield "Overwritten writes lost a last-write-wins conflict."
    yield from explain_inconsistency_without_stale_reads(configurations)
