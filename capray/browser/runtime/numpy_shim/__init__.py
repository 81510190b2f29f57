"""What trials, checkers and measures ask of numpy, in plain Python: for a page whose histories have
hundreds of operations. numpy itself would be a third of the download, and of the start.

Integers do not wrap around, and a single value is one of Python's. Whatever is not here raises
AttributeError; tests/browser/runtime/test_numpy_shim.py says when capray asks for more.
"""

from __future__ import annotations

import sys


def in_place_of_numpy() -> None:
    """From now on `import numpy` gives the stand-in. Call it before anything imports numpy."""
    from capray.browser.runtime.numpy_shim import functions

    sys.modules["numpy"] = sys.modules["numpy.typing"] = functions
    vars(functions)["typing"] = functions
