"""How many acknowledged writes does Redis lose in a split brain?

The study repeats Jepsen's test of 2013. Five nodes each run a Sentinel, and a network partition
separates the primary and one replica from the other three nodes. Replication is asynchronous, and
the old primary discards its writes when it becomes a replica. Let D be the partition's duration, T
the failover time and r the writes per second per client. If D is longer than T, the loss is as
follows:

- If clients are partitioned with their nodes, r x 2 D writes are lost.
- If clients can reach every node, they write to the old primary until their Sentinel names the new
  primary, so r x (2 D + 3 T) writes are lost.
- If `min-replicas-to-write` exceeds the number of replicas in the minority, D is limited to max-lag
  (10 s) plus 1 s. The extra second arises because lags are counted in whole seconds, and
  acknowledgements may be up to a second old.

In the JSON output, `published` is this prediction, or null unless all trials failed over. It
leaves out the 0 to 4 s from the heal until TCP retries and the minority's Sentinels learn of the
new primary. `within` therefore allows 5% plus the writes of those 4 s. A limited loss may be 20%
lower or 5% higher. It may include the writes of those 4 s only if the partition lasts at least
repl-timeout, because a replica then reconnects to the old primary first and counts as healthy again
(one of two such real runs lost 301 writes). T is simulated too.

`measured` is the median of real runs with the same settings, if there are any, and `measured_agrees`
compares it with the trials under the rule of docs/validation.md. The real clients sent their
requests as a Poisson process, whereas the simulation spaces its writes evenly, so that the loss
does not depend on random arrivals. A real loss can therefore differ by chance. To model Redis 2.6,
which Jepsen tested, pass --failover-delay 5s --failover-jitter 10s.

    python experiments/redis_failover.py --durations 30s --client-placement beside --min-replicas 0 2 --json
"""

from __future__ import annotations

from argparse import ArgumentParser, Namespace
from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

import plotly.graph_objects as go
from msgspec.structs import replace

from capray.addons.builtin_studies.real_comparison import (
    compare_measurement,
)
from capray.addons.builtin_studies.real_servers_data import LONGER_PARTITIONS, MEASUREMENTS
from capray.common.plain_data import Row
from capray.errors import duration_us, invalid_value
from capray.plotting.figures.interactive.style import LineStyle, apply_common_layout
from capray.plotting.study_reports.drawing import describe_trial_count, plot_against_setting
from capray.plotting.study_reports.trial_ranges import (
    describe_trials,
    format_range,
    summarize_range,
)
from capray.replica import SECOND
from capray.scenario.partition_shapes import parse_groups
from capray.sweep.grid import Grid, Sweep, Variant
from capray.sweep.study_framework.measured_vs_published import (
    FORMULA,
    REAL_SERVERS,
    Answer,
    describe_agreement,
    group_by,
)
from capray.sweep.study_framework.page_content import Page
from capray.sweep.study_framework.study import Study, all_answers_section, only_value
from capray.sweep.study_framework.text_table import TextTable

CUTS = {
    "ci": ("10s", "30s"),
    "default": ("10s", "20s", "30s", "60s"),
    "full": ("10s", "15s", "20s", "30s", "45s", "60s", "120s"),
}
# The time from the heal until the minority learns of the new primary. Each of about two dozen
# connections retries after 1 s, 2 s, 4 s and so on.
HEARD_WITHIN_S = 4
REPL_TIMEOUT_S = 60  # The default in redis.conf of version 7.0.
MEASURED_CUT_S = 10  # The partition in which the real failover time was measured.
AS_MEASURED = {
    "down_after_us": 5 * SECOND,
    "quorum": 3,
    "failover_delay_us": 0,
    "failover_delay_jitter_us": 0,
}
WHERE = {
    "beside": "clients partitioned with their nodes",
    "outside": "clients that reach every node",
}
# The label of the variant that measures the failover time T. Its clients are beside their nodes,
# and it does not set min-replicas.
BASELINE = "failover"


