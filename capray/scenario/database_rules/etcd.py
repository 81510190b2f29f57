"""The settings of etcd that have no effect in some modes."""

from capray.policies.etcd.settings import EtcdSettings
from capray.scenario.setting_rules import Rule, asks_at, lock_rule

RULES = (
    Rule[EtcdSettings](
        "read_only_option read_index_retry",
        lambda settings, scenario: (
            settings.read_consistency == "serializable" and not asks_at(scenario, "linearizable")
        ),
        "all reads are serializable",
    ),
)
LIBRARY_RULES = {"etcd": (lock_rule("ttl"),)}
