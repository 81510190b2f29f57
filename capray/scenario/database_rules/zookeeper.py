"""The settings of ZooKeeper that have no effect in some modes."""

from capray.policies.zookeeper.settings import ZooKeeperSettings
from capray.scenario.setting_rules import Rule, lock_rule

RULES = (
    Rule[ZooKeeperSettings](
        "tick_phase_width",
        lambda settings, _: settings.tick_phase_us is None,
        "tick_phase is not set",
    ),
    Rule[ZooKeeperSettings](
        "restart_pause",
        lambda settings, _: settings.reconfig_enabled,
        "members change without restarts (reconfig_enabled is true)",
    ),
    Rule[ZooKeeperSettings](
        "session_timeout min_session_timeout max_session_timeout",
        lambda settings, _: settings.read_only_mode,
        "the local sessions of read_only_mode never time out in the model",
    ),
)
LIBRARY_RULES = {"zookeeper": (lock_rule("trust_suspended"),)}
NODE_CLIENT_SETTINGS = ("sessions", "client_retry_min", "client_retry_max")
REFUSED_WITH_REMOTE_CLIENTS = ("read_only_mode",)
