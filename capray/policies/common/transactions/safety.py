"""The order of safety of the settings that the models of PostgreSQL servers share."""

from capray.replica.setting_safety import SafetyScore, safer_if_longer, safest_last

TRANSACTION_SAFETY: dict[str, SafetyScore] = {
    "isolation": safest_last("read-committed", "repeatable-read", "serializable"),
    "idle_in_transaction_session_timeout": lambda value: bool(safer_if_longer(value)),
}
SERVER_SAFETY: dict[str, SafetyScore] = {
    **TRANSACTION_SAFETY,
    "synchronous_commit": safest_last("off", "local", "remote_write", "on", "remote_apply"),
}
