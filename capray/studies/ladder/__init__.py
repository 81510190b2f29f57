"""studies/ladder"""

from capray._compat.imports import offers

__getattr__ = offers("capray.studies.ladder", "trial")
