"""How long is Raft without a leader after the leader crashes?

The study reproduces figure 16 of Ongaro and Ousterhout, "In Search of an Understandable Consensus
Algorithm", ATC 2014. It runs capray's `etcd` policy in the paper's configuration
(capray/policies/etcd/raft_staged.py):

- There are 5 servers. An election timeout is sampled uniformly from a range each time the timer
  restarts, and the heartbeat interval is half of the smallest timeout. Two of the four survivors
  have shorter logs. The leader crashes at a random time between two heartbeats.
- Pre-vote and check-quorum are off, and a higher term does not restart the election timer, as in
  figure 2 of the paper.
- Each message takes 2 to 3 ms, and a vote also takes the time to persist it. Messages do not wait
  for each other, because each peer has its own thread.

The time to persist a vote is exponential, because disk latency varies (the fdatasync in
real_servers.toml has a median of 2 ms and a p99 of 20 ms). Its mean is chosen so that the
broadcast time is 15 ms. Section 5.6 of the paper defines that time as "the average time it takes a
server to send RPCs in parallel to every server in the cluster and receive their responses". That is
the slowest of four responses, although a candidate waits only for the second of three.

Other models of the disk give other results. With a constant 8 ms (`--persist-ms 8`), no election
with timeouts of 12-24 ms ends before 21.5 ms, although a tenth of the published elections ended
before 19.7 ms, and the mean is 7% too high. A lognormal distribution with the shape of the measured
fdatasync is within 5% of all published means and 8% of all medians. If a candidate waited for its
own disk before requesting votes, the time for 150-155 ms would double.

Each trial is one election, timed from the crash until a survivor hears from the new leader. A trial
ends without a leader after 60 s or after 2,500 times the largest timeout. If none of a range's
first 30 elections finishes, no more are run, and only `unfinished` is reported. This happens with
150-150 ms, where the servers always become candidates together.

With `--splits`, the study also measures the fraction of split votes with equal logs and a constant
latency, and compares it with the closed form in section 9.2 of Ongaro's thesis.

    python experiments/raft_elections.py --range 150-300 --trials 2000 --engine local --json
    python experiments/raft_elections.py --range 150-300 --splits 0.05 0.3 --nodes 7
"""

from __future__ import annotations

import html
from argparse import ArgumentParser, Namespace
from collections.abc import Sequence
from math import comb, inf, sqrt
from typing import Any

import plotly.graph_objects as go
from msgspec.structs import replace

from capray.common.plain_data import Row
from capray.errors import InputError, invalid_value
from capray.plotting.figures.interactive.style import (
    INK,
    LineStyle,
    apply_common_layout,
    assign_line_styles,
)
from capray.plotting.study_reports.drawing import make_scatter, plot_against_setting
from capray.record.record import Record
from capray.scenario.scenario import Scenario
from capray.sweep.adaptive_seeds import SeedStoppingRule
from capray.sweep.grid import Grid, Sweep, Variant
from capray.sweep.study_framework.measured_vs_published import (
    FORMULA,
    PUBLICATION,
    Answer,
    describe_agreement,
    intervals_overlap,
    tabulate_answers,
)
from capray.sweep.study_framework.page_content import Page
from capray.sweep.study_framework.study import Study, all_answers_section

# Each range of timeouts runs this many elections first. If none of them ends, no more are run.
PILOT = 30
LIMIT_US = 60_000_000  # The time limit of an election.
ROUNDS = 2500  # A second limit, in multiples of the largest timeout. It applies below 24 ms.
LATENCY_MS, BROADCAST_MS = [2.0, 3.0], 15.0  # The values of figure 16.


