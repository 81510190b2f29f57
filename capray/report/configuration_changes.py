"""Reduce the compared points of two results to one change for each configuration and metric."""

from __future__ import annotations

from collections.abc import Sequence
from enum import IntEnum
from statistics import fmean
from typing import NamedTuple

from capray.report.change_size import censored_change, change_sizer
from capray.sweep.comparison.point_differences import SIDES, Line, is_significant

REGRESSION_WEIGHT = 2  # A regression ranks with an improvement of twice its size.


class Evidence(IntEnum):
    """The evidence for a change, from the weakest to the strongest."""

    UNDECIDED = 0
    EVERY_PAIR = 1
    SIGNIFICANT = 2
    NEW_ANOMALY = 3


class ConfigurationChange(NamedTuple):
    """The change of one metric in one direction, over the points of a configuration that show it.

    `line` is a row as from `compare_rows`, with the means and the counts of those points.
    """

    line: Line
    evidence: Evidence
    changed_points: int
    all_points: int


def configuration_of(line: Line) -> str:
    """Return the label of a compared point without the values of its axes."""
    return str(line.get("configuration", line["label"]))


def evidence_of(line: Line) -> Evidence:
    """Return the strongest evidence for the change at one point."""
    if line.get("new_anomaly"):
        return Evidence.NEW_ANOMALY
    if is_significant(line):
        return Evidence.SIGNIFICANT
    return Evidence.EVERY_PAIR if line.get("in_every_pair") else Evidence.UNDECIDED


def summarize_changes(
    table: Sequence[Line], changed: Sequence[Line]
) -> dict[str, list[ConfigurationChange]]:
    """Group the rows `changed` of `table` by configuration, with the most important ones first.

    Rises and falls stay apart, so that they cannot cancel out. An undecided point is left out if
    other points decide the same change.
    """
    points: dict[str, set[object]] = {}
    for line in table:
        place = line["label"], line["nodes"], line["duration"]
        points.setdefault(configuration_of(line), set()).add(place)
    groups: dict[tuple[str, str, bool, bool], list[Line]] = {}
    for line in changed:
        censoring = censored_change(line)
        has_risen = (censoring or line["difference"] or 0) > 0
        key = configuration_of(line), line["measure"], bool(censoring), has_risen
        groups.setdefault(key, []).append(line)
    changes = [_merge_points(lines, len(points[key[0]])) for key, lines in groups.items()]
    size = change_sizer(table)

    def importance(change: ConfigurationChange) -> tuple[int, bool, float]:
        anomaly_rank, _, magnitude = size(change.line)
        weight = 1 if change.line["worse"] is False else REGRESSION_WEIGHT
        extent = change.changed_points / change.all_points
        return anomaly_rank, change.evidence > Evidence.UNDECIDED, weight * extent * magnitude

    by_configuration: dict[str, list[ConfigurationChange]] = {}
    for change in sorted(changes, key=importance, reverse=True):
        by_configuration.setdefault(configuration_of(change.line), []).append(change)
    return by_configuration


def _merge_points(lines: Sequence[Line], all_points: int) -> ConfigurationChange:
    """Average the decided points, or else all. The evidence must hold for each averaged point."""
    decided = [line for line in lines if evidence_of(line) > Evidence.UNDECIDED] or lines
    evidence = max(map(evidence_of, decided))
    lines = [line for line in decided if evidence_of(line) == evidence]
    in_every_pair = [line for line in decided if line.get("in_every_pair")]
    if evidence == Evidence.SIGNIFICANT and len(in_every_pair) > len(lines):
        lines = in_every_pair
        evidence = Evidence.EVERY_PAIR
    merged = dict(lines[0])
    for key in (*SIDES, "difference"):
        values = [line[key] for line in lines if line[key] is not None]
        merged[key] = fmean(values) if values else None
    for key in merged:
        if key.endswith(("_total", "_censored", "_omitted")):
            merged[key] = sum(line[key] for line in lines)
    return ConfigurationChange(merged, evidence, len(lines), all_points)
