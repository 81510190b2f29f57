"""Where trials run: in this process, in Ray tasks, on Ray actors, or driven by hand."""

from capray._compat.imports import offers

__getattr__ = offers("capray.engines", "engine", "trial_jobs")
