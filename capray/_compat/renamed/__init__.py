"""The old names of renamed functions, classes and constants.

`RENAMED` maps the module that holds a definition now to a table of `old name: current name`. The
table is split into several files only because it is long. `methods.py` has the old names of methods
and attributes.
"""

from capray._compat.renamed import analysis, core, frontends, reports, studies

RENAMED = core.RENAMED | analysis.RENAMED | reports.RENAMED | studies.RENAMED | frontends.RENAMED
