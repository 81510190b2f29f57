"""The code that measures and reports the trials of experiments/zookeeper_minority.py."""

from capray.addons.builtin_studies.zookeeper.finding import LEADER_SIDES
from capray.addons.builtin_studies.zookeeper.metrics import (
    LIMIT,
    MEASURED_CUT,
    MEASURED_PHASE,
    SERVES,
    TICK,
    TITLES,
    row_of,
)
from capray.addons.builtin_studies.zookeeper.report import Report
from capray.addons.validation.real_comparison import RECOVERY_TITLES
from capray.errors import invalid_value, show_us
from capray.sweep.study_framework.partition_options import partition_seconds, require_two_sides
from capray.sweep.study_framework.study import only_value

__all__ = [
    "LEADER_SIDES",
    "LIMIT",
    "MEASURED_CUT",
    "MEASURED_PHASE",
    "RECOVERY_TITLES",
    "SERVES",
    "TICK",
    "TITLES",
    "Report",
    "invalid_value",
    "only_value",
    "partition_seconds",
    "require_two_sides",
    "row_of",
    "show_us",
]