def options(parser: ArgumentParser) -> None:
    """Add the options for the partition's sides, the Sentinels' settings and the clients."""
    add = parser.add_argument
    add("--down-after", default="5s", help="Sentinel's down-after-milliseconds.")
    add(
        "--quorum",
        type=int,
        default=3,
        help="The number of Sentinels that must agree that the primary is down.",
    )
    add(
        "--failover-delay",
        default="0s",
        help="A fixed delay before a failover starts. Redis 2.6 used 5s.",
    )
    add(
        "--failover-jitter",
        default="0s",
        help="The maximum random delay before a failover starts. Redis 2.6 used 10s.",
    )
    add("--rate", type=float, default=10.0, help="The writes per second per client.")
    add("--minority", type=int, default=2, help="The number of nodes on the primary's side.")
    where, help_text = (
        list(WHERE),
        "Whether clients are partitioned with their nodes (beside) or reach every node (outside).",
    )
    add("--client-placement", nargs="+", choices=where, default=where, help=help_text)
    add(
        "--min-replicas",
        nargs="+",
        type=int,
        default=[0, 2],
        help="The values of min-replicas-to-write.",
    )
    add("--max-lag", default="10s", help="Redis's min-replicas-max-lag.")


def sweep_of(
    given: Namespace, *, durations: Sequence[str] = (), nodes: Sequence[int] = (5,)
) -> Sweep:
    """Build a sweep of every client placement and min-replicas value, plus the baseline variant."""
    size = only_value("nodes", nodes, "--minority and --quorum describe one cluster size")
    given = Namespace(**{**vars(given), "nodes": size})
    if not 1 <= given.minority < given.nodes:
        raise invalid_value(
            "minority", given.minority, f"a number of nodes from 1 to {given.nodes - 1}"
        )
    if not 0.1 <= given.rate <= 1000:
        raise invalid_value("rate", given.rate, "0.1 to 1000 writes per second per client")
    cuts = tuple(durations or CUTS[given.scale])
    for cut in cuts:
        duration_us(cut, "durations")
    return Sweep(
        name="redis-failover",
        variants=(
            variant(given, BASELINE, "beside", 0),
            *(
                variant(given, label(placement, count), placement, count)
                for placement in dict.fromkeys(given.client_placement)
                for count in dict.fromkeys(given.min_replicas)
            ),
        ),
        at_us=10 * SECOND,
        after_us=40 * SECOND,
        grids=(Grid(nodes=(given.nodes,), durations=cuts),),
    )


def variant(given: Namespace, name: str, placement: str, min_replicas: int) -> Variant:
    """Build a Redis variant whose clients are beside their nodes or outside the partition."""
    sides = (range(given.minority), range(given.minority, given.nodes))
    workload = {"rate": given.rate, "read_share": 0.0, "arrivals": "even"}
    return Variant(
        label=name,
        policy="redis",
        settings={
            "down_after_us": duration_us(given.down_after, "down-after"),
            "quorum": given.quorum,
            "min_replicas_to_write": min_replicas,
            "min_replicas_max_lag_us": duration_us(given.max_lag, "max-lag"),
            "failover_delay_us": duration_us(given.failover_delay, "failover-delay"),
            "failover_delay_jitter_us": duration_us(given.failover_jitter, "failover-jitter"),
        },
        shape="|".join(",".join(map(str, side)) for side in sides),
        base={"workload": {**workload, "client_placement": placement}},
        name="Redis, " + plain_name(placement, min_replicas),
    )


def plain_name(placement: str, min_replicas: int) -> str:
    """Return the display name of a variant."""
    setting = f", min-replicas-to-write {min_replicas}" if min_replicas else ""
    return WHERE[placement] + setting


def label(placement: str, min_replicas: int) -> str:
    """Return the label of a variant in the results."""
    return f"{placement}, min-replicas {min_replicas}" if min_replicas else placement


