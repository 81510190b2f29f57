"""The settings of MongoDB that have no effect in some modes."""

from capray.policies.mongodb.settings import MongoSettings
from capray.scenario.setting_rules import Rule

RULES = (
    Rule[MongoSettings](
        "local_threshold",
        lambda settings, _: settings.read_preference == "primary",
        "read_preference is primary",
    ),
)
LIBRARY_RULES = {"mongodb": RULES}
