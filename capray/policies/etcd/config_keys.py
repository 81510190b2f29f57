"""The configuration lines of etcd for each of the policy's settings."""

from capray.policies.common.render_config_files import Files, Line

FILES: Files = {
    "etcd.conf.yml": {
        "heartbeat_interval": "heartbeat-interval: {ms}",
        "election_timeout": "election-timeout: {ms}",
        "pre_vote": "pre-vote: {}",
        "snapshot_count": "snapshot-count: {}",
        "snapshot_catchup_entries": Line(
            "snapshot-catchup-entries: {}", ("experimental-snapshot-catchup-entries",)
        ),
        "strict_reconfig_check": "strict-reconfig-check: {}",
        "initial_election_tick_advance": "initial-election-tick-advance: {}",
    },
    "etcdctl": {
        "read_consistency=linearizable": "get --consistency=l",
        "read_consistency=serializable": "get --consistency=s",
        "new_members=learner": "member add --learner",
    },
}
