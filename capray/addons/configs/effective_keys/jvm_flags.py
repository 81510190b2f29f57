"""Find the system properties in a JVM's flags, and drop those that the server does not read.

The parsers turn `-Dcassandra.commitlog_sync=batch` into the key `commitlog_sync`. A server takes
most keys only from its own file, so applying such a flag would simulate another cluster.
"""

import re
from collections.abc import Collection

from capray.addons.configs.cluster import Draft
from capray.addons.configs.entries import Section
from capray.policies.common.render_config_files import config_files, config_keys


def property_values(text: str, name: str) -> list[str]:
    """Return the value of each flag in `text` for a property whose name matches the pattern `name`.

    >>> property_values("java -Da.b=1 -Da.bc=2 -Da.b Main", "a[.]b")
    ['1', '']
    """
    return re.findall(rf"""(?<![\w-])-D{name}(?:=["']?([^\s"',;\]]*)|(?![\w.-]))""", text)


def flag_text(section: Section) -> str:
    """Return a section's values and command as one text, in which to search for JVM flags."""
    return " ".join([*(entry.value for entry in section.entries), section.container.command])


def keys_of_file(policy: str, file: str) -> set[str]:
    """Return the current and former names of the modelled keys in one of a product's files."""
    settings = {label.partition("=")[0] for label in config_files(policy)[file]}
    own = (key for key in config_keys(policy) if key.setting in settings)
    return {name for key in own for name in (key.name, *key.line.names)}


def drop_jvm_flags(draft: Draft, keys: Collection[str], file: str) -> None:
    """Drop the entries that JVM flags give to `keys`, which the server takes from `file`."""
    for section in draft.sections:
        text = flag_text(section)
        for key in dict.fromkeys(entry.key for entry in section.entries if entry.key in keys):
            for value in property_values(text, rf"(?:\w+\.)?{re.escape(key)}"):
                own = [e for e in section.entries if e.key == key and value in ("", e.value)]
                if own:
                    # A chart's section can also hold the file itself, with the same key.
                    flag = next((e for e in own if e.place and e.place.form == "flags"), own[-1])
                    section.entries.remove(flag)
                    draft.notes.append(
                        f"{key} has no effect as a JVM flag, because the server takes it from {file}."
                    )
