"""The configuration lines of Cassandra for each of the policy's settings."""

from capray.policies.common.render_config_files import Files, Line, renamed_line


def _cassandra_duration(name: str) -> Line:
    """Return the template of the line in cassandra.yaml that sets the duration `name`.

    Before Cassandra 4.1, the name ended in `_in_ms`, and the value was an integer without a unit.
    """
    return renamed_line(f"{name}: {{ms}}ms", f"{name}_in_ms: {{ms}}")


FILES: Files = {
    "cassandra.yaml": {
        "num_tokens": "num_tokens: {}",
        "hinted_handoff": "hinted_handoff_enabled: {}",
        "max_hint_window": _cassandra_duration("max_hint_window"),
        "read_request_timeout": _cassandra_duration("read_request_timeout"),
        "write_request_timeout": _cassandra_duration("write_request_timeout"),
        "cas_contention_timeout": _cassandra_duration("cas_contention_timeout"),
        "hints_flush_period": _cassandra_duration("hints_flush_period"),
        "hint_window_persistent": "hint_window_persistent_enabled: {}",
        "internode_tcp_connect_timeout": _cassandra_duration("internode_tcp_connect_timeout"),
        "internode_tcp_user_timeout": _cassandra_duration("internode_tcp_user_timeout"),
        "internode_timeout": renamed_line("internode_timeout: {}", "cross_node_timeout: {}"),
        "endpoint_snitch=simple": Line("endpoint_snitch: SimpleSnitch", ("snitch",)),
        "endpoint_snitch=gossiping_property_file": ("endpoint_snitch: GossipingPropertyFileSnitch"),
        "dynamic_snitch": "dynamic_snitch: {}",
        "dynamic_snitch_update_interval": _cassandra_duration("dynamic_snitch_update_interval"),
        "dynamic_snitch_reset_interval": _cassandra_duration("dynamic_snitch_reset_interval"),
        "phi_convict_threshold": "phi_convict_threshold: {}",
        "commitlog_sync": "commitlog_sync: {}",
        "commitlog_sync_period": _cassandra_duration("commitlog_sync_period"),
    },
    "cqlsh": {
        "replication_factor": "-- in ALTER KEYSPACE (with NetworkTopologyStrategy, name each data centre instead):\n"
        "'replication_factor': {}",
        "gc_grace": "ALTER TABLE t WITH gc_grace_seconds = {s};",
        "read_repair": "ALTER TABLE t WITH read_repair = '{}';",
        "speculative_retry": Line(  # See SpeculativeRetryPolicy.fromString.
            "ALTER TABLE t WITH speculative_retry = '{}';",
            words={"none": "never", "99percentile": "99p", "99.0percentile": "99p", "99.0p": "99p"},
        ),
        "write_consistency=SERIAL": "UPDATE ... IF ...;  -- for writes",
        "write_consistency": "CONSISTENCY {};  -- for writes",
        "read_consistency": "CONSISTENCY {};  -- for reads",
    },
}
