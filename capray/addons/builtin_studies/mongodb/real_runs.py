"""Repeat the measurements of real MongoDB replica sets, and compare the trials with them."""

from collections.abc import Sequence

from capray.addons.builtin_studies.mongodb.real_data import (
    AT_S,
    FAULTS,
    MEASUREMENTS,
    MEASURES,
    SOURCES,
    RealMeasurement,
)
from capray.addons.builtin_studies.mongodb.trial_metrics import read_metric
from capray.addons.validation.real_comparison import compare_if_measured, explain_difference
from capray.common.plain_data import Row
from capray.summaries.study_ranges import format_range
from capray.sweep.grid import Variant
from capray.sweep.study_framework.measured_vs_published import Answer


def repeat_real_run(real: RealMeasurement) -> Variant:
    """Return the configuration that repeats a real measurement."""
    source, fault = SOURCES[real.source], FAULTS[real.fault][1]
    when = {"at": f"{AT_S}s", "for": f"{real.lasts_s}s"}
    planned = {} if fault else {"step_down_at": when["at"]}
    writer = {"name": "writer", "settings": {**source.client, **real.settings(of_client=True)}}
    load = {"keys": 1, "read_share": 0.0, "deadline": "90s", "arrivals": "blocking"}
    return Variant(
        label=real.name,
        policy="mongodb",
        settings={**real.settings(of_client=False), **planned},
        shape="none",
        base={
            "faults": [{**fault, **when}] if fault else [],
            "clients": [writer],
            "workload": {**load, "rate": source.rate},
        },
    )


def compare_with_real(real: RealMeasurement, measure: str, rows: list[Row]) -> Answer:
    """Compare one real value with the trials that repeat its measurement."""
    measurement = MEASUREMENTS.named(real.name)
    simulated = [read_metric(row, measure) for row in rows]
    return compare_if_measured(
        MEASUREMENTS, measurement, measure, rows, simulated, source=real.source
    )


def tabulate_real_vs_simulated(
    found: Sequence[Answer], source: str
) -> tuple[Sequence[str], list[Sequence[str]]]:
    """Return the headings and rows that compare one source's measurements with the simulation."""
    lines: list[Sequence[str]] = []
    for answer in found:
        if answer.published is not None and answer.about.get("source") == source:
            fault = answer.place.partition(": ")[2]
            lines.append(
                (
                    fault,
                    MEASURES[answer.measure],
                    f"{answer.published:g}",
                    format_range(answer),
                    explain_difference(answer),
                )
            )
    return ("fault", "metric", "real", "simulated range", "cause of a difference"), lines
