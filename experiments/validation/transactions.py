"""Do simulated transactions behave like those of a real PostgreSQL server?

The study repeats 54 measurements of PostgreSQL 15.18. They cover each isolation level, an
unresponsive client that holds locks, a network partition during COMMIT, reads at a standby, and
failover.

In the JSON output, `within` says whether the real median agrees with the simulated trials under the
rule in docs/validation.md. If it does not, `why` gives the cause if it is known.

Each trial repeats a real measurement. The scenarios are therefore beside the real values, in
capray/addons/validation/transactions/configurations.py. To see how a setting changes them, put
it into `SETTINGS` in a copy of this script. Changed trials are not compared with the real server.

    python experiments/validation/transactions.py --part silence COMMIT --engine local
    python experiments/validation/transactions.py --seeds 16 --json
"""

from argparse import ArgumentParser, Namespace
from typing import Any

from capray import Grid, Study, Sweep, Variant, run_sweep_script
from capray.addons.validation.real_comparison import ENOUGH_TRIALS
from capray.addons.validation.transactions.configurations import CONFIGURATIONS, Configuration
from capray.addons.validation.transactions.real_data import MEASURES
from capray.addons.validation.transactions.report import answers, page
from capray.addons.validation.transactions.trial_metrics import PARTS, row_of
from capray.sweep.study_framework.study import select_names

SETTINGS: dict[str, Any] = {}  # These replace the settings that the real server had.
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
    selected = {
        label: configuration
        for label, configuration in CONFIGURATIONS.items()
        if configuration.part in parts
    }
    return Sweep(
        name="transactions",
        variants=tuple(_variant(label, configuration) for label, configuration in selected.items()),
        grids=tuple(
            Grid(
                nodes=(configuration.nodes,),
                durations=(f"{configuration.seconds}s",),
                labels=(label,),
            )
            for label, configuration in selected.items()
        ),
        at_us=0,
        after_us=0,
    )


def _variant(label: str, configuration: Configuration) -> Variant:
    first, *others = configuration.base["clients"]
    base = {**configuration.base, "clients": [{**first, "name": configuration.part}, *others]}
    return Variant(
        label=label,
        policy="postgres",
        settings={"rejoin": "rewind", **configuration.settings, **SETTINGS},
        shape="none",
        base=base,
    )


STUDY = Study(
    question="Do simulated transactions behave like those of a real PostgreSQL server?",
    sweep=sweep_of,
    options=options,
    row_of=row_of,
    titles=MEASURES,
    answers=answers,
    page=page,
    seeds={"ci": ENOUGH_TRIALS, "default": ENOUGH_TRIALS, "full": 64},
    columns=("setting", "measure", "published", "simulated", "least", "most", "within", "why"),
    fixed=dict.fromkeys(
        ("durations", "nodes"),
        "each trial repeats a measurement of a real server (select measurements with --part)",
    ),
    engine="tasks",  # On actors, the default scale would take much longer than three minutes.
)

if __name__ == "__main__":
    run_sweep_script(STUDY, __doc__)
