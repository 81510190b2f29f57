"""The settings of the CRDT store that have no effect in some modes."""

from __future__ import annotations

from capray.scenario.setting_rules import Rule

RULES = (
    Rule(
        "delta_buffer",
        lambda settings, _: settings.replication != "delta",
        "replication is not delta",
    ),
)
