"""policies/rdbms"""

from capray._compat.imports import offers

__getattr__ = offers("capray.policies.rdbms", "replica")
