"""Does the simulated Patroni fail over like real hosts?

The study repeats 14 measurements of three real Patroni 3.0.2 hosts under faults of 60 s. The libpq
clients know all hosts. They write 8 times per second on the majority side and 4 times per second
beside the old primary. One more client, which has no timeouts, writes once per second. The faults
and the settings are beside the real values, in capray/addons/validation/patroni/.

In the JSON output, `within` says whether the real median agrees with the simulated trials under the
rule in docs/validation.md. If it does not, `why` gives the cause if it is known.

    python experiments/validation/real_patroni.py --scale ci --engine local
    python experiments/validation/real_patroni.py --json
"""

from argparse import Namespace
from functools import partial
from typing import Any

from capray import Grid, Study, Sweep, Variant, run_sweep_script
from capray.addons.validation.patroni.answers import answers
from capray.addons.validation.patroni.real_data import (
    AT_S,
    LASTS_S,
    MEASURES,
    REAL,
    WATCHED_S,
    RealMeasurement,
)
from capray.addons.validation.patroni.trial_metrics import row_of
from capray.addons.validation.range_page import build_comparison_page
from capray.replica import SECOND
from capray.sweep.study_framework.measured_vs_published import group_by

# The metrics know the clients by these names. After a change of the clients or of BASE, the trials
# are not compared with the real hosts.
CLIENTS: list[dict[str, Any]] = [
    {"name": "majority", "beside": "majority", "count": 8},
    {"name": "old side", "beside": "minority", "count": 4},
    {"name": "patient", "beside": "majority", "settings": {"patient": True}},
]
OUTSIDE: list[dict[str, Any]] = [{**client, "beside": None} for client in CLIENTS]
BASE = {
    "workload": {"rate": 1, "read_share": 0.0, "keys": 5, "deadline": "2s"},
    "disk": "fsync-2ms",
    "clients": CLIENTS,
}
MEASURED = "measured: "  # The prefix of the labels.
QUICK = 3  # The scale ci repeats only this many measurements.


def repeat(real: RealMeasurement) -> Variant:
    """Return the configuration that repeats a real measurement."""
    return Variant(
        label=MEASURED + real.name,
        about={"real": real.name},
        policy="patroni",
        settings={**real.settings, **real.starts, "version": "3.0.2"},
        shape=real.shape,
        base={"faults": real.faults, **({"clients": OUTSIDE} if real.outside else {})},
    )


def sweep_of(given: Namespace) -> Sweep:
    """Build a sweep that repeats the real measurements."""
    runs = REAL[:QUICK] if given.scale == "ci" else REAL
    return Sweep(
        name="real-patroni",
        variants=tuple(map(repeat, runs)),
        grids=tuple(
            Grid(
                nodes=(nodes,),
                durations=(f"{LASTS_S}s",),
                labels=tuple(MEASURED + real.name for real in own),
            )
            for nodes, own in group_by(runs, lambda real: real.nodes).items()
        ),
        at_us=AT_S * SECOND,
        after_us=WATCHED_S * SECOND,
        base=BASE,
    )


STUDY = Study(
    question="Does the simulated Patroni fail over like real hosts?",
    sweep=sweep_of,
    row_of=row_of,
    titles=MEASURES,
    answers=answers,
    page=partial(build_comparison_page, "Patroni"),
    seeds={"ci": 4, "default": 16, "full": 64},
    columns=(
        *("system", "cut", "measure", "published", "simulated", "low", "high", "least", "most"),
        *("within", "why", "trials"),
    ),
    engine="tasks",  # On actors, the default scale would take much longer than three minutes.
    fixed=dict.fromkeys(
        ("durations", "nodes"),
        "each trial repeats a measurement of real servers (use `capray experiment postgres_failover`)",
    ),
)

if __name__ == "__main__":
    run_sweep_script(STUDY, __doc__)
