"""Find the built-in databases' servers, and install missing ones for `capray servers`.

Each database gets a directory of its own, with a conda environment for its programs and `libs/` for
its jars. conda and Maven keep their own settings and their caches of downloads, so an interrupted
installation is simply repeated. A directory counts only once it has the file `COMPLETE`.
"""

import os
import re
import shutil
import subprocess
import time
import warnings
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple, TextIO

from capray.addons.real_servers import requirements, unix
from capray.addons.real_servers.database import Database
from capray.addons.real_servers.database_lookup import find_database
from capray.common.atomic_write import replace_file
from capray.common.install_advice import command_to_install_extra
from capray.errors import InputError, InputWarning
from capray.ray_actors.engines.engine import EngineConfig
from capray.scenario.scenario import from_dict

CONDA_TOOLS = ("micromamba", "mamba", "conda")
# Java 17 is the only version that both Cassandra 5.0 and Kafka 4 support.
JAVA, MAVEN = "openjdk=17.0.15", "maven=3.9.9"
COPY_JARS = "org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy-dependencies"
POM = """\
<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>capray</groupId><artifactId>server</artifactId><version>1</version>
  <dependencies>{}</dependencies>
</project>
"""
DEPENDENCY = (
    "<dependency><groupId>{}</groupId><artifactId>{}</artifactId><version>{}</version></dependency>"
)
PROGRESS_INTERVAL_S = 0.5
MAX_REASON_LENGTH = 200


class InstallationFailed(Exception):
    """A server could not be installed. The message is one line that says why."""


class FoundServer(NamedTuple):
    """The server that a real trial would use. `problem` says why there is none, or is ""."""

    version: str = ""
    directory: str = ""
    problem: str = ""


def with_installed_release(
    policy: str, settings: Mapping[str, Any], where: EngineConfig
) -> dict[str, Any]:
    """Return a real trial's settings with those of the installed release that they do not give.

    The trial is then stored with that release, and compared with its model.
    """
    database = find_database(policy, where.databases)
    release = database.settings_of_release(look_for_server(database, where.server_path).version)
    given = {name.removesuffix("_us") for name in settings}
    return {**settings, **{name: value for name, value in release.items() if name not in given}}


def look_for_server(database: type[Database], server_path: Sequence[str] = ()) -> FoundServer:
    """Return the server that a trial with the default settings would use.

    Its version is unknown without user namespaces, because a server program runs only in those.
    """
    scenario = from_dict({"policy": database.policy})
    create = partial(database, 0, scenario.nodes, scenario.policy_settings)
    can_run = not _problem_of(requirements.require_namespaces)
    try:
        with warnings.catch_warnings(action="ignore", category=InputWarning):
            paths, version = requirements.find_server(
                database, server_path, create if can_run else None, {}
            )
    except InputError as error:
        return FoundServer(problem=str(error).removeprefix("engine: "))
    return FoundServer(version, paths.get("jars") or os.path.dirname(paths[database.programs[0]]))


def is_outdated(database: type[Database], server: FoundServer) -> bool:
    """Return whether `server` comes from an installation of capray's own with older releases."""
    is_own = Path(server.directory).is_relative_to(requirements.installation_directory(database))
    return is_own and requirements.is_installation_outdated(database)


def find_other_problems(databases: Sequence[type[Database]]) -> Iterator[str]:
    """Yield one line for each thing besides the servers that their trials lack on this machine."""
    if (problem := _problem_of(requirements.require_namespaces)) or (
        problem := _problem_of(partial(requirements.choose_network, needs_relay=False))
    ):
        yield problem
    if names := [
        it.name for it in databases if _problem_of(partial(requirements.require_libraries, it))
    ]:
        hint = f"install them with `{command_to_install_extra('real')}`"
        yield f"the Python clients of {', '.join(names)} are missing; {hint}"


def _problem_of(check: Callable[[], object]) -> str:
    try:
        check()
    except InputError as error:
        return str(error).removeprefix("engine: ")
    return ""