def options(parser: ArgumentParser) -> None:
    """Add the options for the timeout ranges, the network and the cluster size."""
    add = parser.add_argument
    ms: dict[str, Any] = {"type": parse_milliseconds, "default": None}
    help_text = "The ranges of the election timeout in ms, for example 150-300."
    add("--range", nargs="+", default=list(PUBLISHED), help=help_text)
    add(
        "--trials",
        type=int,
        default=None,
        help="The number of elections per range. This is the same as --seeds.",
    )
    help_text = (
        "The number of servers. Half of the survivors have shorter logs. Published values "
        "exist only for the default of 5."
    )
    add("--nodes", "--servers", dest="servers", type=int, default=PUBLISHED_SERVERS, help=help_text)
    help_text = "The leader's heartbeat interval. The default is half of the smallest timeout."
    add("--heartbeat-ms", **ms, help=help_text)
    ends: dict[str, Any] = {"nargs": 2, "metavar": ("LOW", "HIGH"), "default": LATENCY_MS}
    add("--latency-ms", **{**ms, **ends}, help="The bounds of the uniform one-way latency.")
    help_text = (
        "The mean time until all other servers have responded to a vote request. The "
        f"default is {BROADCAST_MS:g} at the default latency. At another latency, votes "
        "take the same time to persist as at the default latency."
    )
    add("--broadcast-ms", **ms, help=help_text)
    help_text = (
        "A constant time to persist a vote, which may be 0. It replaces the time derived "
        "from --broadcast-ms."
    )
    add("--persist-ms", **ms, help=help_text)
    help_text = (
        "Also measure the fraction of split votes, and compare it with the closed form. "
        "Each value is the latency as a fraction of the width of the timeout range. "
        f"Without values, the option uses {' '.join(map(str, SPLITS))}."
    )
    add("--splits", nargs="*", type=float, default=None, metavar="SHARE", help=help_text)


def requested_timeout_ranges(given: Namespace) -> list[str]:
    """Return the requested ranges of the election timeout, without duplicates."""
    return list(dict.fromkeys(given.range))


def requested_latency_ratios(given: Namespace) -> list[float]:
    """Return the requested ratios of latency to timeout range for `--splits`, without duplicates."""
    return list(dict.fromkeys(SPLITS if given.splits == [] else given.splits or ()))


def is_published_setup(given: Namespace) -> bool:
    """Return whether the options match figure 16, ignoring the ranges and `--persist-ms`."""
    published = (PUBLISHED_SERVERS, LATENCY_MS, BROADCAST_MS, None)
    broadcast = given.broadcast_ms or BROADCAST_MS
    return (given.servers, given.latency_ms, broadcast, given.heartbeat_ms) == published


def parse_milliseconds(text: str) -> float:
    """Parse a number of milliseconds. Raise ValueError unless it is shorter than an hour."""
    value = float(text)
    if not -3_600_000 < value < 3_600_000:
        raise ValueError(text)
    return value


def sweep_of(given: Namespace) -> Sweep:
    """Build a sweep with one variant per timeout range. Raise InputError for invalid options."""
    trials = given.seeds if given.trials is None else given.trials
    if trials < 2:
        raise invalid_value("trials", trials, "at least 2 elections")
    if not 3 <= given.servers <= 99:
        raise invalid_value("servers", given.servers, "a whole number from 3 to 99")
    variants = [make_election_variant(name, given) for name in requested_timeout_ranges(given)]
    variants += [
        make_split_vote_variant(share, given.servers) for share in requested_latency_ratios(given)
    ]
    load = {"rate": 0, "keys": 1, "deadline_us": 1}
    return add_pilot_stage(
        Sweep(
            name="raft-elections",
            seeds=trials,
            at_us=0,
            after_us=LIMIT_US,
            grids=(Grid(nodes=(given.servers,), durations=("0s",)),),
            variants=tuple(variants),
            base={"workload": load, "quiet_us": 0, "disk": "memory"},
        )
    )


