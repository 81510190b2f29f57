"""The settings of MySQL that have no effect in some modes."""

from capray.policies.mysql.settings import MySqlSettings
from capray.scenario.setting_rules import TRANSACTION_RULE, Rule

RULES = (
    TRANSACTION_RULE._replace(
        names="transaction_isolation innodb_rollback_on_timeout innodb_deadlock_detect "
        "wait_timeout tcp_keepalive_time tcp_keepalive_intvl tcp_keepalive_probes"
    ),
    Rule[MySqlSettings](
        "rpl_semi_sync_source_timeout rpl_semi_sync_source_wait_for_replica_count "
        "rpl_semi_sync_source_wait_point",
        lambda settings, _: settings.replication != "semisync",
        "replication is not semisync",
    ),
    Rule[MySqlSettings](
        "replica_net_timeout source_connect_retry source_retry_count promote_after "
        "failover_tool_node failover_asks_replicas errant_transactions client_discovery",
        lambda settings, _: settings.replication in ("none", "group"),
        "replication is neither async nor semisync",
    ),
    Rule[MySqlSettings](
        "failover_asks_replicas errant_transactions",
        lambda settings, _: not settings.promote_after_us,
        "no replica is promoted (promote_after is 0)",
    ),
    Rule[MySqlSettings](
        "group_replication_consistency group_replication_member_expel_timeout "
        "group_replication_unreachable_majority_timeout group_replication_autorejoin_tries "
        "group_replication_exit_state_action group_replication_paxos_single_leader",
        lambda settings, _: settings.replication != "group",
        "replication is not group",
    ),
    Rule[MySqlSettings](
        "client_timeout client_hosts client_discovery",
        lambda settings, _: settings.routing == "local",
        "clients use only the server on their own node (routing is local)",
    ),
)
NODE_CLIENT_SETTINGS = ("client_hosts", "client_discovery")
