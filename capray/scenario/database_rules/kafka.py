"""The settings of Kafka that have no effect in some modes."""

from capray.policies.kafka.settings import KafkaSettings
from capray.scenario.setting_rules import Rule

_CLIENT_RULES = (
    Rule[KafkaSettings](
        "enable_idempotence", lambda settings, _: settings.acks != "all", "acks is not all"
    ),
)
RULES = (
    *_CLIENT_RULES,
    Rule[KafkaSettings](
        "zones_as_racks", lambda _, scenario: not scenario.zones, "the cluster has no zones"
    ),
)
LIBRARY_RULES = {"kafka": _CLIENT_RULES}
