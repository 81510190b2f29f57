"""A section of the Kafka study's report that version 0.1.0 offered as a function."""

from __future__ import annotations

from capray.addons.builtin_studies.kafka_cuts.real_data import MEASURES
from capray.sweep.study_framework.measured_vs_published import Answer
from capray.sweep.study_framework.page_content import Part
from capray.sweep.study_framework.study import build_mismatch_section


def mismatch_section(found: list[Answer]) -> Part:
    """Build the report section on the real medians that differ from the simulation."""
    return build_mismatch_section(
        "a real Kafka cluster", found, MEASURES, lambda answer: answer.place
    )
