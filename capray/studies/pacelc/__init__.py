"""studies/pacelc"""

from capray._compat.imports import offers

__getattr__ = offers("capray.studies.pacelc", "trials")
