"""The settings of MySQL that `capray search` varies, because they weaken no guarantee."""

HARMLESS_SETTINGS = (
    {"group_replication_paxos_single_leader": True},
    {"innodb_rollback_on_timeout": True},
)