# ---- Answers -------------------------------------------------------------------------------------
class SplitBrainModel(NamedTuple):
    """The formula that predicts how many writes a Redis split brain loses, with its parameters."""

    placement: str
    min_replicas: int
    max_lag_s: float
    rate: float
    minority: int
    nodes: int

    @property
    def bounded(self) -> bool:
        """Whether min-replicas-to-write makes the old primary reject writes during the partition."""
        return self.min_replicas > self.minority - 1

    def lost(self, cut_s: float, failover_s: float) -> float:
        """Predict the number of writes that the old primary acknowledges during the partition."""
        accepts_s = min(cut_s, self.max_lag_s + 1) if self.bounded else cut_s
        others = self.nodes - self.minority if self.placement == "outside" else 0
        return self.rate * (self.minority * accepts_s + others * min(failover_s, accepts_s))

    def accepted(self, lost: float, cut_s: float) -> tuple[float, float]:
        """Return the range of simulated losses that agree with the prediction `lost`.

        The range allows a relative error, and the writes between the heal and the old primary's
        demotion.
        """
        late = HEARD_WITHIN_S * self.rate * self.minority
        if self.bounded:
            return lost * 0.8, lost * 1.05 + (late if cut_s >= REPL_TIMEOUT_S else 0)
        return lost * 0.95, lost * 1.05 + late


def build_split_brain_model(sweep: Sweep, one: Variant) -> SplitBrainModel:
    """Build the loss formula from the settings of the variant `one`."""
    workload = one.base["workload"]
    return SplitBrainModel(
        workload["client_placement"],
        one.settings["min_replicas_to_write"],
        one.settings["min_replicas_max_lag_us"] / SECOND,
        workload["rate"],
        len((parse_groups(one.shape) or ((),))[0]),
        sweep.grids[0].nodes[0],
    )


def answers(sweep: Sweep, rows: Sequence[Row]) -> list[Answer]:
    """Return the failover time and the lost writes for each partition duration."""
    return [
        answer
        for cut in sweep.grids[0].durations
        for answer in answers_for_duration(sweep, rows, cut)
    ]


def compare_real_loss(
    split: SplitBrainModel, cut_s: float, lost: Sequence[float | None]
) -> Answer | None:
    """Compare the trials' losses with the real loss, or return None if this was not measured."""
    wanted = {"placement": split.placement, "min_replicas": split.min_replicas, "duration_s": cut_s}
    for real in LONGER_PARTITIONS.measurements:
        if real.scenario == wanted and (split.rate, split.max_lag_s) == (10, 10):
            return compare_measurement(LONGER_PARTITIONS, real, "lost_acked", lost)
    return None


def _real_fields(real: Answer | None) -> dict[str, Any]:
    """Return the fields in which an answer carries its comparison with real servers."""
    return {
        "measured": real and real.published,
        "measured_agrees": real and real.within,
        "measured_undecided_because": real.undecided_because if real else "",
    }


def _as_real_comparison(answer: Answer) -> Answer:
    """Return the answer with the real median as its expected value, in place of the formula's."""
    return replace(
        answer,
        published=answer["measured"],
        within=answer["measured_agrees"],
        undecided_because=answer["measured_undecided_because"],
        expected_from="" if answer["measured"] is None else REAL_SERVERS,
    )


