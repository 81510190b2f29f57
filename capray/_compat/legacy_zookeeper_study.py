"""The figure of the study of ZooKeeper's minority, which version 0.1.0 offered as a function."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from capray.addons.builtin_studies.zookeeper.metrics import TITLES
from capray.plotting.study_reports.trial_ranges import RangePlot
from capray.sweep.study_framework.measured_vs_published import Answer

LINES = (
    ("follower_cut", "serves", "minority serves reads (leader in the majority)"),
    ("follower_cut", "stale", "maximum staleness of those reads"),
    ("leader_cut", "serves", "minority serves reads (leader in the minority)"),
    ("leader_cut", "leaderless", "write outage of the majority (leader in the minority)"),
)
READING = "<p>ZooKeeper detects a network partition after syncLimit x tickTime.</p>"


def figure(answers: Sequence[Answer]) -> Any:
    """Plot the metrics of each configuration."""
    headings = {metric: TITLES[metric] for _, metric, _ in LINES}
    return RangePlot(answers, headings, "ZooKeeper in a network partition", "").draw()
