"""What Bitnami's Helm charts have in common, for the databases' readers of those charts."""

from __future__ import annotations

from capray.configs.entries import Entry, Section
from capray.configs.parsing.yaml_cursor import Cursor

_OTHER_CONFIGURATION = (
    *("existingConfigmap", "existingExtendedConfigmap", "existingConfiguration"),
    *("configurationCM", "extendedConfCM", "extraEnvVarsCM", "secretConfig"),
    "existingSecretConfig",
)


def chart_section(
    values: Cursor, chart: str, entries: list[Entry], nodes: int, *blocks: Cursor, tag: str = ""
) -> Section:
    """Return the section of a chart's servers.

    `chart` is the name and version of the chart whose defaults `entries` start with. `blocks` are
    the values for the servers' roles, whose variables and flags override `entries`. `tag` is the
    version that the chart installs unless the values give another.
    """
    tag = values["image.tag"].text or next((b["image.tag"].text for b in blocks), "") or tag
    section = Section(list(entries), nodes=nodes, image=f"chart:{tag}", kind="bitnami")
    section.notes.append(f"The defaults are those of Bitnami's chart {chart}.")
    for block in (values, *blocks):
        read_role_block(section, block)
    return section


def read_role_block(section: Section, block: Cursor) -> Section:
    """Add the values that every role of every chart has to `section`, and return the section."""
    section.entries += [*block["extraEnvVars"].variables(), *block["extraFlags"].flags()]
    section.unread += [key for key in _OTHER_CONFIGURATION if block[key]]
    if not block["persistence.enabled"].is_on(True):
        section.unsafe.append("persistence.enabled")
    return section
