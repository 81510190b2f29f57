"""Do simulated transactions behave like those of a real PostgreSQL server?

The study repeats 54 measurements of PostgreSQL 15.18. They cover each isolation level, an
unresponsive client that holds locks, a network partition during COMMIT, reads at a standby, and
failover.

In the JSON output, `within` says whether the real median lies in the range of the simulated trials,
rounded to the same precision. If the median lies outside the range of 16 trials, `why` gives the
reason.

    python experiments/transactions.py --part silence COMMIT --engine local
    python experiments/transactions.py --seeds 16 --json
"""

from __future__ import annotations

from argparse import ArgumentParser, Namespace
from collections.abc import Sequence

from capray.studies.framework.measured_vs_published import Answer, answer_from_summary, group_by
from capray.studies.framework.page import Page
from capray.studies.framework.study import (
    Study,
    all_answers_section,
    build_mismatch_section,
    select_names,
)
from capray.studies.transactions.real_data import MEASURES, MEDIANS, NEVER, WHY
from capray.studies.transactions.setups import SETUPS, Setup
from capray.studies.transactions.trial_metrics import PARTS, row_of
from capray.sweep.grid import Grid, Sweep, Variant
from capray.sweep.results import Row
from capray.sweep.stats import summarize

QUICK = ("silence",)  # The parts that run at scale ci.


def options(parser: ArgumentParser) -> None:
    """Add the option that selects the parts of the study."""
    help_text = (
        f"Run only these parts: {', '.join(PARTS)}. The default is all parts, or "
        f"{', '.join(QUICK)} at scale ci."
    )
    parser.add_argument("--part", nargs="+", help=help_text)


def sweep_of(given: Namespace) -> Sweep:
    """Build a sweep in which each configuration has its own duration and faults."""
    parts = select_names(
        "part", given.part or (QUICK if given.scale == "ci" else None), list(PARTS)
    )
    selected = {label: setup for label, setup in SETUPS.items() if setup.part in parts}
    return Sweep(
        name="transactions",
        variants=tuple(_variant(label, setup) for label, setup in selected.items()),
        grids=tuple(
            Grid(nodes=(setup.nodes,), durations=(f"{setup.seconds}s",), labels=(label,))
            for label, setup in selected.items()
        ),
        at_us=0,
        after_us=0,
    )


def _variant(label: str, setup: Setup) -> Variant:
    first, *others = setup.base["clients"]
    base = {**setup.base, "clients": [{**first, "name": setup.part}, *others]}
    return Variant(label=label, policy="postgres", settings=setup.settings, shape="none", base=base)


def answers(sweep: Sweep, rows: Sequence[Row]) -> list[Answer]:
    """Compare each median of the real server with the simulated trials."""
    groups = group_by(rows, lambda row: row["label"])
    return [
        _answer(label, measure, real, [row[measure] for row in groups[label]])
        for label, medians in MEDIANS.items()
        for measure, real in medians.items()
        if label in groups
    ]


def _answer(label: str, measure: str, real: str, trials: list[float | None]) -> Answer:
    digits = len(real.partition(".")[2])
    values = [round(value, digits) for value in trials if value is not None]
    least, most = min(values, default=None), max(values, default=None)
    if real == NEVER:
        within = None in trials
    else:
        within = bool(values) and min(values) <= float(real) <= max(values)
    why = None if within else WHY.get((label, measure))
    about = {"setting": label, "least": least, "most": most, "trials": len(trials), "why": why}
    published = real if real == NEVER else float(real)
    summary = summarize(values)._replace(nulls=len(trials) - len(values))
    return answer_from_summary(measure, summary, label, published, within, **about)


def page(sweep: Sweep, rows: Sequence[Row], answers: list[Answer]) -> Page:
    """Build the report, which counts the matching medians and explains the others."""
    within = sum(bool(answer.within) for answer in answers)
    differs = build_mismatch_section(
        "a real server", answers, MEASURES, lambda answer: answer["setting"], 4
    )
    return Page(
        answer=(
            f"Of {len(answers)} medians measured on a real PostgreSQL server, <b>{within}</b> "
            "lie within the range of the simulated trials."
        ),
        parts=[*([differs] if within < len(answers) else []), all_answers_section(answers)],
    )


STUDY = Study(
    question="Do simulated transactions behave like those of a real PostgreSQL server?",
    sweep=sweep_of,
    options=options,
    row_of=row_of,
    answers=answers,
    page=page,
    seeds={"ci": 2, "default": 16, "full": 64},
    columns=("setting", "measure", "published", "simulated", "least", "most", "within", "why"),
    on_actors="sample",
)
