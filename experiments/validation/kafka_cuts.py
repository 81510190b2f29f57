"""How long is Kafka's write outage in a network partition, and how many acknowledged writes are
lost?

The study simulates the relevant producer and topic settings under 25 faults, and compares the
results with measurements of a real Kafka 4.1.1 cluster. In the JSON output, `within` says whether
the real median agrees with the simulated trials under the rule in docs/validation.md. If it does
not, `why` gives the cause if it is known.

Each trial repeats a real measurement. The faults (`EVENTS`) and the settings (`SETTINGS`) are
therefore beside the real values, in capray/addons/validation/kafka_cuts/real_data.py. To try
other settings or faults, use `capray sweep --policy kafka`, or edit a copy of kafka.py.

    python experiments/validation/kafka_cuts.py --seeds 16
    python experiments/validation/kafka_cuts.py --only leader_30 links_60 --json
"""

from argparse import ArgumentParser, Namespace
from collections.abc import Iterable
from typing import Any

from capray import Grid, Study, Sweep, Variant, run_sweep_script
from capray.addons.validation.kafka_cuts.real_data import (
    AT_S,
    EVENTS,
    MEASURES,
    REAL,
    SETTINGS,
    ClientTopicConfig,
    FaultCase,
    RealMeasurement,
)
from capray.addons.validation.kafka_cuts.report import Report
from capray.addons.validation.kafka_cuts.trial_metrics import answers, row_of
from capray.addons.validation.policy_presets import AS_MEASURED
from capray.errors import invalid_value
from capray.replica import SECOND
from capray.sweep.study_framework.measured_vs_published import group_by

QUICK = ("leader_10", "leader_30")  # The faults that run at the scale ci.
FEATURED = "leader_30"  # The fault with which the table and the plot begin, if it was simulated.
# The requests per second of a producer that waits for each response, of a producer that does not
# wait, and of a consumer.
WRITE_RATE, FLOW_RATE, POLL_RATE = 5.0, 200.0, 50.0
PLACES = ("out", "min", "maj")  # A client is outside, beside the minority or beside the majority.


def options(parser: ArgumentParser) -> None:
    """Add the option that selects the faults."""
    parser.add_argument(
        "--only",
        nargs="+",
        help=(
            f"Run only these faults. The default is all faults, or {' and '.join(QUICK)} at "
            "scale ci."
        ),
    )


def _clients(
    event: FaultCase, setting: ClientTopicConfig, measures: Iterable[str]
) -> list[dict[str, Any]]:
    """Return the producers and consumers that the real run used to measure these metrics."""
    sides = dict(zip(PLACES, (-1, *event.sides)))
    clients: list[dict[str, Any]] = []
    for measure in measures:
        metric_kind, _, place = measure.partition("_")
        if metric_kind in ("gap", "news"):
            writes = {"read_share": 0.0, "rate": FLOW_RATE if setting.flow else WRITE_RATE}
            load = writes if metric_kind == "gap" else {"read_share": 1.0, "rate": POLL_RATE}
            beside = None if sides[place] < 0 else sides[place]
            clients.append(
                {"name": measure, "beside": beside, "settings": dict(setting.client), **load}
            )
    return clients


def _variant(real: RealMeasurement) -> Variant:
    event, setting = EVENTS[real.event], SETTINGS[real.setting]
    faults = [
        {"at_us": int((AT_S + at) * SECOND), "for_us": int(lasts * SECOND), **what}
        for at, lasts, what in event.faults
    ]
    patience = event.run_s - 50 if event.run_s > 200 else 65
    load = {
        "rate": 20,  # The clients' own rates replace this one.
        "keys": 1,
        "deadline": f"{patience}s",
        "arrivals": "even" if setting.flow else "blocking",
    }
    return Variant(
        label=real.name,
        policy="kafka",
        settings={**AS_MEASURED["kafka"], **event.settings, **setting.topic},
        shape="none",
        base={"faults": faults, "clients": _clients(event, setting, real.ranges), "workload": load},
        about={"event": real.event, "setting": real.setting},
    )


def sweep_of(given: Namespace) -> Sweep:
    """Build a sweep of the measured Kafka configurations under the faults that the options
    select.
    """
    only = given.only or (QUICK if given.scale == "ci" else EVENTS)
    for name in only:
        if name not in EVENTS:
            raise invalid_value("only", name, f"one of {', '.join(EVENTS)}")
    wanted = [real for real in REAL if real.event in only]
    sizes = group_by(wanted, lambda real: (EVENTS[real.event].nodes, EVENTS[real.event].run_s))
    grids = [
        Grid(
            nodes=(nodes,),
            durations=(f"{run - AT_S}s",),
            labels=tuple(measurement.name for measurement in group),
        )
        for (nodes, run), group in sizes.items()
    ]
    return Sweep(
        name="kafka-cuts",
        variants=tuple(map(_variant, wanted)),
        grids=tuple(grids),
        at_us=AT_S * SECOND,
        after_us=0,
    )


REPORT = Report(featured=FEATURED)
STUDY = Study(
    question="How long is Kafka unavailable in a network partition, and how many writes does it lose?",
    sweep=sweep_of,
    options=options,
    row_of=row_of,
    titles=MEASURES,
    answers=answers,
    page=REPORT.page,
    seeds={"ci": 2, "default": 16, "full": 16},
    columns=(
        *("event", "setting", "measure", "published", "simulated", "low", "high", "least", "most"),
        *("within", "why", "trials"),
    ),
    engine="tasks",  # On actors, the default scale would take much longer than three minutes.
    fixed=dict.fromkeys(
        ("durations", "nodes"),
        "each trial repeats a measurement of a real cluster (select faults with --only, "
        "or use `capray sweep --policy kafka`)",
    ),
)

if __name__ == "__main__":
    run_sweep_script(STUDY, __doc__)
