"""Inspect the Ray job that runs this program, and build fields for Ray runtime environments.

This module does not import Ray.
"""

import json
import os
import shlex
import sys
from itertools import pairwise
from pathlib import Path
from typing import Any

JOB_CONFIG_VARIABLE = "RAY_JOB_CONFIG_JSON_ENV_VAR"  # Ray sets this for the driver of a job.
UPLOAD_FOLDERS = ("runtime_resources", "working_dir_files")  # These lie in Ray's session folder.


def is_ray_job() -> bool:
    """Return whether this program was submitted to a cluster as a Ray job."""
    return JOB_CONFIG_VARIABLE in os.environ


def runtime_env_of_job() -> dict[str, Any]:
    """Return the runtime environment of the Ray job that runs this driver, or {} outside a job."""
    return json.loads(os.environ.get(JOB_CONFIG_VARIABLE, "{}")).get("runtime_env") or {}


def quoted_interpreter() -> dict[str, str]:
    """Return the runtime environment field `py_executable` with this Python's quoted path.

    The result is {} if the path needs no quotes, and on Windows. Ray starts the workers of any
    runtime environment through bash, without quoting the path itself. Use the field only for a Ray
    on this machine, because other machines may have other paths.
    """
    quoted = shlex.quote(sys.executable)
    return {} if sys.platform == "win32" or quoted == sys.executable else {"py_executable": quoted}


def is_in_uploaded_folder(path: Path) -> bool:
    """Return whether `path` lies in Ray's temporary copy of an uploaded working directory."""
    return UPLOAD_FOLDERS in pairwise(path.resolve().parts)
