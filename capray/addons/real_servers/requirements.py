"""Check that this machine can run real servers, and say what to do if it cannot.

All checks run before any server starts. Commands that test the kernel or ask a server program for
its version run in temporary namespaces, like the servers themselves.
"""

import os
import re
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from functools import cache
from glob import glob
from importlib.util import find_spec
from pathlib import Path
from typing import Any

from capray.addons.real_servers.database import Database
from capray.common.install_advice import command_to_install_extra
from capray.common.this_machine import usable_cpu_ids
from capray.errors import InputError, invalid_value, warn_input

# The first process in these namespaces has all capabilities there, and none on the machine.
UNSHARE = (
    *("unshare", "--user", "--map-root-user", "--net", "--pid", "--ipc", "--mount"),
    *("--mount-proc", "--fork", "--kill-child"),
)
COMPLETE = "capray-complete"  # `capray servers install` writes this file last.
CPU_SAMPLE_S, MAX_OTHER_CPU_USAGE = 0.5, 0.5  # A sweep needs about half of the cores itself.
TUN_DEVICE = "/dev/net/tun"
SYSTEM_DIRECTORIES = ("/usr/sbin", "/sbin")  # `nft` is here, outside an ordinary user's PATH.
HOW_TO_ALLOW = (
    "on Ubuntu 24.04 run `sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0`, on other "
    "systems `sudo sysctl user.max_user_namespaces=10000`, and in Docker add --privileged"
)
BRIDGE_TEST = """
ip link add hub type bridge && ip link add port type veth peer name peer &&
nft 'table bridge test { chain forward { type filter hook forward priority 0; counter; }; }'
"""


class MissingServer(InputError):
    """A program or a jar of a database was not found."""


def search_path() -> str:
    """Return the `PATH` for the programs that build the private network."""
    return os.pathsep.join([*os.get_exec_path(), *SYSTEM_DIRECTORIES])


def require_linux() -> None:
    """Raise InputError unless this is Linux, because the isolation needs Linux namespaces."""
    if sys.platform != "linux":
        raise InputError(
            "engine: real servers need Linux network namespaces, which this system does not have; "
            "run capray in a Linux virtual machine (WSL 2 on Windows), or use a simulated engine"
        )


def require_namespaces() -> None:
    """Raise InputError unless this user may create the namespaces of the sandbox."""
    for program in ("unshare", "mount"):
        if shutil.which(program, path=search_path()) is None:
            raise InputError(
                f"engine: real servers need the program {program}; "
                "install it with `sudo apt-get install util-linux mount`"
            )
    attempt = _run_isolated(("mount", "-t", "tmpfs", "none", "/dev/shm"))
    if attempt.returncode:
        reason = attempt.stdout.strip().partition("\n")[0]
        raise InputError(
            f"engine: real servers need user namespaces, which are disabled here ({reason}); "
            + HOW_TO_ALLOW
        )


def require_libraries(database: type[Database]) -> None:
    """Raise InputError if a Python package that the database's client needs is missing."""
    for module in ("psutil", *database.libraries):
        if find_spec(module) is None:
            is_built_in = module == "psutil" or database.__module__.startswith("capray.")
            hint = f"; install it with `{command_to_install_extra('real')}`" if is_built_in else ""
            raise InputError(
                f"engine: real {database.name} servers need the Python package {module}{hint}"
            )


def require_directories(server_path: Sequence[str]) -> None:
    """Raise InputError unless each value of `--server-path` is a directory."""
    for directory in server_path:
        if not os.path.isdir(directory):
            raise invalid_value("server-path", directory, "a directory with server programs")


def installation_directory(database: type[Database]) -> Path:
    """Return the user's directory into which `capray servers install` puts the database."""
    data = os.environ.get("XDG_DATA_HOME", "")
    if not os.path.isabs(data):  # The XDG specification says to ignore a relative path.
        data = os.path.expanduser("~/.local/share")
    return Path(data, "capray", "servers", re.sub(r"\W", "-", database.policy))


def is_installation_outdated(database: type[Database]) -> bool:
    """Return whether `capray servers install` has installed other releases than it would today."""
    complete = installation_directory(database) / COMPLETE
    pins = {*database.conda_packages, *database.maven_artifacts}
    return complete.exists() and not pins <= set(complete.read_text().split())


def find_server(
    database: type[Database],
    server_path: Sequence[str],
    create: Callable[[dict[str, str]], Database] | None,
    given_settings: Mapping[str, Any],
) -> tuple[dict[str, str], str]:
    """Return the paths of the database's programs and the server's version, or raise InputError.

    The installation of `capray servers install` is used only if the machine has no other server
    that works. `create` builds a node from the paths. Without it, no program runs, and the version
    is "".
    """

    def examine(directories: Sequence[str]) -> tuple[dict[str, str], str]:
        paths = find_programs(database, directories)
        if create is None:
            return paths, ""
        node = create(paths)
        version = read_version(node)
        node.check_version(version, given_settings)
        return paths, version

    try:
        return examine(server_path)
    except InputError:
        own = installation_directory(database)
        if not os.path.exists(own / COMPLETE):
            raise
        if is_installation_outdated(database):
            warn_input(
                f"capray's own installation of {database.name} is outdated; replace it with "
                f"`capray servers install {database.policy}`"
            )
        return examine([*server_path, str(own)])


