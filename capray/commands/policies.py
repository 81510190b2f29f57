"""`capray policies`: each policy with what it claims, and its settings with units, defaults and
sources."""

from __future__ import annotations

import inspect
import json
import re
import sys
import typing
from collections.abc import Sequence
from typing import Any

import msgspec

from capray.errors import show_us
from capray.policies import POLICIES, entry_point_policies, load
from capray.replica.messages import Settings
from capray.replica.replica import Replica
from capray.replica.validation import describe_accepted_values


def settings_table(policy: type[Replica]) -> list[dict[str, Any]]:
    """One dict a setting: name (as a user writes it), default, accepts, meaning (with unit and
    source)."""
    rows, lines, defaults = [], _meanings(policy.Settings), policy.Settings()
    for field in msgspec.structs.fields(policy.Settings):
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
        said = [one.description for one in described if isinstance(one, msgspec.Meta)]
        meaning = next(filter(None, said), lines.get(name, ""))
        rows.append({"setting": name, "default": default, "accepts": accepts, "meaning": meaning})
    return rows


def _meanings(settings: type[Settings]) -> dict[str, str]:
    """What the docstring of a class of settings says of each: a line `name: meaning`, the next ones
    indented."""
    docs = (inspect.cleandoc(one.__doc__ or "") for one in reversed(settings.__mro__))
    found = (re.findall(r"^(\w+): (.*(?:\n +.*)*)", doc, re.MULTILINE) for doc in docs)
    return {name: " ".join(text.split()) for lines in found for name, text in lines}


def show_policies(name: str | None, as_json: bool) -> None:
    """Print one policy, or all.  Raises InputError for an unknown one."""
    for one in [name] if name else [*POLICIES, *entry_point_policies()]:
        policy = load(one)
        if as_json:
            said = {"policy": one, "claims": policy.claims, "source": policy_source_note(policy)}
            print(json.dumps({**said, "settings": settings_table(policy)}))
        else:
            show(one, policy)
    if not as_json:
        print(
            "Each is set by --set NAME=VALUE, or under [settings] of a scenario; a duration takes units (200ms, 10s, 5min, 3h), "
            "without one it is in microseconds."
        )


def show(name: str, policy: type[Replica]) -> None:
    """One policy for a reader, a line a setting."""
    print(name, f"  {policy.claims}", f"  {policy_source_note(policy)}", sep="\n")
    rows = settings_table(policy)
    if not rows:
        print("    (no settings)")
    for row in rows:
        print(
            f"    {row['setting']} = {format_default(row['default'])}   ({row['accepts']})  {meaning(row)}"
        )
    print()


def meaning(row: dict[str, Any]) -> str:
    """What a setting means; without the unit where a duration is shown with one."""
    text: str = row["meaning"]
    if row["accepts"] != "duration":
        return text
    return re.sub(r"; (microseconds|us)(?=[,;]|$)", "", text)


def format_default(default: Any) -> str:
    """A default as a user would type it."""
    if default is None or default == ():
        return "none"
    return str(default).lower() if isinstance(default, bool) else str(default)


def policy_source_note(policy: type[Replica]) -> str:
    """What a policy follows: the first sentences of its module, to the end of a line."""
    first = (sys.modules[policy.__module__].__doc__ or "").strip().split("\n\n")[0]
    whole = re.match(r"(?s).*?\.(?=\n|$)", first)
    return " ".join((whole[0] if whole else first).split())
