"""The command `capray policies`, which lists the policies or shows their guarantees and settings.

The descriptions of settings are parsed from the docstring of each policy's `Settings` class.
"""

import ast
import inspect
import json
import re
import sys
import typing
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import msgspec

from capray.commands.terminal.wrap_and_progress import print_wrapped
from capray.common.deferred_annotations import expanded_fields
from capray.errors import show_us
from capray.policies import POLICIES, entry_point_policies, load
from capray.replica.messages import Settings
from capray.replica.replica import Replica
from capray.replica.validation import describe_accepted_values


def settings_table(policy: type[Replica]) -> list[dict[str, Any]]:
    """Describe each setting of a policy as a dict of `setting`, `default`, `accepts` and
    `meaning`. If the seed selects a setting, `by_seed` is True, and `default` is that of a story.
    """
    rows, lines, defaults = [], _meanings(policy.Settings), policy.Settings()
    drawn = defaults.left_to_chance(0, 5)  # The names do not depend on the seed.
    for field in expanded_fields(policy.Settings):
        name, default, kind = field.name, getattr(defaults, field.name), field.type
        described: Sequence[Any] = ()
        if typing.get_origin(kind) is typing.Annotated:
            kind, *described = typing.get_args(kind)
        choices = typing.get_args(kind)
        if name.endswith("_us"):
            accepts, name = "duration", name.removesuffix("_us")
            default = show_us(default) if isinstance(default, int) else default
        elif choices and all(isinstance(choice, str) for choice in choices):
            accepts = " | ".join(choices)
        else:
            accepts = describe_accepted_values(kind).removeprefix("a ")
        descriptions = [
            annotation.description
            for annotation in described
            if isinstance(annotation, msgspec.Meta)
        ]
        meaning = next(filter(None, descriptions), lines.get(name, ""))
        row = {"setting": name, "default": default, "accepts": accepts, "meaning": meaning}
        rows.append(row | {"by_seed": field.name in drawn})
    return rows


def _meanings(settings: type[Settings]) -> dict[str, str]:
    """Parse the `name: text` entries in the docstrings of a `Settings` class and its bases."""
    docs = (inspect.cleandoc(base.__doc__ or "") for base in reversed(settings.__mro__))
    entries = (re.findall(r"^(\w+): (.*(?:\n +.*)*)", doc, re.MULTILINE) for doc in docs)
    return {name: " ".join(text.split()) for lines in entries for name, text in lines}


def show_policies(name: str | None, as_json: bool, every: bool = False) -> None:
    """Print the details of the named policy, or else a line for each policy.

    With `every` or `as_json`, all policies are printed in detail. Raises InputError for an unknown
    name.
    """
    names = [name] if name else [*POLICIES, *entry_point_policies()]
    if not (name or every or as_json):
        width = max(map(len, names))
        for policy_name in sorted(names):
            print_wrapped(f"{policy_name:{width}}  {summarize_policy(load(policy_name))}")
        print_wrapped("\n`capray policies NAME` shows a policy's guarantees and settings.")
        return
    for policy_name in names:
        policy = load(policy_name)
        if as_json:
            fields = {
                "policy": policy_name,
                "claims": policy.claims,
                "source": policy_source_note(policy),
            }
            print(json.dumps({**fields, "settings": settings_table(policy)}))
        else:
            show(policy_name, policy)
    if not as_json:
        print_wrapped(
            "Change a setting with --set NAME=VALUE, or in the [settings] table of a scenario. "
            "Give durations with a unit (200ms, 10s, 5min, 3h). A bare number means microseconds, "
            "unless --set gives it to a key that the database spells the same way."
        )


def show(name: str, policy: type[Replica]) -> None:
    """Print a policy's guarantees, its source and its settings."""
    print_wrapped(f"{name}\n  Guarantees: {policy.claims}\n  Model: {policy_source_note(policy)}")
    rows = settings_table(policy)
    if not rows:
        print("    (no settings)")
    for row in rows:
        value = (
            "is selected by the seed" if row["by_seed"] else f"= {format_default(row['default'])}"
        )
        print_wrapped(f"    {row['setting']} {value}   ({row['accepts']})")
        if text := meaning(row):
            print_wrapped(f"        {text}")
    print()


def meaning(row: dict[str, Any]) -> str:
    """Return the description of a setting in a row of `settings_table`."""
    return str(row["meaning"])


def format_default(default: Any) -> str:
    """Format a setting's default value as a user would type it."""
    if default is None or default == ():
        return "none"
    return str(default).lower() if isinstance(default, bool) else str(default)


def summarize_policy(policy: type[Replica]) -> str:
    """Return the first sentence of the docstring of a policy's package, or else of its module."""
    package, _, module = policy.__module__.rpartition(".")
    is_built_in = f"{policy.__module__}:{policy.__name__}" in POLICIES.values()
    text = _first_sentences(package) if is_built_in else policy_source_note(policy)
    sentence = re.split(r"\. (?=[A-Z`])", text or f"The class {policy.__name__} of {module}")[0]
    return sentence.removesuffix(".")


def policy_source_note(policy: type[Replica]) -> str:
    """Return the opening of a policy's module docstring, which names the modelled system."""
    return _first_sentences(policy.__module__)


def _first_sentences(module_name: str) -> str:
    """Return a module's docstring up to the first full stop that ends a line."""
    module = sys.modules[module_name]
    doc, file = module.__doc__, Path(getattr(module, "__file__", None) or "")
    source = file.parent / f"{module_name.rpartition('.')[2]}.py"
    # mypyc drops the docstring of a module that it compiles, but the source is installed too.
    if not doc and source.is_file():
        doc = ast.get_docstring(ast.parse(source.read_bytes()))
    first = (doc or "").strip().split("\n\n")[0]
    whole = re.match(r"(?s).*?\.(?=\n|$)", first)
    return " ".join((whole[0] if whole else first).split())