def install_server(database: type[Database], show_progress: Callable[[str], object]) -> None:
    """Install the database's pinned version into its directory, or raise InstallationFailed."""
    directory = requirements.installation_directory(database)
    packages = _choose_packages(database)
    conda = next(filter(None, map(shutil.which, CONDA_TOOLS)), "")
    if packages and not conda:
        needed = " and ".join(packages)
        raise InstallationFailed(f"it needs micromamba, mamba or conda on PATH, to get {needed}")
    directory.parent.mkdir(parents=True, exist_ok=True)
    with directory.with_suffix(".log").open("a") as log:
        # The tools inherit this lock with the log, so it also covers a tool that outlives capray.
        show_progress("waiting for another installation of this server")
        unix.flock(log, unix.LOCK_EX)
        log.truncate(0)
        (directory / requirements.COMPLETE).unlink(missing_ok=True)
        with suppress(FileNotFoundError):
            shutil.rmtree(directory)
        if packages:
            options = ("--yes", "--prefix", str(directory), "--override-channels")
            command = [conda, "create", *options, "--channel", "conda-forge", *packages]
            _run_tool(command, {}, log, show_progress)
        directory.mkdir(exist_ok=True)
        if database.maven_artifacts:
            _copy_jars(database.maven_artifacts, directory, log, show_progress)
        pins = (*packages, *database.maven_artifacts)
        replace_file(directory / requirements.COMPLETE, "".join(f"{pin}\n" for pin in pins))


def _choose_packages(database: type[Database]) -> list[str]:
    """Return the database's conda packages, with Java and Maven unless the machine has them."""
    packages = list(database.conda_packages)
    if not (packages or database.maven_artifacts):
        hint = database.install_hint
        raise InstallationFailed("its driver names no packages" + (hint and f", so use {hint}"))
    if database.maven_artifacts and not shutil.which("mvn"):
        packages += [JAVA, MAVEN]
    elif database.maven_artifacts and not _has_java_17():
        packages.append(JAVA)
    return packages


def _has_java_17() -> bool:
    try:
        answer = subprocess.run(["java", "-version"], capture_output=True, check=False)
    except OSError:
        return False
    return b'version "17' in answer.stderr


def _copy_jars(
    artifacts: Sequence[str], directory: Path, log: TextIO, show_progress: Callable[[str], object]
) -> None:
    """Let Maven copy the artifacts and their dependencies into the directory's `libs`."""
    dependencies = "".join(DEPENDENCY.format(*artifact.split(":")) for artifact in artifacts)
    replace_file(directory / "pom.xml", POM.format(dependencies))
    own_maven, own_java = directory / "bin" / "mvn", directory / "lib" / "jvm"
    # Without --update-snapshots, Maven would remember a failed download for a day.
    # Without --strict-checksums, it would only warn about a damaged file.
    options = (
        "--batch-mode",
        "--update-snapshots",
        "--strict-checksums",
        "--file",
        str(directory / "pom.xml"),
    )
    target = (f"-DoutputDirectory={directory / 'libs'}", "-DincludeScope=runtime")
    command = [str(own_maven) if own_maven.exists() else "mvn", *options, COPY_JARS, *target]
    _run_tool(
        command, {"JAVA_HOME": str(own_java)} if own_maven.exists() else {}, log, show_progress
    )


def _run_tool(
    command: Sequence[str],
    variables: Mapping[str, str],
    log: TextIO,
    show_progress: Callable[[str], object],
) -> None:
    """Run conda or Maven with its output in `log`. Raise InstallationFailed if the tool fails."""
    name, began_s, start = os.path.basename(command[0]), time.monotonic(), os.path.getsize(log.name)

    def output() -> list[str]:
        text = Path(log.name).read_bytes()[start:].decode(errors="replace")
        return [" ".join(line.split()) for line in text.splitlines() if line.strip()] or [""]

    environment = {**os.environ, **variables}
    tool = subprocess.Popen(
        command, env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log
    )
    try:
        while tool.poll() is None:
            show_progress(f"{name}, {time.monotonic() - began_s:.0f} s: {output()[-1]}")
            with suppress(subprocess.TimeoutExpired):
                tool.wait(PROGRESS_INTERVAL_S)
    finally:
        tool.kill()
        tool.wait()
    if tool.returncode:
        errors = [
            line for line in output() if re.search(r"(error|critical)\b.{9}", line, re.IGNORECASE)
        ]
        reason = errors[0] if errors else output()[-1] or "no output"
        if (
            reason.endswith(":") and errors[1:]
        ):  # Maven gives the cause at the end of the next line.
            reason = errors[1].rpartition(": ")[2]
        reason = reason[:MAX_REASON_LENGTH]
        raise InstallationFailed(f"{name} failed ({reason}); its output is in {log.name}")
