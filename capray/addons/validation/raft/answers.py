"""Measure the elections of experiments/validation/raft_elections.py, and compare them with published values."""

from collections.abc import Sequence
from math import comb, inf, sqrt

from msgspec.structs import replace

from capray.addons.validation.real_comparison import is_measured_scenario
from capray.common.plain_data import Row
from capray.errors import InputError
from capray.record.record import Record
from capray.scenario.scenario import Scenario
from capray.sweep.grid import Sweep
from capray.sweep.running.adaptive_seeds import SeedStoppingRule
from capray.sweep.study_framework.measured_vs_published import (
    FORMULA,
    PUBLICATION,
    Answer,
    intervals_overlap,
)

# Each range of timeouts runs this many elections first. If none of them ends, no more are run.
PILOT = 30
LIMIT_US = 60_000_000  # The time limit of an election.
ROUNDS = 2500  # A second limit, in multiples of the largest timeout. It applies below 24 ms.
LATENCY_MS, BROADCAST_MS = [2.0, 3.0], 15.0  # The values of figure 16.


# The time without a leader in ms, by timeout range and statistic. The values were digitized from
# figure 16 of the extended version of the paper.
PUBLISHED: dict[str, dict[str, float]] = {
    "150-155": {"mean": 345.0, "p10": 119.2, "median": 287.3, "p90": 609.4, "p99": 1242.0},
    "150-200": {"mean": 155.9, "p10": 110.5, "median": 146.5, "p90": 193.5, "p99": 352.0},
    "150-300": {"mean": 180.6, "p10": 124.7, "median": 171.3, "p90": 244.3, "p99": 414.6},
    "12-24": {"mean": 34.7, "p10": 19.7, "median": 30.0, "p90": 53.0, "p99": 86.9},
}
# The digest of the scenario that repeats each range of the figure.
PUBLISHED_SCENARIOS = {
    "150-155": "e52e28ab4f3b562cf54e3f3586949265",
    "150-200": "2eb8aa0f2f05e9d720d671a0fdb9c11b",
    "150-300": "9a967fa46a982311054641f4fc6b40d8",
    "12-24": "cdc917aaa3ff5bbcd42abbf03a84d03a",
}
TOLERANCE = {"mean": 0.07, "p10": 0.15, "median": 0.07, "p90": 0.20, "p99": 0.15}
QUANTILES = {"p10": (10, 100), "median": (50, 100), "p90": (90, 100), "p99": (99, 100)}
Z, SURE_Z = 1.959964, 3.290527  # Percentiles 97.5 and 99.95 of the standard normal distribution.
SURE = (-SURE_Z, -Z, 0, Z, SURE_Z)  # The ends of both confidence intervals, and their centre.
LEAST_ELECTIONS = 100  # Fewer elections have no p99, and their intervals overlap almost anything.
SPLIT_LATENCY_US = 10_000


def add_pilot_stage(sweep: Sweep) -> Sweep:
    """Return the sweep changed to run PILOT elections per range, and the rest only if one finishes."""
    until = SeedStoppingRule(measure="heard_us", width=0, max_seeds=sweep.seeds)
    return replace(sweep, seeds=min(PILOT, sweep.seeds), until=until)


def row_of(scenario: Scenario, record: Record) -> Row:
    """Compute the row of one election."""
    return {"record": record.digest(), **measure_election(record)}


def measure_election(record: Record) -> dict[str, int | None]:
    """Return when a survivor first heard from the new leader, since the crash and since time 0.

    Both times are in microseconds, and they are None if the trial ended without a leader.
    """
    crash = next((window.at for window in record.faults if window.kind == "crash-host"), None)
    arrived = [event.arrived for event in record.trace if event.label == "Append"]
    heard = min((at for at in arrived if at is not None), default=None)
    leaderless = None if heard is None or crash is None else heard - crash
    return {"leaderless_us": leaderless, "heard_us": heard}


def rows_with_label(rows: Sequence[Row], label: str) -> list[Row]:
    """Select the rows of the variant `label`."""
    return [row for row in rows if row["label"] == label]


def leaderless_ms(rows: Sequence[Row]) -> list[float]:
    """Return the durations of the elections in ascending order, in milliseconds.

    An election that did not finish has an infinite duration.
    """
    return sorted(
        inf if row["leaderless_us"] is None else row["leaderless_us"] / 1000 for row in rows
    )


# The fields of an answer that `--json` prints.
COLUMNS = (
    *("range", "measure", "published", "simulated", "low", "high", "within", "tolerance"),
    *("trials", "unfinished"),
)


