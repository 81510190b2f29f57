"""Keep a JVM flag only if it certainly reaches a ZooKeeper server, in scripts and containers.

No shell is interpreted. A flag counts if it stands in the command `java` itself, or in a variable
that the server's launcher reads and that plain assignments set. Any other flag is reported.
"""

import re

from capray.addons.configs.cluster import Draft
from capray.addons.configs.effective_keys.jvm_flags import flag_text, property_values
from capray.addons.configs.entries import Section
from capray.addons.configs.file_formats.embedded import holds_flags
from capray.addons.configs.topology import file_name

READ_ONLY = "readonlymode.enabled"  # This is the only property without the prefix `zookeeper.`.
_SETTINGS = {
    READ_ONLY: "read_only_mode",
    "cnxTimeout": "connection_timeout",
    "fastleader.minNotificationInterval": "min_notification",
    "fastleader.maxNotificationInterval": "max_notification",
    "leaderConnectDelayDuringRetryMs": "leader_connect_retry",
}
# The variables that each launcher passes on. All launchers end in `java`, which reads its own.
_VARIABLES = {
    "java": ("JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "_JAVA_OPTIONS"),
    "zkServer.sh": ("SERVER_JVMFLAGS", "JVMFLAGS"),
    "zookeeper-server-start.sh": ("KAFKA_OPTS",),  # See kafka-run-class.sh.
}
_OF_CLIENT = "CLIENT_JVMFLAGS"  # Only zkCli.sh reads this variable.
_SOURCED = ("java.env", "zookeeper-env.sh")  # zkServer.sh reads these files through zkEnv.sh.
_LAUNCH = re.compile(
    r"(?:ExecStart=|exec )?(?:\S*/)?(java|zkServer\.sh|zookeeper-server-start)(?:\.sh)?"
    r"(?: [^;&|]*)?"
)
_ASSIGNMENT = re.compile(r"""(export )?(\w+)=("[^"`]*"|'[^']*'|[^\s"'`;&|]*)""")
_UNIT_LINE = re.compile(r"(?!Environment|UnsetEnvironment)[A-Z][a-z]\w+=.*|\[\w+\]")


def variables_of(launcher: str) -> str:
    """Return a pattern for the variables that reach a JVM which `launcher` starts."""
    return "|".join({**dict.fromkeys(_VARIABLES["java"]), **dict.fromkeys(_VARIABLES[launcher])})


def keep_flags_of_server(draft: Draft) -> None:
    """Drop the flags for modelled keys that may not reach the server, and report doubtful ones."""
    for key, setting in _SETTINGS.items():
        name = re.escape(key if key == READ_ONLY else f"zookeeper.{key}")
        for section in draft.sections:
            _drop_flags_of_client(draft, section, key, name)
        for section in draft.sections:
            if not _is_doubtful(draft, section, key, name):
                continue
            section.entries = [entry for entry in section.entries if entry.key != key]
            if setting not in draft.overridden:
                value = "true" if key == READ_ONLY else "VALUE"
                reason = (
                    f"the JVM flag for {key} in {file_name(section)} is not known to reach the "
                    f"server (if it does, use --set {setting}={value})"
                )
                draft.report(key, reason=reason)


def find_overwritten_properties(draft: Draft) -> list[str]:
    """Return the keys that every server's zoo.cfg sets, so that a JVM flag for them has no effect.

    QuorumPeerConfig.parseProperties overwrites the property with the value from the file.
    """

    def is_in_file(key: str, section: Section) -> bool:
        flags = property_values(flag_text(section), re.escape(f"zookeeper.{key}"))
        return sum(entry.key == key for entry in section.entries) > len(flags)

    return [
        key
        for key in _SETTINGS
        if key != READ_ONLY
        and (
            any(is_in_file(key, one) for one in draft.sections if one.kind == "file")
            or (draft.servers and all(is_in_file(key, one) for one in draft.servers))
        )
    ]


def _is_doubtful(draft: Draft, section: Section, key: str, name: str) -> bool:
    """Return whether a section has a flag for `key` that may not set the property `name`."""
    values = property_values(flag_text(section), name)
    if key == READ_ONLY:  # Any other value is the default, wherever it stands.
        return "true" in map(str.lower, values) and not _is_certain(draft, section, name)
    with_any_prefix = property_values(flag_text(section), rf"(?:\w+\.)?{re.escape(key)}")
    return values != with_any_prefix or bool(values and not _is_certain(draft, section, name))


def _drop_flags_of_client(draft: Draft, section: Section, key: str, name: str) -> None:
    """Drop the flags for a key if only the client's variable has them, and nothing passes it on."""
    client = [entry for entry in section.entries if entry.key == _OF_CLIENT]
    others = Section([e for e in section.entries if e not in client], container=section.container)
    text = flag_text(others)
    is_only_client = not (property_values(text, name) or _OF_CLIENT in text)
    if is_only_client and property_values(flag_text(section), name):
        section.entries = [
            entry._replace(value=re.sub(f"-D{name}", "", entry.value))
            for entry in section.entries
            if entry.key != key
        ]
        draft.notes.append(f"{key} has no effect in {_OF_CLIENT}, which only zkCli.sh reads.")


def _is_certain(draft: Draft, section: Section, name: str) -> bool:
    """Return whether the flags of a section for the property `name` are those that the JVM gets."""
    scripts = [other for other in draft.sections if other.script and other is not section]
    holders = [
        entry
        for entry in section.entries
        if holds_flags(entry.key)
        and entry.key != "ExecStart"
        and property_values(entry.value, name)
    ]
    texts = [*(entry.value for entry in holders), *_commands(section), *(s.script for s in scripts)]
    if len({value for text in texts for value in property_values(text, name)[-1:]}) > 1:
        return False
    launchers = _launchers(section) or set().union(*map(_launchers, scripts))
    if not launchers and file_name(section) in _SOURCED:
        launchers = {"zkServer.sh"}
    if not holders:
        return section.kind == "bitnami" or _launchers(section) == {"java"}
    if file_name(section) in _SOURCED and launchers != {"zkServer.sh"}:
        return False
    has_known_image = not (section.script or section.has_own_image or section.container.command)
    for variable in {entry.key for entry in holders}:
        # `drop_ignored_variables` later decides which variables a known image passes on.
        is_read = has_known_image or all(
            re.fullmatch(variables_of(launcher), variable) for launcher in launchers or {"java"}
        )
        setters = [s for s in scripts if re.search(rf"\b{re.escape(variable)}\b", s.script)]
        if not is_read or not all(_keeps_flag(s, variable, name) for s in (section, *setters)):
            return False
    return True


def _lines(section: Section) -> list[str]:
    return list(filter(None, map(str.strip, section.script.replace("\\\n", " ").split("\n"))))


def _commands(section: Section) -> list[str]:
    """Return the container's command, or the script's lines, that only start a known launcher."""
    return list(filter(_LAUNCH.fullmatch, [section.container.command, *_lines(section)]))


def _launchers(section: Section) -> set[str]:
    names = (match[1] for command in _commands(section) if (match := _LAUNCH.fullmatch(command)))
    return {name if name in _VARIABLES else f"{name}.sh" for name in names}


def _keeps_flag(section: Section, variable: str, name: str) -> bool:
    """Return whether a script has only plain lines, none of which takes the flag out of `variable`.

    A script that assigns the flag must also pass the variable on. Only the files that zkServer.sh
    reads can do so without `export`, and only for that script's own variables.
    """
    is_sourced = file_name(section) in _SOURCED and variable in _VARIABLES["zkServer.sh"]
    has_flag = not property_values(section.script, name)  # The flag then comes from elsewhere.
    is_passed_on = has_flag or is_sourced
    is_unit = "[Service]" in _lines(section)
    for line in _lines(section):
        if is_unit and line.startswith("Environment="):
            line = "export " + re.sub(r'^"(\w+=)', r'\1"', line.removeprefix("Environment="))
        elif _LAUNCH.fullmatch(line) or (is_unit and _UNIT_LINE.fullmatch(line)):
            continue
        assignment = _ASSIGNMENT.fullmatch(line)
        if assignment is None or (is_unit and not assignment[1]):
            return False
        export, assigned, value = assignment.groups()
        if assigned == variable:
            # Neither systemd nor single quotes expand a variable.
            extends = re.search(rf"\$(?:{variable}\b|\{{{variable}\}})", value)
            is_kept = has_flag and extends and not (is_unit or value.startswith("'"))
            has_flag = bool(is_kept or property_values(value, name))
            is_passed_on = is_passed_on or bool(export)
    return has_flag and is_passed_on