def _failover_times_s(sweep: Sweep, trials: Sequence[Row], cut_s: float) -> list[float | None]:
    """Return the failover time of each baseline trial, or None if the partition had no failover."""
    first = sweep.variants[0]
    split = build_split_brain_model(sweep, first)
    # Without enough Sentinels on the other side, the first successful write is the old primary's.
    can_elect = split.nodes - split.minority >= max(first.settings["quorum"], split.nodes // 2 + 1)
    times = [row["failover_write_us"] for row in trials if row["label"] == BASELINE]
    return [
        us / SECOND if can_elect and us is not None and us < cut_s * SECOND else None
        for us in times
    ]


def answers_for_duration(sweep: Sweep, rows: Sequence[Row], cut: str) -> Iterator[Answer]:
    """Yield the failover time and each variant's lost writes for one partition duration."""
    cut_s = duration_us(cut) / SECOND
    trials = [row for row in rows if row["duration"] == cut]
    first = sweep.variants[0]
    split = build_split_brain_model(sweep, first)
    as_measured = (split.minority, split.nodes) == (
        2,
        5,
    ) and AS_MEASURED.items() <= first.settings.items()
    times = _failover_times_s(sweep, trials, cut_s)
    fails_over = bool(times) and None not in times
    real = None
    # The failover ends with a client's next write, so the rate matters. A later heal does not.
    if as_measured and split.rate == 10 and times and cut_s >= MEASURED_CUT_S:
        real = compare_measurement(
            MEASUREMENTS, MEASUREMENTS.named("redis leader_cut"), "failover_w", times
        )
    failover = summarize_range(
        "failover_s",
        times,
        f"cut {cut}",
        metric_title="failover time (s)",
        cut=cut,
        placement=None,
        min_replicas=0,
        **_real_fields(real),
    )
    if times:
        yield _as_real_comparison(failover)
    for candidate in [other for other in sweep.variants if other.label != BASELINE] or [first]:
        split = build_split_brain_model(sweep, candidate)
        lost = [row["lost_writes"] for row in trials if row["label"] == candidate.label]
        real = compare_real_loss(split, cut_s, lost) if as_measured else None
        answer = summarize_range(
            "lost",
            lost,
            f"cut {cut}, {candidate.label}",
            metric_title="lost acknowledged writes",
            cut=cut,
            placement=split.placement,
            min_replicas=split.min_replicas,
            **_real_fields(real),
        )
        if fails_over:
            expected = split.lost(cut_s, failover.simulated)
            least, most = split.accepted(expected, cut_s)
            within = answer.simulated is not None and least <= answer.simulated <= most
            answer = replace(answer, published=expected, within=within, expected_from=FORMULA)
        yield answer


# ---- The report ----------------------------------------------------------------------------------
READING = """
<p>The network partition leaves the primary on the minority side. The primary keeps accepting
writes while the majority elects a new primary. When the partition heals, the old primary becomes
a replica and discards those writes.</p>
<p>Let r be the writes per second per client, D the partition's duration and T the failover time.
With m nodes on the primary's side and n on the other, capray's formula predicts r x m D lost
writes if clients are partitioned with their nodes, and r x (m D + n T) if all clients can still
reach the old primary. The scenario is that of Jepsen's test of 2013. If min-replicas-to-write
exceeds the number of replicas on the primary's side, the primary rejects writes after
min-replicas-max-lag plus 1 s. Squares mark our measurements of real Redis 7.0 servers with
Sentinel.</p>"""


def describe_losses(answers: Sequence[Answer]) -> str:
    """Give the largest loss of any trial, and the failover time, for the longest partition."""
    losses = [answer for answer in answers if answer.measure == "lost" and answer["trials"]]
    if not losses:
        return "No trial has a number of lost writes."
    cut = max((answer["cut"] for answer in losses), key=duration_us)
    by_setting = group_by(
        (answer for answer in losses if answer["cut"] == cut), lambda answer: answer["min_replicas"]
    )
    amounts = []
    for replicas, group in sorted(by_setting.items()):
        most = max(answer["most"] for answer in group)
        amount = f"up to <b>{most:,.0f}</b>" if most else "<b>0</b>"
        amounts.append(
            f"{amount} acknowledged writes"
            + f" with min-replicas-to-write {replicas}" * bool(replicas)
        )
    sentences = [
        f"In a partition of {duration_us(cut) / SECOND:g} s, Redis lost {', and '.join(amounts)}."
    ]
    if any(answer.left_out for answer in answers if answer.measure == "lost"):
        sentences.append("The loss of some trials is unknown.")
    sentences += [
        f"The failover took {format_range(answer, 's')}."
        if answer["trials"]
        else "No failover was completed before the heal."
        for answer in answers
        if (answer.measure, answer["cut"]) == ("failover_s", cut)
    ]
    return " ".join(sentences)


def _describe_conditions(sweep: Sweep) -> str:
    split = build_split_brain_model(sweep, sweep.variants[0])
    return (
        f"The primary's side had {split.minority} of {split.nodes} nodes, "
        "and each node's client sent "
        f"{split.rate:g} writes per second until {sweep.after_us / SECOND:g} s after the heal."
    )


def _format_expected_loss(answer: Answer) -> str:
    if answer.published is None:
        return "n/a"
    verdict = {True: "", False: " (differs)", None: " (undecided)"}[answer.within]
    return f"{answer.published:,.0f}{verdict}"


def tabulate_losses(losses: Sequence[Answer]) -> TextTable:
    """Tabulate the simulated, predicted and real losses, beginning with the longest partition."""
    headings = ("partition", "clients", "min replicas", "lost writes", "formula", "real Redis")
    places = {"beside": "beside their nodes", "outside": "reach every node"}
    rows = [
        (
            answer["cut"],
            places[answer["placement"]],
            str(answer["min_replicas"]),
            format_range(answer),
            _format_expected_loss(answer),
            _format_expected_loss(_as_real_comparison(answer)),
        )
        for answer in sorted(losses, key=lambda answer: -duration_us(answer["cut"]))
    ]
    return [headings, *rows]


def page(sweep: Sweep, rows: Sequence[Row], answers: list[Answer]) -> Page:
    """Build the report, which plots lost writes against the partition's duration."""
    losses = [answer for answer in answers if answer.measure == "lost"]
    by_line = group_by(
        sorted(losses, key=lambda answer: duration_us(answer["cut"])),
        lambda answer: plain_name(answer["placement"], answer["min_replicas"]),
    )
    real_losses = [
        _as_real_comparison(answer) for answer in losses if answer["measured"] is not None
    ]
    details = [_describe_conditions(sweep), describe_trials(answers), describe_agreement(answers)]
    if real_losses:
        details.insert(
            -1, "The failover times are compared with real servers, and the losses with a formula."
        )
        verdicts = [answer.within for answer in real_losses]
        details.append(
            "Of the real losses in the table, the simulation matches "
            f"{verdicts.count(True)} and differs from "
            f"{verdicts.count(False)}, with {verdicts.count(None)} undecided."
        )
    return Page(
        answer=f"{describe_losses(answers)}<br>{' '.join(details)}",
        table=tabulate_losses(losses),
        figures={"redis_failover": figure(by_line)},
        parts=[all_answers_section([*answers, *real_losses])],
        reading=READING,
    )


def figure(by_line: dict[str, list[Answer]]) -> go.Figure:
    """Plot the simulated, predicted and measured lost writes against the partition's duration."""
    beside = {
        "published": ("capray's formula", LineStyle("", "x-thin-open", "")),
        "measured": ("real Redis 7.0", LineStyle("", "square-open", "")),
    }
    drawn = plot_against_setting(
        by_line, lambda answer: duration_us(answer["cut"], "cut") / SECOND, beside, size=6, line=2
    )
    drawn.update_xaxes(title="partition duration (s)", rangemode="tozero")
    drawn.update_yaxes(title="lost acknowledged writes", rangemode="tozero")
    summary = describe_trial_count(
        answer["trials"] for series in by_line.values() for answer in series
    )
    return apply_common_layout(
        drawn, "Acknowledged writes that Redis loses in a split brain", summary, 520
    )


STUDY = Study(
    question="How many acknowledged writes does Redis lose in a network partition?",
    sweep=sweep_of,
    options=options,
    answers=answers,
    page=page,
    spellings={"--cut": "durations"},
    seeds={"ci": 3, "default": 8, "full": 50},
    columns=(
        *("measure", "cut", "placement", "min_replicas", "published", "measured", "simulated"),
        *("low", "high", "within", "trials", "measured_agrees"),
    ),
)

if __name__ == "__main__":
    from capray import run_sweep_script

    run_sweep_script(STUDY, __doc__)
