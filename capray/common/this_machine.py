"""Say how many CPUs and how much memory this process may use, and what its platform can do.

The rest of capray asks this module instead of the operating system, whose own numbers describe the
whole host. On Linux, a container, a systemd unit or a batch job usually gets less. Its limits are in
its control group (cgroup), and those of every enclosing group apply too. The files of both versions
of cgroups are described in the kernel's `Documentation/admin-guide/`, in `cgroup-v2.rst` and
`cgroup-v1/memory.rst`, and in `Documentation/scheduler/sched-bwc.rst`.

The module imports only the standard library when it loads, because it also runs in a browser.
"""

import math
import os
import re
import sys
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

WIPE = "\r\033[K"  # The escape code that erases a terminal's current line.
# NumPy's linear algebra starts threads as soon as it is imported, unless these variables are set.
ONE_THREAD = {"OMP_NUM_THREADS": "1", "OPENBLAS_NUM_THREADS": "1"}
PROC = Path("/proc")
CGROUPS = Path("/sys/fs/cgroup")
# Each version of cgroups has its own names for the limit, the usage and the reclaimable file cache.
_CGROUP_MEMORY = (
    ("memory.max", "memory.current", ("active_file", "inactive_file")),
    (
        "memory.limit_in_bytes",
        "memory.usage_in_bytes",
        ("total_active_file", "total_inactive_file"),
    ),
)
# The limits in /proc/self/limits (ulimit -v and -d), each with its usage in /proc/self/status.
_PROCESS_LIMITS = (("Max address space", "VmSize"), ("Max data size", "VmData"))


def usable_cpu_ids() -> set[int]:
    """Return the numbers of the CPUs on which this process may run, which `taskset` restricts."""
    if sys.platform == "linux":
        return os.sched_getaffinity(0)
    return set(range(os.cpu_count() or 1))


def usable_cpus() -> int:
    """Return how many CPUs this process can keep busy, which is at least 1.

    A fractional quota is rounded up, because one worker would leave a third of 1.5 CPUs unused.
    """
    return max(1, min([len(usable_cpu_ids()), *map(math.ceil, _read_cpu_quotas())]))


def free_bytes() -> int:
    """Return how much more memory this process can use.

    A Unix without `/proc`, such as macOS, gives the size of its physical memory instead.
    """
    if sys.platform == "win32":
        import psutil

        return int(psutil.virtual_memory().available)
    free = [_read_number(PROC / "meminfo", "MemAvailable"), *_read_cgroup_free_bytes()]
    for limit, used in _PROCESS_LIMITS:
        if (most := _read_number(PROC / "self/limits", limit)) is not None:
            free.append(max(0, most - (_read_number(PROC / "self/status", used) or 0)))
    with suppress(AttributeError, ValueError, OSError):  # Not every system provides these values.
        free.append(os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES"))
    return min((size for size in free if size is not None), default=1 << 62)


def free_bytes_in_cgroups() -> int:
    """Return how much more memory this process and its children may use under their cgroups."""
    return min(_read_cgroup_free_bytes(), default=1 << 62)


def may_fork() -> bool:
    """Return whether Ray's workers may be forks of one process, which saves time and memory.

    That is so only on Linux. The system libraries of macOS can crash in a forked child, which is
    also why Python's `multiprocessing` does not fork there.
    """
    return sys.platform == "linux"


def can_poll_pipes() -> bool:
    """Return whether `select` accepts pipes. On Windows, it accepts only sockets."""
    return sys.platform != "win32"


def has_precise_cpu_clock() -> bool:
    """Return whether short CPU times can be measured. Windows counts them in steps of 16 ms."""
    return sys.platform != "win32"


def has_posix_shell() -> bool:
    """Return whether users paste commands into a shell such as bash, and not into PowerShell."""
    return sys.platform != "win32"


def has_escape_codes() -> bool:
    """Return whether a terminal is sure to obey ANSI escape codes.

    The classic console of Windows prints them as text, and so does a terminal of the type `dumb`.
    """
    return sys.platform != "win32" and os.environ.get("TERM") != "dumb"


def line_eraser(width: int) -> str:
    """Return the text that erases a terminal's current line of up to `width` columns."""
    return WIPE if has_escape_codes() else f"\r{' ' * width}\r"


def _read_cpu_quotas() -> Iterator[float]:
    """Yield the quota, in CPUs, of each cgroup that limits this process's CPU time."""
    for group in _find_cgroups("cpu"):
        version_1 = f"{_read(group / 'cpu.cfs_quota_us')} {_read(group / 'cpu.cfs_period_us')}"
        # A group without a limit has the quota `max` or -1.
        if limit := re.fullmatch(r"(\d+) ([1-9]\d*)", _read(group / "cpu.max") or version_1):
            yield int(limit[1]) / int(limit[2])


def _read_cgroup_free_bytes() -> Iterator[int]:
    """Yield the memory that is left in each cgroup that limits this process's memory."""
    for group in _find_cgroups("memory"):
        for limit_file, usage_file, cache_names in _CGROUP_MEMORY:
            if (limit := _read_number(group / limit_file)) is not None:
                used = _read_number(group / usage_file) or 0
                cache = sum(_read_number(group / "memory.stat", name) or 0 for name in cache_names)
                yield max(0, limit - max(0, used - cache))


def _find_cgroups(controller: str) -> Iterator[Path]:
    """Yield the folders of this process's cgroup for `controller`, and of all enclosing groups.

    A container often sees its own group as the root, although `/proc` names the group's path on the
    host. The other folders then do not exist, and contribute no limit.
    """
    for line in _read(PROC / "self/cgroup").splitlines():
        _, controllers, path = line.split(":", 2)
        if controllers and controller not in controllers.split(","):
            continue
        root = CGROUPS / controller if controllers else CGROUPS  # Version 2 names no controller.
        group = Path(path.lstrip("/"))
        yield from (root / folder for folder in (group, *group.parents))


def _read_number(file: Path, name: str = "") -> int | None:
    """Return the number after `name` in a file of `/proc` or `/sys`, or None. Kilobytes become bytes."""
    match = re.search(rf"(?m)^{name}:?\s*(\d+)( kB)?", _read(file))
    return None if match is None else int(match[1]) * (1024 if match[2] else 1)


def _read(file: Path) -> str:
    """Return the text of a file without its final newline, or "" if the file cannot be read."""
    try:
        return os.fsdecode(file.read_bytes()).strip()
    except OSError:
        return ""
