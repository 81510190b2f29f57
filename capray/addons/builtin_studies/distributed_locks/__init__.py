"""The code that measures and reports the trials of experiments/locks.py."""

from capray.addons.builtin_studies.distributed_locks.metrics import answers, row_of
from capray.addons.builtin_studies.distributed_locks.report import page
from capray.addons.validation.policy_presets import AS_MEASURED
from capray.errors import invalid_value
from capray.sweep.study_framework.study import only_value

__all__ = ["AS_MEASURED", "answers", "invalid_value", "only_value", "page", "row_of"]
