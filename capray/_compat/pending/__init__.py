"""Old names that are kept in one file for each area of the package while that area is restructured.

A file can define `MOVED`, `GIVEN_AWAY`, `RENAMED` and `VALUES` in the form of the main tables.
"""

import os
from importlib import import_module

from capray._compat.moved_definitions import GIVEN_AWAY
from capray._compat.moved_modules import MOVED
from capray._compat.removed_constants import VALUES
from capray._compat.renamed import RENAMED

for _file in sorted(os.listdir(os.path.dirname(__file__))):
    if not _file.startswith("_"):
        _tables = vars(import_module(f"{__name__}.{_file.partition('.')[0]}"))
        MOVED.update(_tables.get("MOVED", {}))
        for _module, _holders in _tables.get("GIVEN_AWAY", {}).items():
            GIVEN_AWAY[_module] = (*GIVEN_AWAY.get(_module, ()), *_holders)
        for _module, _names in _tables.get("RENAMED", {}).items():
            RENAMED.setdefault(_module, {}).update(_names)
        for _module, _values in _tables.get("VALUES", {}).items():
            VALUES.setdefault(_module, {}).update(_values)
