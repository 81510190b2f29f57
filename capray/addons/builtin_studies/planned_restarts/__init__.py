"""The study of what a planned restart costs, compared with a kill."""

from capray.addons.builtin_studies.planned_restarts.report import CLEAN_STOP, KILL, Database, Report
from capray.addons.validation.policy_presets import AS_MEASURED
from capray.sweep.specification.selection import select_configurations

__all__ = ["AS_MEASURED", "CLEAN_STOP", "KILL", "Database", "Report", "select_configurations"]
