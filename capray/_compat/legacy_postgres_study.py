"""The parts of the PostgreSQL study's report that version 0.1.0 offered as functions."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from capray.addons.builtin_studies.postgres_failover.real_data import MEASURES
from capray.plotting.study_reports.trial_ranges import RangePlot
from capray.sweep.study_framework.measured_vs_published import Answer
from capray.sweep.study_framework.page_content import Part
from capray.sweep.study_framework.study import build_mismatch_section

READING = "<p>Each row is one configuration under the same network partition.</p>"


def mismatch_section(beside: list[Answer], hosts: Mapping[str, str] = {}) -> Part:
    """Build the report section on the real medians that differ from the simulation.

    `hosts` maps the label of a variant to the name of its real measurement.
    """

    def place(answer: Answer) -> str:
        return hosts.get(answer["system"]) or str(answer["system"]).removeprefix("measured: ")

    return build_mismatch_section("real hosts", beside, MEASURES, place)


def figure(marks: dict[tuple[str, str], Answer], cut: str) -> Any:
    """Plot each configuration's write outage and lost writes in a partition of length `cut`."""
    headings = {metric: MEASURES[metric] for metric in ("gap_majority", "lost")}
    title = "PostgreSQL in a network partition"
    return RangePlot(list(marks.values()), headings, title, f"The partition lasts {cut}.").draw()