def find_programs(database: type[Database], server_path: Sequence[str]) -> dict[str, str]:
    """Return the full path of each of the database's programs, or raise InputError.

    The search covers the directories `server_path` and their `bin`, then `PATH`, then the
    directories in which Debian installs the database, beginning with the highest version.
    """
    require_directories(server_path)
    named = [path for each in server_path for path in (each, os.path.join(each, "bin"))]
    installed = [match for pattern in database.program_directories for match in glob(pattern)]
    installed.sort(key=lambda path: [*map(int, re.findall(r"\d+", path))], reverse=True)
    directories = [*named, *os.get_exec_path(), *installed]
    paths = {}
    for program in database.programs:
        if (path := shutil.which(program, path=os.pathsep.join(directories))) is None:
            raise _missing(database, f"the program `{program}`")
        paths[program] = os.path.abspath(path)
    if database.jar:
        paths["jars"] = find_jars(database, directories)
    return paths


def find_jars(database: type[Database], directories: Sequence[str]) -> str:
    """Return the directory with the database's jar, or raise InputError.

    The search covers each of `directories`, and the `lib` and `libs` in it or beside a `bin`, as in
    Apache's archives.
    """
    for directory in map(Path, directories):
        root = directory.parent if directory.name == "bin" else directory
        for candidate in (directory, root / "lib", root / "libs"):
            if glob(database.jar, root_dir=candidate):
                return os.path.abspath(candidate)
    raise _missing(database, f"the jar `{database.jar}`")


def _missing(database: type[Database], what: str) -> MissingServer:
    hints = [database.install_hint] if database.install_hint else []
    if database.conda_packages or database.maven_artifacts:
        hints.append(f"`capray servers install {database.policy}`")
    install = f"install it with {' and '.join(hints)}, or " if hints else ""
    return MissingServer(
        f"engine: real {database.name} servers need {what}; "
        f"{install}name its directory with --server-path"
    )


def read_version(database: Database) -> str:
    """Return the version number that the server program prints, or raise InputError."""
    command = tuple(database.version_command())
    answer = _run_isolated(command)
    number = re.search(r"\d+(\.\d+)+", answer.stdout)
    if answer.returncode or number is None:
        output = answer.stdout.strip().partition("\n")[0] or "no output"
        raise InputError(f"engine: {command[0]} does not print a version number ({output})")
    return number[0]


def choose_network(needs_relay: bool) -> str:
    """Return `bridge` if that suffices and works on this machine, and otherwise `relay`.

    Raises InputError if the bridge cannot be used and the relay's TUN device is not accessible.
    """
    if not needs_relay and _run_isolated(("sh", "-c", BRIDGE_TEST)).returncode == 0:
        return "bridge"
    if os.access(TUN_DEVICE, os.R_OK | os.W_OK):
        return "relay"
    if needs_relay:
        raise InputError(
            f"engine: latency and packet loss on real servers need the device {TUN_DEVICE}; "
            f"run `sudo modprobe tun`, or in Docker add --device {TUN_DEVICE}"
        )
    raise InputError(
        f"engine: real servers need either a bridge with nftables or the device {TUN_DEVICE}; "
        "install the former with `sudo apt-get install iproute2 nftables`"
    )


def read_cpu_ticks() -> tuple[int, int]:
    """Return the idle time and the total time of the usable CPU cores, in clock ticks since boot."""
    usable = {f"cpu{core}" for core in usable_cpu_ids()}
    lines = [line.split() for line in Path("/proc/stat").read_text().splitlines()]
    # The columns are user, nice, system, idle, iowait, irq, softirq and steal. See proc_stat(5).
    cores = [[int(ticks) for ticks in line[1:9]] for line in lines if line[0] in usable]
    return sum(core[3] + core[4] for core in cores), sum(map(sum, cores))


def cpu_usage_since(ticks: tuple[int, int]) -> float:
    """Return the fraction of time in which the cores were busy since `read_cpu_ticks` gave `ticks`."""
    idle, total = (now - before for now, before in zip(read_cpu_ticks(), ticks, strict=True))
    return round(1 - idle / total, 3) if total > 0 else 0.0


def warn_if_busy() -> None:
    """Issue a note if other programs are already using more than half of the CPU cores."""
    ticks = read_cpu_ticks()
    time.sleep(CPU_SAMPLE_S)
    if cpu_usage_since(ticks) > MAX_OTHER_CPU_USAGE:
        warn_input(
            "other programs already use more than half of this machine's CPU time, so it may be "
            "too busy for real servers; stop those programs to get a trial that you can trust"
        )


@cache
def _run_isolated(command: tuple[str, ...]) -> subprocess.CompletedProcess[str]:
    """Run a short command in temporary namespaces, once per process, and capture its output."""
    return subprocess.run(
        [*UNSHARE, *command],
        env={**server_environment(), "PATH": search_path()},
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        errors="replace",
        check=False,
    )


def server_environment() -> dict[str, str]:
    """Return the few environment variables that a server receives.

    Variables such as `PGDATA` or `ETCD_DATA_DIR` are left out, because they would point a server at
    the data of a database that capray did not start.
    """
    kept = ("PATH", "LD_LIBRARY_PATH", "JAVA_HOME")
    return {"LC_ALL": "C", **{name: os.environ[name] for name in kept if name in os.environ}}