def answers(sweep: Sweep, rows: Sequence[Row]) -> list[Answer]:
    """Return the election times of every configuration, in the order of the sweep."""
    answers: list[Answer] = []
    for variant in sweep.variants:
        trials = rows_with_label(rows, variant.label)
        if trials and "split" in variant.about:
            answers.append(answer_for_split_vote(float(variant.about["split"]), trials))
        elif trials:
            answers += answers_for_range(
                variant.label, trials, repeats_paper(variant.label, trials)
            )
    return [_require_enough_elections(answer) for answer in answers]


def repeats_paper(name: str, rows: Sequence[Row]) -> bool:
    """Return whether the trials of the timeout range `name` ran the scenario of figure 16."""
    return name in PUBLISHED and is_measured_scenario([PUBLISHED_SCENARIOS[name]], rows)


def _require_enough_elections(answer: Answer) -> Answer:
    if answer.published is None or answer["trials"] >= LEAST_ELECTIONS:
        return answer
    reason = f"fewer than {LEAST_ELECTIONS} elections are too few to tell"
    return replace(answer, within=None, undecided_because=reason)


def answers_for_range(name: str, rows: Sequence[Row], as_published: bool = True) -> list[Answer]:
    """Return the mean and the quantiles of the election time for one timeout range, in ms.

    The results include the published values if there are any and `as_published` is true. An
    unfinished election counts as longer than all others, and a statistic that depends on one is
    None.

    The 95% confidence interval of the mean is normal. The intervals of quantiles use order
    statistics with the ranks n q +- z sqrt(n q (1 - q)). `within` is true if the 99.9% interval
    overlaps the tolerance around the published value, so only a significant difference counts as a
    disagreement.
    """
    ordered = leaderless_ms(rows)
    n, unfinished = len(ordered), ordered.count(inf)
    if n < 2:
        problem = f"{n} elections are too few, because the statistics need at least 2"
        raise InputError(f"range {name}: {problem}")
    mean = sum(ordered) / n
    error = sqrt(sum((x - mean) ** 2 for x in ordered) / (n - 1) / n) if mean < inf else 0.0
    bounds = {"mean": [mean + z * error for z in SURE]}
    for measure, (part, of) in QUANTILES.items():
        spread = sqrt(n * part * (of - part)) / of  # The binomial standard deviation of the rank.
        ranks = [min(n, max(1, round(n * part / of + z * spread))) for z in SURE]
        bounds[measure] = [ordered[rank - 1] for rank in ranks]
    published_values, answers = PUBLISHED.get(name, {}) if as_published else {}, []
    for measure, (least, *middle, most) in bounds.items():
        published, off = published_values.get(measure), TOLERANCE[measure]
        low, simulated, high = (round(x, 4) if x < inf else None for x in middle)
        within = None
        if published is not None:
            within = intervals_overlap(least, most, published * (1 - off), published * (1 + off))
        answers.append(
            Answer(
                measure=measure,
                simulated=simulated,
                low=low,
                high=high,
                published=published,
                within=within,
                expected_from="" if published is None else PUBLICATION,
                title=f"{measure} (ms)",
                place=f"{name} ms" + (f", {unfinished} of {n} unfinished" if unfinished else ""),
                about={"range": name, "tolerance": off, "trials": n, "unfinished": unfinished},
            )
        )
    return answers


def answer_for_split_vote(share: float, rows: Sequence[Row]) -> Answer:
    """Compare the fraction of elections that needed a second round with the closed form."""
    width = SPLIT_LATENCY_US / share
    second = sum((row["heard_us"] or inf) > 5 * width + 5 * SPLIT_LATENCY_US for row in rows)
    n, servers = len(rows), rows[0]["nodes"]
    closed, counted = split_vote_probability(servers, servers - 1, share), second / n
    error = sqrt(closed * (1 - closed) / n)
    return Answer(
        measure="split_vote",
        title="fraction of split votes",
        published=closed,
        expected_from=FORMULA,
        within=abs(counted - closed) <= SURE_Z * error,
        simulated=counted,
        low=max(0.0, counted - Z * error),
        high=min(1.0, counted + Z * error),
        place=f"latency {share:g} of the range",
        about={"range": f"split {share}", "tolerance": 0.0, "trials": n},
    )


def split_vote_probability(servers: int, alive: int, share: float) -> float:
    """Return the probability of a split vote by the closed form in section 9.2 of Ongaro's thesis.

    A vote is split if so many of the `alive` servers time out within one latency of the first
    server that no candidate gets a majority. `share` is the latency divided by the width of the
    timeout range.
    """
    enough = alive - servers // 2 + 1
    return sum(
        comb(alive, k) * share**k * (1 - share) ** (alive - k) for k in range(enough - 1, alive + 1)
    )
