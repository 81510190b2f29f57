"""Does the simulated MongoDB fail over like real replica sets?

The study repeats failover measurements of real replica sets, both our own and published ones. The
scenarios are beside the real values, in capray/addons/validation/mongodb/.

In the JSON output, `within` says whether the real median agrees with the simulated trials under the
rule in docs/validation.md. If it does not, `why` gives the cause if it is known.

    python experiments/validation/real_mongodb.py --scale ci --engine local
    python experiments/validation/real_mongodb.py --only ours --json
"""

from argparse import ArgumentParser, Namespace

from capray import Grid, Study, Sweep, run_sweep_script
from capray.addons.validation.mongodb.real_data import AT_S, MEASURES, REAL, SOURCES
from capray.addons.validation.mongodb.real_runs import answers, page, repeat_real_run
from capray.addons.validation.mongodb.trial_metrics import row_of
from capray.replica import SECOND
from capray.sweep.study_framework.measured_vs_published import group_by
from capray.sweep.study_framework.study import select_names

QUICK = "real-rock"  # The source that runs at the scale ci.
AFTER_S = 25  # The client continues for this long after the fault.


def options(parser: ArgumentParser) -> None:
    """Add the option that selects the sources of the measurements."""
    parser.add_argument(
        "--only",
        nargs="+",
        help=f"Repeat only the measurements of these sources: {', '.join(SOURCES)}. The default is "
        f"all sources, or {QUICK} at the scale ci.",
    )


def sweep_of(given: Namespace) -> Sweep:
    """Build a sweep that repeats the measurements of the selected sources."""
    only = select_names("only", given.only or [QUICK] * (given.scale == "ci"), list(SOURCES))
    runs = [real for real in REAL if real.source in only]
    points = group_by(runs, lambda real: (5 if real.fault == "two" else 3, real.lasts_s + 1))
    return Sweep(
        name="real-mongodb",
        variants=tuple(map(repeat_real_run, runs)),
        grids=tuple(
            Grid(nodes=(nodes,), durations=(f"{seconds}s",), labels=tuple(it.name for it in own))
            for (nodes, seconds), own in points.items()
        ),
        at_us=AT_S * SECOND,
        after_us=AFTER_S * SECOND,
    )


STUDY = Study(
    question="Does the simulated MongoDB fail over like real replica sets?",
    sweep=sweep_of,
    options=options,
    row_of=row_of,
    titles=MEASURES,
    answers=answers,
    page=page,
    seeds={"ci": 2, "default": 16, "full": 16},
    engine="tasks",  # On actors, the default scale would take much longer than three minutes.
    fixed=dict.fromkeys(
        ("durations", "nodes"),
        "each trial repeats a measurement of real servers (use `capray experiment mongodb`)",
    ),
)

if __name__ == "__main__":
    run_sweep_script(STUDY, __doc__)
