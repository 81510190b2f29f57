"""Word the results of each configuration for the first figure of a sweep and for its table."""

from __future__ import annotations

from collections.abc import Iterator
from statistics import fmean

from capray.report.prose.headline import describe_cluster_and_workload, format_mean_count
from capray.report.summary_by_database import SEEN, DatabaseSummary, PartitionSummary
from capray.theme import format_duration, percent

NOT_MEASURED, NOT_CHECKED = "not measured", "not checked"


def format_stale_reads(store: DatabaseSummary) -> str:
    """Return the percentage of stale reads, or the consumer lag if the database is a log."""
    if store.stale_shares:
        return percent(fmean(store.stale_shares))
    return f"{format_duration(store.consumer_lag_us)} lag" if store.consumer_lag_us else "n/a"


def format_lost_writes(store: DatabaseSummary) -> str:
    """Return the number of lost writes, or else of the writes that last-write-wins overwrote."""
    if store.overwrites and not store.lost_writes:
        return f"{_format_overwritten_count(store)} overwritten"
    if not store.lost_counts:
        return NOT_MEASURED
    return format_mean_count(fmean(store.lost_counts))


def _format_overwritten_count(configuration: DatabaseSummary) -> str:
    counts = configuration.discarded_counts
    return format_mean_count(fmean(counts)) if counts else "some"


def format_verdict(store: DatabaseSummary) -> str:
    """Return `yes` only if every trial was linearizable, and `no` if any trial was not."""
    if store.linearizable < store.checked:
        return "no"
    if store.checked == store.trials:
        return "yes"
    return "unknown" if store.checked else NOT_CHECKED


def list_results(store: DatabaseSummary) -> str:
    """Return the columns of the wide layout as one line."""
    parts = []
    lost = format_lost_writes(store)
    if store.lost_writes:
        parts.append(f"{lost} {'write' if lost == '1' else 'writes'} lost")
    elif store.overwrites:
        parts.append(f"{_format_overwritten_count(store)} writes overwritten")
    if lost == NOT_MEASURED:
        parts.append(f"loss {NOT_MEASURED}")
    if store.stale:
        parts.append(f"{format_stale_reads(store)} stale reads")
    elif store.consumer_lag_us and not store.stale_shares:
        parts.append(format_stale_reads(store))
    if store.linearizable < store.checked:
        parts.append("not linearizable")
    elif store.checked == store.trials:
        parts.append("linearizable")
    else:
        parts.append(f"linearizability {format_verdict(store)}")
    return ", ".join(parts)


def describe_figure(cut: PartitionSummary, has_real: bool, has_trials: bool) -> Iterator[str]:
    """Yield the sentences of the caption."""
    configurations = cut.stores
    yield describe_cluster_and_workload(cut)
    fewest, most = (
        pick(configuration.trials for configuration in configurations) for pick in (min, max)
    )
    if most > 1:
        trials = f"{most}" if fewest == most else f"{fewest} to {most}"
        yield f"Values are means of {trials} trials."
    if has_trials:
        yield "Dots show the single trials if their outcomes are distinct."
    if has_real:
        yield "Each diamond is one trial on real servers."
    if any(
        configuration.consumer_lag_us and not configuration.stale_shares
        for configuration in configurations
    ):
        yield "The consumers of a log lag instead of reading stale values."
    if any(
        configuration.overwrites and not configuration.lost_writes
        for configuration in configurations
    ):
        yield "Overwritten writes lost a last-write-wins conflict."
    if any(
        configuration.lost_writes and format_verdict(configuration) == "yes"
        for configuration in configurations
    ):
        yield "A trial that loses writes is still linearizable if no read exposes the loss."
    least = min(configuration.before.answered for configuration in configurations)
    stalest = max(configuration.before.wrong for configuration in configurations)
    if cut.length and least < 0.99:
        yield f"Before the partition, availability was as low as {percent(least)}."
    if cut.length and stalest >= SEEN:
        yield f"Before the partition, up to {percent(stalest)} of reads were stale."
