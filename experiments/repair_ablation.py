"""Which mechanisms make Cassandra's replicas converge after a network partition?

The study turns hinted handoff, read repair and anti-entropy repair on and off in all combinations.
It also tries hint windows that are too short.

Both sides of the partition accept writes at ONE. Reads use QUORUM, because a read at ONE contacts
one replica and finds no mismatch to repair. Five nodes hold three replicas of each of 60 keys. Key
popularity is Zipfian, so hot keys are read and written again after the heal but cold keys are not.
Clients continue for 20 s after the heal. After a quiet period, every node reads every key.

A trial has converged if no replica was behind any more before those final reads (the metric
`convergence` of docs/measures.md). The final reads do not count, because they trigger read
repair. `divergence_final` is the fraction of (key, replica pair) combinations that differ even
after the final reads, and `stale_reads_final` counts the stale final reads. Anti-entropy repair
converges in about one interval. The study runs it every 20 s, whereas operators usually run it
weekly. To adapt a copy, edit the constants at its top.

    python experiments/repair_ablation.py --scale ci --engine local
"""

from __future__ import annotations

from argparse import ArgumentParser, Namespace
from collections.abc import Sequence
from itertools import product
from typing import Any

from msgspec.structs import replace

from capray import Answer, Grid, Page, Study, Sweep, Variant, answer_from, run_sweep_script
from capray.addons.builtin_studies.repair_report import (
    NOTHING,
    READING,
    combinations_figure,
    summarize_mechanisms,
    tabulate_mechanisms,
    windows_figure,
)
from capray.common.plain_data import Row
from capray.common.theme import format_count
from capray.errors import duration_us, invalid_value
from capray.measures.readings import read
from capray.sweep.study_framework.measured_vs_published import FIRST, group_by
from capray.sweep.study_framework.study import all_answers_section, only_value

HINTS = "hints"
READ_REPAIR = "read repair"
ANTI_ENTROPY = "anti-entropy"
PARTS = (HINTS, READ_REPAIR, ANTI_ENTROPY)
WINDOWS = {
    "ci": ("10s", "3h"),
    "default": ("5s", "15s", "30s", "60s", "3h"),
    "full": ("2s", "5s", "10s", "15s", "30s", "60s", "120s", "300s", "3h"),
}
REPLICAS = 3
LEVELS = {"write_consistency": "ONE", "read_consistency": "QUORUM"}
NODES = 5
PARTITION = "majority"  # This topology separates the largest minority from the other nodes.
CUTS = {
    "ci": ("20s", "60s"),
    "default": ("2s", "10s", "20s", "60s", "120s"),
    "full": ("1s", "2s", "5s", "10s", "20s", "43s", "60s", "90s", "120s", "300s"),
}
WORKLOAD = {"rate": 4, "keys": 60, "key_distribution": "zipfian", "read_share": 0.7}
# Clients continue for AFTER_US after the heal, and the final reads follow QUIET_US later.
AFTER_US, QUIET_US = 20_000_000, 60_000_000
WATCHED_S = (AFTER_US + QUIET_US) // 1_000_000  # The time from the heal to the final reads.
# The metrics, each with the factor that converts it to the unit of its title.
MEASURES = (
    ("converged_share", 1.0),
    ("convergence_s", 1e-6),
    ("divergence_final", 1.0),
    ("divergence_area", 1.0),
    ("stale_reads_final", 1.0),
)
TITLES = {
    "converged_share": "fraction of trials that converged",
    "convergence_s": "time to converge (s)",
    "divergence_final": "fraction of replica pairs that differ",
    "divergence_area": "divergence over time (s)",
    "stale_reads_final": "stale final reads",
}


def options(parser: ArgumentParser) -> None:
    """Add the options for the hint windows and the repair interval."""
    help_text = (
        "A hint window to test. Repeat the option for several values. The default depends on "
        "--scale."
    )
    parser.add_argument("--window", action="append", default=[], help=help_text)
    parser.add_argument(
        "--repair-every",
        default="20s",
        help="The interval of anti-entropy repair in the variants that use it.",
    )


def sweep_of(
    given: Namespace, *, durations: Sequence[str] = (), nodes: Sequence[int] = (NODES,)
) -> Sweep:
    """Build a sweep of all combinations of the mechanisms, and of hints alone with each window.

    Raise InputError for an invalid duration or size.
    """
    size = only_value("nodes", nodes, "the figures compare the mechanisms in one cluster")
    if size < REPLICAS:
        raise invalid_value("nodes", size, f"at least {REPLICAS}, which is the replication factor")
    cuts = tuple(durations) or CUTS[given.scale]
    windows = tuple(given.window) or WINDOWS[given.scale]
    every = given.repair_every
    for field, lengths in (("durations", cuts), ("window", windows), ("repair_every", (every,))):
        for length in lengths:
            if not duration_us(length, field):
                raise invalid_value(field, length, "a duration above 0")
    combinations = (
        tuple(part for part, on in zip(PARTS, switches) if on)
        for switches in product((False, True), repeat=3)
    )
    return Sweep(
        name="repair-ablation",
        variants=(
            *(variant(" + ".join(parts) or NOTHING, parts, every) for parts in combinations),
            *(
                replace(
                    variant(f"hint window {length}", (HINTS,), every, max_hint_window=length),
                    about={"window": length},
                )
                for length in windows
            ),
        ),
        grids=(Grid(nodes=(size,), durations=cuts),),
        after_us=AFTER_US,
        base={"quiet_us": QUIET_US, "workload": WORKLOAD},
    )


