"""Repeat the measurements of real MongoDB replica sets, and compare the trials with them."""

from collections.abc import Sequence
from html import escape

from msgspec.structs import replace

from capray.addons.validation.mongodb.real_data import (
    AT_S,
    FAULTS,
    MEASUREMENTS,
    REAL,
    SOURCES,
    RealMeasurement,
)
from capray.addons.validation.mongodb.trial_metrics import read_metric
from capray.addons.validation.range_page import build_comparison_page
from capray.addons.validation.real_comparison import compare_if_measured
from capray.common.plain_data import Row
from capray.sweep.grid import Sweep, Variant
from capray.sweep.study_framework.measured_vs_published import Answer, group_by
from capray.sweep.study_framework.page_content import Page, Part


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


def answers(sweep: Sweep, rows: Sequence[Row]) -> list[Answer]:
    """Compare each real value with the trials that repeat its measurement."""
    trials = group_by(rows, lambda row: str(row["label"]))
    return [
        compare_if_measured(
            MEASUREMENTS,
            MEASUREMENTS.named(real.name),
            metric,
            trials[real.name],
            [read_metric(row, metric) for row in trials[real.name]],
            source=real.source,
        )
        for real in REAL
        if real.name in trials
        for metric in real.measured
    ]


def page(sweep: Sweep, rows: Sequence[Row], found: list[Answer]) -> Page:
    """Build the report, which also says how each source measured."""
    used = dict.fromkeys(answer["source"] for answer in found)
    methods = "".join(f"<p>{escape(SOURCES[name].description)}.</p>" for name in used)
    compared = build_comparison_page("MongoDB", sweep, rows, found)
    return replace(compared, parts=[*compared.parts, Part("The real runs", methods)])
