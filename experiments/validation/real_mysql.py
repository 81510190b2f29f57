"""Does the simulated MySQL behave like real servers in a partition or a crash?

The study repeats measurements of real MySQL 8.4.2 servers: InnoDB's transactions on one server,
replicas, and Group Replication. In those measurements, a write that was later lost still ends an
outage. The scenarios are beside the real values, in capray/addons/validation/mysql/.

In the JSON output, `within` says whether the real median agrees with the simulated trials under the
rule in docs/validation.md. If it does not, `why` gives the cause if it is known.

    python experiments/validation/real_mysql.py --scale ci --engine local
    python experiments/validation/real_mysql.py --only group --json
"""

from argparse import ArgumentParser, Namespace
from functools import partial

from capray import Study, Sweep, run_sweep_script
from capray.addons.validation.mysql.real_data import MEASUREMENTS, METRICS, REAL
from capray.addons.validation.mysql.trial_metrics import measure_trial, read_metric
from capray.addons.validation.range_page import build_comparison_page
from capray.addons.validation.real_comparison import compare_by_label
from capray.sweep.study_framework.study import select_names

PARTS = ("innodb", "replicas", "group")
QUICK = "replicas"  # The part that runs at the scale ci.


def options(parser: ArgumentParser) -> None:
    """Add the option that selects parts of the study."""
    parser.add_argument(
        "--only",
        nargs="+",
        help=f"Run only these parts: {', '.join(PARTS)}. The default is all parts, or {QUICK} at "
        "the scale ci.",
    )


def sweep_of(given: Namespace) -> Sweep:
    """Build a sweep that repeats the real runs of the selected parts."""
    only = select_names("only", given.only or [QUICK] * (given.scale == "ci"), PARTS)
    variants, grids = zip(*(run.repeat() for run in REAL if run.part in only))
    return Sweep(name="real-mysql", variants=variants, grids=grids, at_us=0, after_us=0)


STUDY = Study(
    question="Does the simulated MySQL behave like real servers?",
    sweep=sweep_of,
    options=options,
    row_of=measure_trial,
    titles=METRICS,
    answers=partial(compare_by_label, MEASUREMENTS, read_metric),
    page=partial(build_comparison_page, "MySQL"),
    seeds={"ci": 2, "default": 16, "full": 16},
    engine="tasks",  # On actors, the default scale would take much longer than three minutes.
    fixed=dict.fromkeys(
        ("durations", "nodes"),
        "each trial repeats a measurement of real servers (use `capray experiment mysql`)",
    ),
)

if __name__ == "__main__":
    run_sweep_script(STUDY, __doc__)
