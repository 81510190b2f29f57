"""A pure-Python replacement for the parts of numpy that trials, checkers and metrics use.

Histories in the browser have only hundreds of operations, and numpy would account for a third of
the download and of the start-up time. Start with `arrays.py`.

Unlike in numpy, integers do not overflow and scalars are Python's own types. A missing function
raises AttributeError, and tests/addons/browser/runtime/test_numpy_shim.py fails if capray needs it.
"""

import sys


def in_place_of_numpy() -> None:
    """Make `import numpy` return this replacement. Call it before anything imports numpy."""
    from capray.addons.browser.runtime.numpy_shim import functions

    sys.modules["numpy"] = sys.modules["numpy.typing"] = functions
    vars(functions)["typing"] = functions