# ---- Variants ------------------------------------------------------------------------------------
def make_election_variant(name: str, given: Namespace) -> Variant:
    """Build the variant for figure 16 with election timeouts from the range `name`."""
    accepts = "a range in ms, such as 150-300"
    try:
        low, high = (round(parse_milliseconds(part) * 1000) for part in name.split("-"))
    except ValueError:
        raise invalid_value("range", name, accepts) from None
    if not 2000 <= low <= high:
        raise invalid_value("range", name, f"{accepts}, that starts at 2 ms or more")
    near, far = (round(ms * 1000) for ms in given.latency_ms)
    if not 0 < near < far:
        raise invalid_value(
            "latency-ms", given.latency_ms, "two numbers above 0 in increasing order"
        )
    heartbeat = low // 2 if given.heartbeat_ms is None else round(given.heartbeat_ms * 1000)
    if not 0 < heartbeat <= low:
        accepts = f"a value above 0 and up to the smallest timeout, {low / 1000:g}"
        raise invalid_value("heartbeat-ms", given.heartbeat_ms, accepts)
    link = {
        "transport": "datagram",
        "floor_us": near,
        "latency": {"shape": "uniform", "low_us": 0, "high_us": far - near},
        "by_class": {"ack": vote_reply_latency(given, near, far)},
    }
    settings = {"heartbeat_interval_us": heartbeat, "heard_after_us": (far - near) // 2}
    variant = make_staged_variant(name, "Staged", (low, high), link, given.servers, settings)
    return variant if is_published_setup(given) else replace(variant, note=UNPUBLISHED)


def vote_reply_latency(given: Namespace, near: int, far: int) -> dict[str, Any]:
    """Return the distribution of the time that a vote reply takes beyond the latency floor `near`.

    That time covers persisting the vote and the jitter of the return trip. The expected maximum of
    k exponential times is their mean multiplied by 1 + 1/2 + ... + 1/k.
    """
    if given.persist_ms is not None:
        if given.persist_ms < 0:
            raise invalid_value("persist-ms", given.persist_ms, "0 or more")
        persist = round(given.persist_ms * 1000)
        return {"shape": "uniform", "low_us": persist, "high_us": persist + far - near}
    if given.broadcast_ms is None:
        near, far = (round(ms * 1000) for ms in LATENCY_MS)
    left = round((given.broadcast_ms or BROADCAST_MS) * 1000) - (near + far) / 2 - near
    if not 0 < left < LIMIT_US:
        least = ((near + far) / 2 + near) / 1000
        accepts = f"a value above the network's part of the round trip, {least:g}, and below 60000"
        raise invalid_value("broadcast-ms", given.broadcast_ms, accepts)
    mean_us = round(left / sum(1 / k for k in range(1, given.servers)))
    return {"shape": "exponential", "mean_us": mean_us}


def make_split_vote_variant(share: float, servers: int) -> Variant:
    """Build a variant with equal logs and a constant latency of `share` times the range's width.

    The timeout range starts far above 0, so that an election's duration shows whether it needed a
    second round.
    """
    if not 0.001 <= share <= 1:
        raise invalid_value("splits", share, "fractions from 0.001 to 1")
    width = round(SPLIT_LATENCY_US / share)
    link = {"transport": "datagram", "latency": {"shape": "constant", "value_us": SPLIT_LATENCY_US}}
    range_us, heartbeat = (4 * width, 5 * width), {"heartbeat_interval_us": 2 * width}
    variant = make_staged_variant(
        f"split {share}", "StagedAlike", range_us, link, servers, heartbeat
    )
    return replace(variant, about={"split": str(share)})


def make_staged_variant(
    label: str,
    policy: str,
    range_us: tuple[int, int],
    link: dict[str, Any],
    servers: int,
    more: dict[str, Any],
) -> Variant:
    """Build a variant that runs exactly one election.

    The leader crashes when it announces the role `doomed`. The survivors are paused, which ends the
    trial, as soon as there is a new leader or after ROUNDS timeouts.
    """
    low, high = range_us
    settings = {
        "election_timeout_us": low,
        "election_timeout_max_us": high,
        **dict.fromkeys(("pre_vote", "check_quorum", "reset_timer_on_new_term"), False),
        **more,
    }
    survivors = list(range(1, servers))
    faults = [
        {"kind": "crash-host", "at_us": 0, "on_role": "doomed", "nodes": [0]},
        {"kind": "pause", "at_us": 0, "on_role": "leader", "nodes": survivors},
    ]
    if ROUNDS * high < LIMIT_US:
        faults.append({"kind": "pause", "at_us": ROUNDS * high, "nodes": survivors})
    return Variant(
        label=label,
        policy=f"capray.policies.etcd.raft_staged:{policy}",
        settings=settings,
        shape="none",
        base={"link": link, "faults": faults, "trace_us": [0, LIMIT_US]},
    )


PUBLISHED_SERVERS = 5
# The time without a leader in ms, by timeout range and statistic. The values were digitized from
# figure 16 of the extended version of the paper.
PUBLISHED: dict[str, dict[str, float]] = {
    "150-155": {"mean": 345.0, "p10": 119.2, "median": 287.3, "p90": 609.4, "p99": 1242.0},
    "150-200": {"mean": 155.9, "p10": 110.5, "median": 146.5, "p90": 193.5, "p99": 352.0},
    "150-300": {"mean": 180.6, "p10": 124.7, "median": 171.3, "p90": 244.3, "p99": 414.6},
    "12-24": {"mean": 34.7, "p10": 19.7, "median": 30.0, "p90": 53.0, "p99": 86.9},
}
TOLERANCE = {"mean": 0.07, "p10": 0.15, "median": 0.07, "p90": 0.20, "p99": 0.15}
QUANTILES = {"p10": (10, 100), "median": (50, 100), "p90": (90, 100), "p99": (99, 100)}
Z, SURE_Z = 1.959964, 3.290527  # Percentiles 97.5 and 99.95 of the standard normal distribution.
SURE = (-SURE_Z, -Z, 0, Z, SURE_Z)  # The ends of both confidence intervals, and their centre.
LEAST_ELECTIONS = 100  # Fewer elections have no p99, and their intervals overlap almost anything.
SPLITS = (0.01, 0.1, 0.2)  # Ratios of the latency to the width of the timeout range.
SPLIT_LATENCY_US = 10_000
# A variant's note, which is stored in results.
UNPUBLISHED = "nothing is published for this set-up"


# ---- Trials --------------------------------------------------------------------------------------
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


# ---- Answers -------------------------------------------------------------------------------------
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
            answers += answers_for_range(variant.label, trials, has_published_setup(variant))
    return [_require_enough_elections(answer) for answer in answers]


def has_published_setup(variant: Variant) -> bool:
    """Return whether figure 16 applies to a variant, which `--persist-ms` also rules out."""
    reply = variant.base.get("link", {}).get("by_class", {}).get("ack", {})
    return variant.note != UNPUBLISHED and reply.get("shape") != "uniform"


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


# ---- The report ----------------------------------------------------------------------------------
def figure(
    names: list[str], rows: Sequence[Row], known: frozenset[str] = frozenset(PUBLISHED)
) -> go.Figure:
    """Plot the cumulative distribution of the election time, as in figure 16 of the Raft paper.

    Crosses mark the published quantiles of the ranges in `known`.
    """
    drawn = go.Figure()
    for name, look in zip(names, assign_line_styles(names).values()):
        ordered: list[Any] = leaderless_ms(rows_with_label(rows, name))
        n, never = len(ordered), ordered.count(inf)
        shares: list[Any] = [(i + 1) / n for i in range(n)]
        ended = slice(0, n - never, max(1, n // 1000))
        drawn.add_scatter(
            x=ordered[ended] or [None],
            y=shares[ended] or [None],
            mode="lines",
            showlegend=True,
            name=f"{name} ms" + (f" ({never} of {n} unfinished)" if never else ""),
            line={"color": look.colour, "dash": look.dash},
        )
        if name in known:
            y = [part / of for part, of in QUANTILES.values()]
            x = [PUBLISHED[name][measure] for measure in QUANTILES]
            drawn.add_trace(
                make_scatter(f"{name} ms, published", x, y, look._replace(marker="x"), 10)
            )
    ticks = [10, 20, 50, 100, 200, 500, 1000, 2000, 5000, 10_000, 20_000]
    drawn.update_xaxes(type="log", title="time without a leader (ms)", tickvals=ticks)
    drawn.update_yaxes(title="fraction of elections finished", range=[0, 1.02])
    source = "; crosses: Ongaro and Ousterhout 2014, figure 16" if known.intersection(names) else ""
    count = sum(row["label"] in names for row in rows)
    return apply_common_layout(
        drawn,
        "Time without a leader after a Raft leader crashes",
        f"{count} elections{source}",
        520,
    )


def split_figure(rows: Sequence[Row], shares: dict[str, float] | None = None) -> go.Figure:
    """Plot the simulated and the predicted fraction of split votes against the latency ratio.

    `shares` maps each variant's label to its ratio. By default the ratios are parsed from the
    labels.
    """
    if shares is None:
        labels = sorted({str(row["label"]) for row in rows if row["label"].startswith("split ")})
        shares = {label: float(label.removeprefix("split ")) for label in labels}
    trials = [row for row in rows if row["label"] in shares]
    answers = [
        answer_for_split_vote(share, rows_with_label(trials, label))
        for label, share in shares.items()
    ]
    drawn = plot_against_setting(
        {"simulated elections": answers},
        lambda answer: float(answer["range"].removeprefix("split ")),
        {"published": ("closed form, thesis 9.2", LineStyle(INK, "line-ew-open", ""))},
    )
    title = "one-way latency as a fraction of the width of the timeout range"
    drawn.update_xaxes(title=title, rangemode="tozero")
    title = "elections that need a second round"
    drawn.update_yaxes(title=title, rangemode="tozero", tickformat=".0%")
    caption = f"{len(trials)} elections after a leader crash, {trials[0]['nodes']} servers with equal logs"
    return apply_common_layout(drawn, "Frequency of split votes in Raft", caption, 480)


READING = """
<p>An election is timed from the leader's crash until another survivor receives an append from
the new leader. A cross marks a published quantile. A result <i>agrees</i> if its 99.9%
confidence interval overlaps the tolerance around the published value. Intervals of means are
normal, and intervals of quantiles use order statistics.</p>
<p>An unfinished election counts as longer than all others. If none of a range's first elections
finished, no more were run. The results named after a latency measure split votes. They compare
the fraction of elections that needed a second round with the closed form.</p>"""


def page(sweep: Sweep, rows: Sequence[Row], answers: list[Answer]) -> Page:
    """Build the report of the study of Raft elections."""
    known = frozenset(PUBLISHED) - {
        entry.label for entry in sweep.variants if not has_published_setup(entry)
    }
    labels = sorted({str(row["label"]) for row in rows})
    shares = {
        entry.label: float(entry.about["split"])
        for entry in sweep.variants
        if "split" in entry.about and entry.label in labels
    }
    drawn = {"elections": figure([entry for entry in labels if entry not in shares], rows, known)}
    if shares:
        drawn["splits"] = split_figure(rows, shares)
    return Page(
        answer=describe_medians(answers) + describe_agreement(answers),
        table=tabulate_answers(
            answers,
            {measure: f"{measure} (ms)" for measure in TOLERANCE},
            corner="election timeout",
            format_cell=lambda it: "unfinished" if it.simulated is None else f"{it.simulated:.0f}",
        ),
        figures=drawn,
        parts=[all_answers_section(answers)],
        reading=READING,
        trials=False,
    )


def describe_medians(answers: Sequence[Answer]) -> str:
    """Return sentences with the shortest and the longest median, and the unfinished elections."""
    medians = [answer for answer in answers if answer.measure == "median"]
    known = sorted((it for it in medians if it.simulated is not None), key=lambda it: it.simulated)
    phrases = [
        f"<b>{answer.simulated:.0f} ms</b> with timeouts of {html.escape(answer['range'])} ms"
        for answer in known
    ]
    text = ""
    if known:
        value = f"ranged from {phrases[0]} to {phrases[-1]}" if known[1:] else f"was {phrases[0]}"
        elections = sum(answer["trials"] for answer in known)
        text = f"The median time without a leader {value}, in {elections:,} elections. "
    for answer in (it for it in medians if it["unfinished"]):
        limit_s = min(LIMIT_US / 1e6, ROUNDS * float(answer["range"].partition("-")[2]) / 1000)
        text += (
            f"With timeouts of {html.escape(answer['range'])} ms, {answer['unfinished']} of "
            f"{answer['trials']} elections had no winner within {limit_s:g} s. "
        )
    return text


QUESTION = "How long is Raft without a leader after the leader crashes?"
STUDY = Study(
    question=QUESTION,
    sweep=sweep_of,
    options=options,
    fixed={
        "policy": "the study reproduces an experiment on Raft, whose timeouts --range selects",
        "durations": "the leader crashes permanently, and there is no partition",
    },
    row_of=row_of,
    answers=answers,
    page=page,
    seeds={"ci": 1000, "default": 4000, "full": 40_000},
    columns=COLUMNS,
)


if __name__ == "__main__":
    from capray import run_sweep_script

    run_sweep_script(STUDY, __doc__)
