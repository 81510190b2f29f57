"""List the names, parameters and options that a release's user docs show, and look them up."""

import ast
import inspect
import re
from collections.abc import Iterator
from contextlib import suppress
from functools import cache
from pathlib import Path
from pkgutil import resolve_name
from typing import Any, Literal, NamedTuple

import typer

from capray.commands.cli import app
from capray.commands.terminal.usage_errors import options_of

NOT_FOR_USERS = ("architecture.md", "contributing.md", "old-names.md", "older-upgrades.md")
API_PAGES = {"api.md": "capray.", "replica-api.md": "capray.replica."}
IMPORT = re.compile(r"from (capray[\w.]*) import (\([^)]*\)|[\w, ]+)")
DOTTED = re.compile(r"(?<![\w/.-])capray(?:\.[A-Za-z_]\w*)+(?::\w+)?")
COMMAND = re.compile(r"\bcapray ([a-z]+)\b([^`|;&#\n]*)")
OPTION = re.compile(r"(?<![\w-])--[a-z][\w-]*")
SIGNATURE = re.compile(r"(?ms)^#{2,3} ([\w.]+)\n\n```text\n[\w.]+(\(.*?\))[^)]*?\n```")
# These are the names of files, and the group of entry points `capray.faults`.
NOT_NAMES = (".py", ".toml", ".md", ".git", ".json", ".html", ".whl", ".zip", "capray.faults")


class Shown(NamedTuple):
    """Something that the docs show. `owner` is its class, function or command, if it has one."""

    kind: Literal["name", "attribute", "parameter", "option"]
    name: str
    owner: str = ""


def list_shown(checkout: Path) -> set[Shown]:
    """Return what the README and the user pages of a checkout show."""
    pages = [checkout / "README.md", *checkout.glob("docs/**/*.md")]
    return {it for page in pages if page.name not in NOT_FOR_USERS for it in _shown_on(page)}


def _shown_on(page: Path) -> Iterator[Shown]:
    text = page.read_text(encoding="utf-8")
    yield from (Shown("name", it) for it in DOTTED.findall(text) if not it.endswith(NOT_NAMES))
    for module, names in IMPORT.findall(text):
        words = (it.split() for it in re.sub(r"#.*|[()]|\.\.\. ", "", names).split(","))
        yield from (Shown("name", f"{module}.{it[0]}") for it in words if it)
    for command, rest in COMMAND.findall(text.replace("\\\n", " ")):
        yield from (Shown("option", it, command) for it in OPTION.findall(rest))
    if page.name == "cli.md":
        for section in text.split("\n## capray ")[1:]:
            cells = " ".join(re.findall(r"(?m)^\| `([^`]*)`", section))
            yield from (Shown("option", it, section.split()[0]) for it in OPTION.findall(cells))
    if page.name in API_PAGES:
        yield from _shown_in_api(text, API_PAGES[page.name])


def _shown_in_api(text: str, package: str) -> Iterator[Shown]:
    def qualify(name: str) -> str:
        return name if name.startswith("capray.") else package + name

    yield from (Shown("name", qualify(it)) for it in re.findall(r"(?m)^### ([\w.]+)$", text))
    for name, section in re.findall(r"(?ms)^## ([\w.]+)$(.*?)(?=^#|\Z)", text):
        listed = section.partition("**Attributes:**")[2].partition("\n**")[0]
        for attribute in re.findall(r"(?m)^- `(\w+)`", listed):
            yield Shown("attribute", attribute, qualify(name))
    for name, signature in SIGNATURE.findall(text):
        with suppress(SyntaxError):  # A property has no parameters.
            for node in ast.walk(ast.parse(f"def f{signature}: ...")):
                if isinstance(node, ast.arguments):
                    names = {it.arg for it in node.args + node.kwonlyargs} - {"cls"}
                    yield from (Shown("parameter", it, qualify(name)) for it in names)


def exists(shown: Shown) -> bool:
    """Return whether the installed capray has what the docs showed."""
    if shown.kind == "option":
        command = _commands().get(shown.owner)
        # `capray experiment` and `capray servers` pass their options on.
        if command and command.context_settings.get("ignore_unknown_options"):
            return True
        subcommands = getattr(command, "commands", {}).values()
        known = [option for it in (command, *subcommands) for option in options_of(it)]
        return command is not None and shown.name in (*known, "--help")
    name = shown.owner or shown.name
    # The page on policies names the classes of `capray.replica.testing` without their module.
    for path in (name, name.replace("capray.replica.", "capray.replica.testing.", 1)):
        with suppress(ImportError, AttributeError):
            value = resolve_name(path)
            if shown.kind == "attribute":  # An instance's attribute is not visible on its class.
                return hasattr(value, shown.name) or f" {shown.name}:" in (value.__doc__ or "")
            return shown.kind == "name" or shown.name in inspect.signature(value).parameters
    return False


@cache
def _commands() -> dict[str, Any]:
    return typer.main.get_command(app).commands  # type: ignore[attr-defined, no-any-return]
