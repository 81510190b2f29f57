"""Start the Python process that runs a student's code.

The process inherits no environment variable. In the sandbox, which bubblewrap builds from Linux
namespaces, it also has no network, sees no other process, and can read only Python, the installed
libraries and capray. The files that it writes vanish when it ends.
"""

import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Any

_CAPRAY = Path(__file__).parents[3]
# Neither /usr nor Python's prefix is shared as a whole, because users keep their own files in both.
_SYSTEM_LIBRARIES = (
    "/lib",
    "/lib64",
    "/usr/lib",
    "/usr/lib64",
    "/usr/local/lib",
    "/etc/ld.so.cache",
)
_PYTHON_LIBRARIES = [str(Path(sys.base_prefix, name)) for name in ("lib", sys.platlibdir)]
_PACKAGES = [path for path in sys.path if Path(path).name in ("site-packages", "dist-packages")]


def run_python(
    arguments: Sequence[str], is_sandboxed: bool, **options: Any
) -> subprocess.CompletedProcess[bytes]:
    """Run Python with `arguments` in an empty folder. `options` are those of `subprocess.run`."""
    environment = {
        "PYTHONPATH": os.pathsep.join([str(_CAPRAY.parent), *_PACKAGES]),
        "LD_LIBRARY_PATH": os.pathsep.join(_PYTHON_LIBRARIES),
    }
    if sys.platform == "win32":  # Python cannot load the socket library without this variable.
        environment["SYSTEMROOT"] = os.environ["SYSTEMROOT"]
    command = [*(_sandboxed_python() if is_sandboxed else [sys.executable]), *arguments]
    with tempfile.TemporaryDirectory() as empty:
        return subprocess.run(command, cwd=empty, env=environment, check=False, **options)


def _sandboxed_python() -> list[str]:
    """Return the command that starts Python in bubblewrap."""
    python = os.path.realpath(sys.executable)
    readable = [*_SYSTEM_LIBRARIES, *_PYTHON_LIBRARIES, *_PACKAGES, str(_CAPRAY), python]
    return [
        shutil.which("bwrap") or "bwrap",
        *("--unshare-all", "--cap-drop", "ALL", "--new-session", "--die-with-parent"),
        *("--proc", "/proc", "--dev", "/dev", "--tmpfs", "/tmp", "--dir", "/tmp/answer"),
        *(word for path in dict.fromkeys(readable) for word in ("--ro-bind-try", path, path)),
        *("--chdir", "/tmp/answer", "--setenv", "PYTHONHOME", sys.base_prefix),
        python,
    ]


def why_sandbox_cannot_import(module: str) -> str:
    """Return a clause on why Python cannot import `module` in the sandbox, or "" if it can."""
    if not shutil.which("bwrap"):
        return "bubblewrap is not installed (it is a package of Linux distributions)"
    done = run_python(["-c", f"import {module}"], True, capture_output=True)
    error = done.stderr.decode(errors="replace").strip().rpartition("\n")[2]
    reason = error or f"exit code {done.returncode}"
    return f"bubblewrap does not work here ({reason})" if done.returncode else ""
