"""The answer and the table of experiments/production_latency.py."""

from collections.abc import Callable, Sequence
from statistics import fmean

from capray.common.plain_data import Row
from capray.common.theme import bracket_qualifier, format_duration, percent
from capray.policies.display_names import spell_out_policy
from capray.summaries.curves.sides import lacks_majority
from capray.sweep.results import Results
from capray.sweep.storage.migration.manifests import about_by_label
from capray.sweep.study_framework.measured_vs_published import group_by

LEAST_REQUESTS = 30  # The answer gives no availability for fewer requests.
SIDES = ("minority", "majority")
ALL_CLIENTS = "overall"  # This stands in for the sides if a split is even.


def _trials_by_configuration(results: Results) -> dict[str, list[Row]]:
    """Group the trials by their label, and also by their size if there are several sizes."""
    rows = list(results.ordered())
    if len({row["nodes"] for row in rows}) == 1:
        return group_by(rows, lambda row: row["label"])
    return group_by(rows, lambda row: f"{row['label']}, {row['nodes']} nodes")


def _healthy_latency_us(trials: Sequence[Row], kind: str) -> float | None:
    """Return the mean of the median latencies without a partition, if every such trial has one."""
    medians = [row[f"latency_p50_{kind}_us"] for row in trials if not row["duration_us"]]
    return fmean(medians) if medians and None not in medians else None


def _availability(trials: Sequence[Row], side: str) -> float | None:
    """Return the fraction of a side's requests that succeeded during all partitions together."""
    suffix = "" if side == ALL_CLIENTS else f"_{side}"
    counts = [row.get(f"operations_during{suffix}") or 0 for row in trials]
    shares = [row.get(f"availability_during{suffix}") or 0 for row in trials]
    if sum(counts) < LEAST_REQUESTS:
        return None
    return float(sum(count * share for count, share in zip(counts, shares)) / sum(counts))


def _trials_by_side(trials: dict[str, list[Row]]) -> dict[str, dict[str, list[Row]]]:
    """Return the configurations that have each side, leaving out a side that none has."""
    even = {name: rows for name, rows in trials.items() if any(map(lacks_majority, rows))}
    uneven = {name: rows for name, rows in trials.items() if name not in even}
    by_side = dict.fromkeys(SIDES, uneven) | {ALL_CLIENTS: even}
    return {side: own for side, own in by_side.items() if own}


def _describe_extremes(values: dict[str, float | None], show: Callable[[float], str]) -> str:
    """Name the lowest and the highest value with their configurations, or "" if one is unknown."""
    known = sorted((value, name) for name, value in values.items() if value is not None)
    if len(known) < len(values):
        return ""
    if show(known[0][0]) == show(known[-1][0]):
        return f"was {show(known[0][0])}"
    low, high = (
        f"{show(value)} with {bracket_qualifier(spell_out_policy(name))}"
        for value, name in (known[0], known[-1])
    )
    return f"ranged from {low} to {high}"


def _largest_spread(shares: dict[tuple[str, ...], float], varied: int) -> float:
    """Return the largest difference between shares whose keys differ only at the index `varied`."""
    groups = group_by(shares, lambda key: key[:varied] + key[varied + 1 :]).values()
    spreads = (max(shares[it] for it in keys) - min(shares[it] for it in keys) for keys in groups)
    return max(spreads)


def _compare_database_and_link(results: Results, trials: dict[str, list[Row]]) -> str:
    """Say whether availability depends more on the database or on the link, if both vary."""
    about = about_by_label(results.manifest(), "production_latency")
    shares: dict[tuple[str, ...], float] = {}
    for side, own in _trials_by_side(trials).items():
        for rows in own.values():
            if (share := _availability(rows, side)) is None:
                return ""
            facts = about[rows[0]["label"]]
            shares[facts["database"], facts["link"], side, str(rows[0]["nodes"])] = share
    if any(len({key[index] for key in shares}) < 2 for index in (0, 1)):
        return ""
    spreads = {"database": _largest_spread(shares, 0), "link": _largest_spread(shares, 1)}
    lesser, greater = sorted(spreads, key=spreads.__getitem__)
    if round(100 * spreads[lesser]) == round(100 * spreads[greater]):
        return ""
    return (
        f"Availability during a partition depends more on the {greater}, which changed it by up to "
        f"{100 * spreads[greater]:.0f} percentage points, than on the {lesser} "
        f"(up to {100 * spreads[lesser]:.0f})."
    )


def answer(results: Results) -> str:
    """Say what decides availability, and give the ranges of the latency and of the availability."""
    trials = _trials_by_configuration(results)
    sentences = [_compare_database_and_link(results, trials)]
    latencies = {name: _healthy_latency_us(rows, "write") for name, rows in trials.items()}
    if extremes := _describe_extremes(latencies, format_duration):
        sentences.append(f"Without a partition, the median write latency {extremes}.")
    if lengths := sorted({row["duration_us"] for rows in trials.values() for row in rows} - {0}):
        span = " to ".join(dict.fromkeys(map(format_duration, (lengths[0], lengths[-1]))))
        opening = f"In partitions of {span}, the"
        for side, own in _trials_by_side(trials).items():
            shares = {name: _availability(rows, side) for name, rows in own.items()}
            subject = "even split" if side == ALL_CLIENTS else side
            extremes = _describe_extremes(shares, percent)
            outcome = extremes or "is unknown, because its clients sent too few requests"
            sentences.append(f"{opening} {subject}'s availability {outcome}.")
            opening = "The"
    return " ".join(filter(None, sentences))


def table(results: Results) -> list[list[str]]:
    """Tabulate each configuration's healthy latencies and its availability during partitions."""
    heads = ["configuration, link", "median read (ms)", "median write (ms)"]
    trials = _trials_by_configuration(results)
    sides = list(_trials_by_side(trials))
    lines = [[*heads, *(f"{side} availability" for side in sides)]]
    for name, rows in trials.items():
        latencies = (_healthy_latency_us(rows, kind) for kind in ("read", "write"))
        shares = (_availability(rows, side) for side in sides)
        cells = ["n/a" if us is None else f"{us / 1000:.1f}" for us in latencies]
        cells += ["n/a" if share is None else percent(share) for share in shares]
        lines.append([name, *cells])
    return lines
