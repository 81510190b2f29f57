"""studies/pbs"""

from capray._compat.imports import offers

__getattr__ = offers("capray.studies.pbs", "batch")
