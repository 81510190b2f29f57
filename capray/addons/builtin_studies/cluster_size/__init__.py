"""The study of whether a larger cluster survives a partition better."""

from capray.addons.builtin_studies.cluster_size.report import (
    FEW_HOSTS,
    RANDOM,
    REAL,
    THIRD_FEW_HOSTS,
    ZONE,
    Report,
    compare_real_trials,
    line_name,
)
from capray.addons.validation.differential.partition_sides import SIDES
from capray.addons.validation.policy_presets import AS_MEASURED

__all__ = [
    "AS_MEASURED",
    "FEW_HOSTS",
    "RANDOM",
    "REAL",
    "SIDES",
    "THIRD_FEW_HOSTS",
    "ZONE",
    "Report",
    "compare_real_trials",
    "line_name",
]
