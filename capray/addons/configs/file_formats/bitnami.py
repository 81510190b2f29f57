"""What Bitnami's Helm charts have in common, for the databases' readers of those charts."""

from collections.abc import Collection

from capray.addons.configs.entries import Entry, Section
from capray.addons.configs.file_formats.stop_keys import read_pod_stop
from capray.addons.configs.file_formats.yaml_cursor import Cursor

_OTHER_CONFIGURATION = (
    *("existingConfigmap", "existingExtendedConfigmap", "existingConfiguration"),
    *("configurationCM", "extendedConfCM", "extraEnvVarsCM", "secretConfig"),
    "existingSecretConfig",
)
VARIABLES = "extraEnvVars"
FLAGS = "extraFlags"
GRACE = "terminationGracePeriodSeconds"


def chart_section(
    values: Cursor,
    chart: str,
    entries: list[Entry],
    nodes: int,
    *blocks: Cursor,
    tag: str = "",
    renders: Collection[str] = (VARIABLES, GRACE),
) -> Section:
    """Return the section of a chart's servers.

    `chart` is the name and version of the chart whose defaults `entries` start with. `blocks` are
    the values for the servers' roles, unless the chart takes those at its top level. `renders` lists
    which of the usual values reach the servers from there. Any other value stays unread, so a
    setting in it leaves the answer unconfirmed. `tag` is the version that the chart installs unless
    the values give another.
    """
    section = Section(list(entries), nodes=nodes, kind="bitnami")
    section.notes.append(f"The defaults are those of Bitnami's chart {chart}.")
    if values.chart_major is not None and f" {values.chart_major}." not in chart:
        section.guesses.append(f"version {values.chart_major} of the chart works like {chart}")
        tag = ""
    own_tag = values["image.tag"].text or next((b["image.tag"].text for b in blocks), "")
    section.image = f"chart:{own_tag or tag}"
    section.has_default_tag = not own_tag
    if blocks:
        read_role_block(section, values, renders=())
    for block in blocks or [values]:
        read_role_block(section, block, renders)
    return section


def read_role_block(
    section: Section, block: Cursor, renders: Collection[str] = (VARIABLES, FLAGS, GRACE)
) -> Section:
    """Add the usual values of one role to `section`, and return the section."""
    if VARIABLES in renders:
        section.entries += block[VARIABLES].variables()
    if FLAGS in renders:
        section.entries += block[FLAGS].flags()
    if GRACE in renders:
        read_pod_stop(section, block[GRACE])
    section.unread += [key for key in _OTHER_CONFIGURATION if block[key]]
    if not block["persistence.enabled"].is_on(True):
        section.unsafe.append("persistence.enabled")
    return section


def report_no_effect(section: Section, value: Cursor, reason: str) -> None:
    """Mark a value that the chart ignores as inactive, and add a note with the reason to `section`.

    Nothing happens if the user's file does not set the value.
    """
    if value:
        value.mark_inactive()
        section.notes.append(f"{value.key} has no effect, because {reason}.")
