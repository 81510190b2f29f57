"""The configuration lines of MySQL for each of the policy's settings."""

from capray.policies.common.render_config_files import Files, Line


def _mysql_names(name: str) -> tuple[str, ...]:
    """Return a MySQL variable's name before 8.0.26, and both names with the prefix `loose`."""
    old_name = name.replace("source", "master").replace("replica_", "slave_")
    return old_name, f"loose_{name}", f"loose_{old_name}"


MYSQL_VARIABLES = {  # the settings that are system variables, with the form of their values
    "transaction_isolation": "{}",
    "innodb_lock_wait_timeout": "{s}",
    "innodb_rollback_on_timeout": "{on}",
    "innodb_deadlock_detect": "{on}",
    "wait_timeout": "{s}",
    "max_connections": "{}",
    "sync_binlog": "{}",
    "innodb_flush_log_at_trx_commit": "{}",
    "rpl_semi_sync_source_timeout": "{ms}",
    "rpl_semi_sync_source_wait_for_replica_count": "{}",
    "rpl_semi_sync_source_wait_point": "{}",
    "replica_net_timeout": "{s}",
    "group_replication_consistency": "{}",
    "group_replication_member_expel_timeout": "{s}",
    "group_replication_unreachable_majority_timeout": "{s}",
    "group_replication_autorejoin_tries": "{}",
    "group_replication_exit_state_action": "{}",
    "group_replication_paxos_single_leader": "{on}",
}
FILES: Files = {
    "my.cnf": {
        "replication=semisync": Line(
            "plugin_load_add = semisync_source.so;semisync_replica.so\n"
            "rpl_semi_sync_replica_enabled = ON\n"
            "# only on the current source:\nrpl_semi_sync_source_enabled = ON",
            _mysql_names("rpl_semi_sync_source_enabled"),
            {"off": "async"},
        ),
        "replication=group": Line(
            "plugin_load_add = group_replication.so\ngroup_replication_single_primary_mode = ON",
            _mysql_names("group_replication_single_primary_mode"),
        ),
        **{
            name: Line(f"{name} = {unit}", _mysql_names(name))
            for name, unit in MYSQL_VARIABLES.items()
        },
    },
    "CHANGE REPLICATION SOURCE TO": {
        "source_connect_retry": Line("SOURCE_CONNECT_RETRY = {s}", ("master_connect_retry",)),
        "source_retry_count": Line("SOURCE_RETRY_COUNT = {}", ("master_retry_count",)),
    },
    "your failover tool": {
        "promote_after=0s": "",
        "promote_after": "# promote a replica after {s} s without the source",
    },
    "sysctl.conf": {
        "tcp_keepalive_time": "net.ipv4.tcp_keepalive_time = {s}",
        "tcp_keepalive_intvl": "net.ipv4.tcp_keepalive_intvl = {s}",
        "tcp_keepalive_probes": "net.ipv4.tcp_keepalive_probes = {}",
    },
}
