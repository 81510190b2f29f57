"""The script that the raylet runs instead of Ray's `setup_worker.py`, for a runtime environment.

Such an environment may replace the interpreter with a command such as `uv run`, which would not accept
the launcher's flag. This script removes the flag and runs Ray's own script. Its name must stay,
because the raylet recognizes by the name which script to skip if there is no runtime environment.
"""

import os
import runpy
import sys

SETUP_SCRIPT_VARIABLE = "CAPRAY_RAY_SETUP_SCRIPT"

if __name__ == "__main__":
    del sys.argv[1]  # This is `BARE_PYTHON_FLAG`.
    sys.path[0] = os.path.dirname(os.environ[SETUP_SCRIPT_VARIABLE])
    runpy.run_path(os.environ[SETUP_SCRIPT_VARIABLE], run_name="__main__")
