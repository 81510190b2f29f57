"""The command `capray servers`, which lists the real servers and installs the missing ones."""

from __future__ import annotations

import json
import sys
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Annotated

import typer

from capray.commands.support import options
from capray.commands.terminal.stdout import print_table
from capray.commands.terminal.wrap_and_progress import show_progress_line
from capray.errors import invalid_value, print_note, unknown_name

if TYPE_CHECKING:
    from capray.addons.real_servers.database import Database
    from capray.addons.real_servers.installation import FoundServer


def servers(
    words: Annotated[
        list[str] | None,
        typer.Argument(
            metavar="[install [NAME...]]",
            help="Install the servers of the named policies, or all that are missing or outdated.",
        ),
    ] = None,
    server_path: options.ServerPath = [],  # noqa: B006 (Typer only reads this list.)
    json_: options.Json = False,
) -> None:
    """List the real servers that --engine real finds. `capray servers install` installs the missing
    ones from conda-forge and Maven Central without root, and exits with code 1 if that fails."""
    from capray.addons.real_servers import requirements
    from capray.addons.real_servers.database_lookup import registered_databases

    action, *names = words or [""]
    known = registered_databases()
    if action not in ("", "install"):
        raise invalid_value("servers", action, "no argument, or install and the names of policies")
    for name in names:
        if name not in known:
            raise unknown_name("servers install", name, known)
    requirements.require_linux()
    requirements.require_directories(server_path)
    chosen = {name: known[name] for name in names or known}
    list_or_install(chosen, server_path, install=bool(action), as_json=json_)


def list_or_install(
    chosen: Mapping[str, type[Database]], server_path: Sequence[str], install: bool, as_json: bool
) -> None:
    """Print the servers of the chosen policies, after installing any missing or outdated ones."""
    from capray.addons.real_servers.installation import is_outdated, look_for_server

    found = {name: look_for_server(database, server_path) for name, database in chosen.items()}
    if install:
        missing = [
            name for name, it in found.items() if it.problem or is_outdated(chosen[name], it)
        ]
        for number, name in enumerate(missing, 1):
            found[name] = _install(chosen[name], server_path, f"{number} of {len(missing)}")
    _print_servers(chosen, found, as_json, after_installing=install)
    if install and any(server.problem for server in found.values()):
        raise typer.Exit(1)


def _install(database: type[Database], server_path: Sequence[str], count: str) -> FoundServer:
    """Install one server while showing progress, and return the server or why it is unusable."""
    from capray.addons.real_servers import installation, requirements

    directory = requirements.installation_directory(database)
    print(f"Installing {database.name} ({count}) into {directory}", file=sys.stderr, flush=True)
    try:
        installation.install_server(database, show_progress_line)
    except installation.InstallationFailed as failure:
        return installation.FoundServer(problem=f"{database.name} was not installed: {failure}")
    finally:
        show_progress_line("")
    return installation.look_for_server(database, server_path)


def _print_servers(
    databases: Mapping[str, type[Database]],
    found: Mapping[str, FoundServer],
    as_json: bool,
    after_installing: bool,
) -> None:
    """Print the table of servers, and then a line on standard error for whatever is lacking."""
    from capray.addons.real_servers.installation import find_other_problems, is_outdated

    rows = [("Policy", "Server", "Version", "Directory")]
    for name, server in found.items():
        version = "missing" if server.problem else server.version or "unknown"
        rows.append((name, databases[name].name, version, server.directory))
        if as_json:
            fields = {field: text or None for field, text in server._asdict().items()}
            print(json.dumps({"policy": name, "server": databases[name].name, **fields}))
    if not as_json:
        print_table(rows)
    missing = {name: server.problem for name, server in found.items() if server.problem}
    notes = list(missing.values())
    if missing and not after_installing:
        notes = [f"install the missing servers with `capray servers install {' '.join(missing)}`"]
    if old := [name for name, server in found.items() if is_outdated(databases[name], server)]:
        notes.append(f"replace the outdated servers with `capray servers install {' '.join(old)}`")
    sys.stdout.flush()
    for note in (*notes, *find_other_problems(list(databases.values()))):
        print_note(note)
