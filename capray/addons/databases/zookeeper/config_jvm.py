"""Decide which variables pass their flags to a ZooKeeper server's JVM, in scripts and containers."""

from __future__ import annotations

import re

from capray.addons.configs.cluster import Draft
from capray.addons.configs.entries import Entry, Section
from capray.addons.configs.file_formats.embedded import holds_flags, parse_flags

# Each variable with the program that reads it. A flag in a later variable overrides an earlier one.
JVM_VARIABLES = {
    "JAVA_TOOL_OPTIONS": "java",
    "JDK_JAVA_OPTIONS": "java",
    "SERVER_JVMFLAGS": "zkServer.sh",
    "JVMFLAGS": "zkServer.sh",
    "KAFKA_OPTS": "kafka-run-class.sh",
    "_JAVA_OPTIONS": "java",
}
_OF_CLIENT = "CLIENT_JVMFLAGS"  # Only zkCli.sh reads this variable.


def variables_of(program: str) -> str:
    """Return a pattern for the variables that reach a JVM which `program` starts."""
    return "|".join(name for name, reader in JVM_VARIABLES.items() if reader in (program, "java"))


def keep_flags_of_server(draft: Draft, section: Section, key: str) -> None:
    """Keep only the flag for `key` that the server's JVM would use, among a section's variables.

    A variable that the section passes on itself, as in `java $MY_OPTS`, counts as reaching the JVM.
    For any other unknown variable, a container's image decides later, and a script is reported.
    """
    uses = " ".join([section.container.command, *(entry.value for entry in section.entries)])
    listed: list[tuple[int, int]] = []  # The precedence and the position of each flag.
    dropped = set()
    for position, variable in _find_flags(section.entries, key).items():
        others = uses.replace(variable.value, "", 1)
        if variable.key in JVM_VARIABLES:
            listed.append((list(JVM_VARIABLES).index(variable.key), position))
        elif re.search(rf"\$[{{(]?{re.escape(variable.key)}\b", others):
            continue
        elif variable.key == _OF_CLIENT:
            dropped.add(position)
            draft.notes.append(f"{key} has no effect in {_OF_CLIENT}, which only zkCli.sh reads.")
        elif section.kind in ("file", "unit"):
            dropped.add(position)
            reason = (
                f"{key} is in a variable of {variable.file} that is not known to reach the server "
                "(if it does, use --set read_only_mode=true)"
            )
            if "read_only_mode" not in draft.overridden:
                draft.report(key, reason=reason)
    entries = section.entries
    if len({entries[position].value for _, position in listed}) > 1:
        dropped |= {position for _, position in sorted(listed)[:-1]}
    section.entries = [entry for position, entry in enumerate(entries) if position not in dropped]


def _find_flags(entries: list[Entry], key: str) -> dict[int, Entry]:
    """Return the variable of each flag for `key`, by the flag's position among the entries."""
    found = {}
    for at, variable in enumerate(entries):
        if variable.key.isupper() and holds_flags(variable.key):
            # The parsers put a variable's flags directly after the variable.
            following = zip(enumerate(entries[at + 1 :], at + 1), parse_flags(variable.value))
            for (position, entry), flag in following:
                if entry.key == flag.key == key:
                    found[position] = variable
    return found
