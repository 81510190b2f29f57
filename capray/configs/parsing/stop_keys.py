"""Find the grace period and the hooks with which a deployment stops its servers."""

from __future__ import annotations

import re

from capray.configs.entries import Section
from capray.configs.parsing.containers import is_tool
from capray.configs.parsing.yaml_cursor import Cursor

POD_GRACE, COMPOSE_GRACE = "30s", "10s"  # the defaults of Kubernetes and of Docker Compose
_GRACE = re.compile(r"terminationGracePeriod(?:Seconds)?|stop_grace_period")
_HOOK = re.compile(r"preStop\w{0,20}|pre_stop")


def read_stop_keys(section: Section, *values: Cursor) -> None:
    """Add the grace periods and hooks in and below `values` to the section of some servers.

    Disabled blocks are skipped, and so are those of tools and probes, which stop no server.
    """
    for value in filter(None, values):
        if value["enabled"].text.lower() == "false":
            continue
        if _GRACE.fullmatch(value.key):
            section.stop_keys.append((value.key, value.text))
        elif _HOOK.fullmatch(value.key):
            section.stop_keys.append((value.key, ""))
        else:
            parts = [one for one in value.children() if one]
            read_stop_keys(
                section,
                *(one for one in parts if not (is_tool(one.key) or "probe" in one.key.lower())),
            )
