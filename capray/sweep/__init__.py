"""Many trials as one table: the grid, the results directory, intervals over seeds, two tables
compared.
"""

from capray._compat.imports import offers

__getattr__ = offers("capray.sweep", "grid", "run")