def variant(label: str, parts: Sequence[str], repair_every: str, **more: Any) -> Variant:
    """Build a Cassandra variant in which only the repair mechanisms in `parts` are enabled."""
    settings = {
        **LEVELS,
        "replication_factor": REPLICAS,
        "hinted_handoff": HINTS in parts,
        "read_repair": "blocking" if READ_REPAIR in parts else "none",
        "anti_entropy_interval": repair_every if ANTI_ENTROPY in parts else "0s",
    }
    return Variant(label=label, policy="cassandra", settings={**settings, **more}, shape=PARTITION)


def answers(sweep: Sweep, rows: Sequence[Row]) -> list[Answer]:
    """Return each metric by configuration and partition duration, without published values."""
    answers: list[Answer] = []
    for configuration in sweep.variants:
        for cut in sorted(sweep.grids[0].durations, key=duration_us):
            trials = [
                row for row in rows if (row["label"], row["duration"]) == (configuration.label, cut)
            ]
            answers += [
                _answer(measure, scale, trials, configuration, cut)
                for measure, scale in MEASURES
                if trials
            ]
    return answers


def _answer(measure: str, scale: float, trials: list[Row], of: Variant, cut: str) -> Answer:
    values = [value_of(row, measure) for row in trials]
    about: dict[str, Any] = {"label": of.label, "cut": cut, "window": of.about.get("window")}
    place = f"{of.label}, partition {cut}"
    answer = answer_from(
        measure,
        values,
        place,
        scale=scale,
        metric_title=TITLES[measure],
        **about,
        trials=len(trials),
    )
    if measure == "convergence_s" and (never := [has_converged(it) for it in trials].count(False)):
        note = (
            f"{never} of {format_count(len(trials), 'trial')} did not converge within {WATCHED_S} s"
        )
        return replace(answer, left_out=note)
    return answer


def has_converged(row: Row) -> bool | None:
    """Return whether a trial converged before the final reads, or None if it could not tell."""
    time_us = read(row, "convergence_us").rank
    return None if time_us is None else time_us < AFTER_US + QUIET_US


def value_of(row: Row, measure: str) -> Any:
    """Return a trial's metric. Convergence counts only if it happened before the final reads."""
    if measure == "converged_share":
        return has_converged(row)
    if measure == "convergence_s":
        return row["convergence_us"] if has_converged(row) else None
    return row[measure]


def page(sweep: Sweep, rows: Sequence[Row], answers: list[Answer]) -> Page:
    """Build the report, which shows the mechanisms and hint windows that suffice for convergence."""
    cut = max((row["duration"] for row in rows), key=duration_us)
    longest = [row for row in rows if row["duration"] == cut]
    if any(has_converged(row) is None for row in longest):
        finding = "It is unknown which mechanisms suffice, because some trials could not tell."
        return Page(answer=finding, parts=[all_answers_section(answers)], reading=READING)
    by_label = group_by(longest, lambda row: row["label"])
    trials = {
        it.label: [value_of(row, "convergence_s") for row in by_label[it.label]]
        for it in sweep.variants
        if it.label in by_label
    }
    windows = {answer["label"] for answer in answers if answer["window"]}
    combinations = {label: own for label, own in trials.items() if label not in windows}
    figures = {}
    narrow = {}
    if combinations:
        figures["combinations"] = combinations_figure(answers, 2)
        narrow["combinations"] = combinations_figure(answers, 1)
    if windows:
        figures["windows"] = windows_figure(answers)
    return Page(
        answer=summarize_mechanisms(cut, combinations or trials, WATCHED_S),
        table=tabulate_mechanisms(cut, trials, WATCHED_S),
        figures=figures,
        narrow=narrow,
        parts=[
            all_answers_section(answers),
        ],
        reading=READING,
    )


STUDY = Study(
    question="Which mechanisms make Cassandra's replicas converge after a network partition?",
    sweep=sweep_of,
    options=options,
    spellings={"--cut": "durations"},
    answers=answers,
    page=page,
    seeds={"ci": 6, "default": 5, "full": 30},
    columns=(*FIRST, "label", "cut", "trials"),
)

if __name__ == "__main__":
    run_sweep_script(STUDY, __doc__)
