"""The settings of the CRDT store that have no effect in some modes."""

from capray.policies.crdt.settings import CrdtSettings
from capray.scenario.setting_rules import Rule

RULES = (
    Rule[CrdtSettings](
        "delta_buffer",
        lambda settings, _: settings.replication != "delta",
        "replication is not delta",
    ),
)
