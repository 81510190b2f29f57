"""The settings of Dynamo that have no effect in some modes."""

from capray.policies.dynamo.settings import DynamoSettings
from capray.scenario.setting_rules import Rule

RULES = (
    Rule[DynamoSettings](
        "handoff_interval",
        lambda settings, _: not settings.sloppy_quorum,
        "no hints are stored (sloppy_quorum is false)",
    ),
)
