"""Summarize the trials of experiments/validation/real_servers.py, and report how they match the real runs."""

from collections.abc import Sequence
from math import comb
from statistics import median
from typing import Any

from msgspec.structs import replace

from capray.addons.validation.findings import conclude_agreement
from capray.addons.validation.real_comparison import (
    compare_measurement,
    describe_real_agreement,
    judge_measurement,
    summarize_trials,
)
from capray.addons.validation.real_server_runs.data import (
    MEASUREMENTS,
    Spread,
    index_measurements,
    repeat_measurement,
)
from capray.addons.validation.real_server_runs.figure import READING, figure, name_of
from capray.addons.validation.real_server_runs.metrics import read_metric
from capray.common.plain_data import Row
from capray.measures.readings import combine
from capray.summaries.study_ranges import Values, describe_trials, format_rounded
from capray.sweep.grid import Sweep
from capray.sweep.study_framework.measured_vs_published import (
    Answer,
    intervals_overlap,
    tabulate_answers,
    word_answer,
)
from capray.sweep.study_framework.page_content import Page
from capray.sweep.study_framework.study import all_answers_section, build_mismatch_section
from capray.sweep.study_framework.trial_readings import number_of

AFTER_S = 20  # How long the clients continue after the heal.


def answer_of(
    about: dict[str, Any] | str, cut: str, measure: str, rows: list[Row], published: Spread | None
) -> Answer:
    """Summarize one metric for one system, variant and duration, and compare it with the real runs."""
    if isinstance(about, str):  # The argument is a variant's label.
        system, _, variant = about.partition(" ")
    else:
        system, variant = about["system"], about["variant"]
    simulated = [read_metric(row, measure) for row in rows]
    place = f"{system} {variant}, cut {cut}"
    if published:
        real = index_measurements()[system, variant]
        answer = compare_measurement(MEASUREMENTS, real, measure, simulated, place)
    else:
        answer = summarize_trials(MEASUREMENTS, measure, simulated, place)
    values = sorted(value for value in map(number_of, simulated) if value is not None)
    middle, (low, high) = median(values) if values else None, median_interval(values)
    readings = answer.readings
    if answer.bound:  # An answer's reading is that of its value, which is the median here.
        readings = (combine(simulated, median),)
        low = high = None
    apart = False
    if published and low is not None and high is not None:
        apart = not intervals_overlap(low, high, published.least, published.most)
    details = {
        "published_low": published and published.least,
        "published_high": published and published.most,
        "system": system,
        "variant": variant,
        "cut": cut,
        "apart": apart,
        **repeat_run_columns(system, variant, measure, simulated, published is not None),
    }
    # This study reports the median of the trials, because the real values are medians too.
    return replace(
        answer,
        simulated=middle,
        low=low,
        high=high,
        readings=readings,
        about=details | answer.about,
    )


def repeat_run_columns(
    one: str,
    variant: str,
    measure: str,
    simulated: Values | float | None,
    comparable: bool,
) -> dict[str, Any]:
    """Return an answer's `again*` fields, which are None if there were no additional real runs.

    `simulated` is the list of the trials' values, or the value of a single trial.
    """
    names = ("again", "again_low", "again_high", "again_runs", "again_within")
    measured = repeat_measurement(one, variant, measure) if comparable else None
    if measured is None:
        return dict.fromkeys(names)
    (runs, spread), again = measured, index_measurements(repeated=True)[one, variant]
    trials = simulated if isinstance(simulated, Sequence) else [simulated]
    within = judge_measurement(MEASUREMENTS, again, measure, trials)
    return dict(zip(names, (*spread, runs, within)))


def median_interval(ordered: list[float]) -> tuple[float | None, float | None]:
    """Return the 95% confidence interval of the median of sorted values, from order statistics.

    The interval is the narrowest symmetric pair of ranks with that coverage. With 2 to 5 values it
    is their range, and with fewer values both ends are None.
    """
    n, rank, tail = len(ordered), 0, 0
    while rank < n // 2 and 40 * (tail + comb(n, rank)) <= 2**n:
        tail += comb(n, rank)
        rank += 1
    rank = max(rank - 1, 0)
    return (ordered[rank], ordered[-1 - rank]) if n > 1 else (None, None)


HEADINGS = {"maj_gap_w": "write outage (s)", "stale": "stale reads", "lost_acked": "lost writes"}


def _format_medians(answer: Answer) -> str:
    """Format the simulated median, followed by the real median in brackets if there is one."""
    has_text = answer.simulated is not None or answer.bound
    simulated = word_answer(answer, format_rounded) if has_text else "n/a"
    real = "" if answer.published is None else f" [{format_rounded(answer.published)}]"
    return answer.with_left_out(simulated + real)


def _format_seconds(seconds: float) -> str:
    return f"{format_rounded(seconds)} s"


def describe_comparison(answers: Sequence[Answer]) -> str:
    """Count the verdicts, and give the largest error of the write outage, or else its maximum."""
    sentences = [
        conclude_agreement(answers),
        describe_real_agreement(answers) or "No real server was measured in this scenario.",
    ]
    outages = [
        answer
        for answer in answers
        if answer.measure == "maj_gap_w" and answer.simulated is not None
    ]
    if compared := [answer for answer in outages if answer.published is not None]:
        worst = max(compared, key=lambda answer: abs(answer.simulated - answer.published))
        sentences.append(
            "The median write outage on the majority side was furthest "
            f'off for "{name_of(worst, False)}", with '
            f"{word_answer(worst, _format_seconds)} in the simulation and "
            f"{format_rounded(worst.published)} s on real servers."
        )
    elif outages:
        worst = max(outages, key=lambda answer: answer["most"])
        sentences.append(
            f"The longest write outage on the majority side until {AFTER_S} s after the heal was "
            f"{'at least ' if worst.bound else ''}{_format_seconds(worst['most'])} "
            f"({name_of(worst, True)})."
        )
    return " ".join(filter(None, [*sentences, describe_trials(answers)]))


def page(sweep: Sweep, rows: Sequence[Row], answers: Sequence[Answer]) -> Page:
    """Build the report of the comparison with real servers."""
    differences = build_mismatch_section(
        "real servers", answers, MEASUREMENTS.titles, lambda answer: answer["measurement"], 3
    )
    several = len({answer["cut"] for answer in answers}) > 1
    is_compared = any(answer.published is not None for answer in answers)
    return Page(
        answer=describe_comparison(answers),
        table=tabulate_answers(
            answers,
            HEADINGS,
            lambda answer: name_of(answer, several),
            "simulated median" + " [real median]" * is_compared,
            _format_medians,
        ),
        figures={"real_servers": figure(answers, 3)},
        narrow={"real_servers": figure(answers, 1)},
        parts=[differences, all_answers_section(answers)],
        reading=READING if is_compared else "",
    )
