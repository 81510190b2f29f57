"""Each setting of each model has a key that `--config` reads, or a stated reason for having none."""

import pytest
from support.config_samples import read

from capray.addons.configs.products import formats
from capray.policies import POLICIES, load
from capray.policies.common.render_config_files import config_keys
from capray.scenario.parse_settings import fields_of

LAYOUT = "It follows from the servers, images and roles in the files, and from no single key."
TRIAL = "It describes the state, the machines or the operator's actions in one trial."
CLIENT = "An application sets it in its code, or in a consumer's file, which capray does not read."
FIXED = "The product has no key for it."
NO_PRODUCT = {"abd", "crdt", "omnipaxos", "write-all"}  # These protocols have no files.
POSTGRES = {
    LAYOUT: "server standby standbys",
    TRIAL: "busy query_at query_for vacuum_at database_size backup_rate backup_checkpoint plan "
    "writeback_seed",
    CLIENT: "standby_reads query_timeout connect_timeout",
}
REASONS = {
    "rdbms": [{LAYOUT: "server", TRIAL: "plan", CLIENT: "query_timeout connect_timeout"}],
    "postgres": [
        POSTGRES,
        {LAYOUT: "after_promotion", TRIAL: "promote_at rejoin", FIXED: "failover_timeout"},
    ],
    "patroni": [
        POSTGRES,
        {
            LAYOUT: "etcd",
            TRIAL: "kill_at start start_jitter full_disk first_synchronous_standby",
            FIXED: "promotion version",
            CLIENT: "client_hosts client_discovery",
        },
    ],
    "cloudnativepg": [
        POSTGRES,
        {
            LAYOUT: "control_plane",
            "It is a flag of Kubernetes itself.": "node_monitor_grace_period",
        },
    ],
    "mysql": [
        {
            LAYOUT: "failover_asks_replicas",
            TRIAL: "failover_tool_node errant_transactions",
            CLIENT: "routing client_timeout client_hosts client_discovery",
        }
    ],
    "kafka": [
        {
            LAYOUT: "brokers controllers broker_rack zones_as_racks eligible_leader_replicas",
            TRIAL: "timer_slack active_controller start start_jitter placement_seed writeback_seed",
            CLIENT: "auto_offset_reset fetch_max_wait max_poll_records poll_timeout",
        }
    ],
    "cassandra": [
        {
            LAYOUT: "strategy datacenters racks zones_as_racks",
            TRIAL: "stage_latency local_stage_latency first_read_latency past_reads past_age "
            "past_read_timeouts anti_entropy_interval join_as_seed hint_timers_drift token_seed",
            CLIENT: "commit_consistency timestamps driver_own_reads",
            FIXED: "reads_sent_to gossip_interval",
            "The files name the seeds by addresses, which the model's nodes lack.": "seeds",
            "Its other value places capray's own keys, and no real partitioner does.": "partitioner",
        }
    ],
    "redis": [
        {
            LAYOUT: "primary sentinel_only stop_hook stop_hook_timeout sentinel_outlives_hook",
            TRIAL: "reset_sentinels kill_at kill_for kill_node ping_phase",
            CLIENT: "query_timeout connect_timeout",
            FIXED: "failover_delay failover_delay_jitter",
        }
    ],
    "mongodb": [
        {
            LAYOUT: "version arbiters priorities",
            TRIAL: "apply_time step_down_at sync_sources",
            CLIENT: "causal_consistency",
        }
    ],
    "zookeeper": [
        {
            LAYOUT: "voters fails_on_early_commit",
            TRIAL: "tick_phase tick_phase_width leader_port restart_pause load_after_crash",
            CLIENT: "sessions client_retry_min client_retry_max",
            FIXED: "finalize_wait",
        }
    ],
    "etcd": [
        {
            LAYOUT: "version",
            FIXED: "check_quorum election_timeout_max reset_timer_on_new_term read_only_option "
            "max_inflight max_entries request_timeout read_index_retry dial_timeout dial_retry",
        }
    ],
    "dynamo": [
        {
            "It belongs to the paper's design, which Riak implements differently.": "read_repair "
            "clock_threshold response_timeout request_timeout retry_interval gossip_interval "
            "handoff_interval partitioner ring_seed"
        }
    ],
}
# The key of each of these settings cannot be converted exactly, so the output names it.
REPORTED = {
    "postgres": {"wal_kept": "wal_keep_size", "priorities": "priority", "locations": "location"},
    "patroni": {"wal_kept": "wal_keep_size"},
    "cloudnativepg": {"wal_kept": "wal_keep_size"},
    "cassandra": {
        "coordinator_only": "join_ring",
        "clock_tick": "approximate_time_precision_ms",
        "fd_initial_value": "fd_initial_value_ms",
        "fd_max_interval": "fd_max_interval_ms",
        "ring_delay": "ring_delay_ms",
    },
    "redis": {"replica_priorities": "replica-priority"},
    "mongodb": {"write_concern_majority_journal_default": "writeConcernMajorityJournalDefault"},
    "zookeeper": {"commit_log_count": "commitLogCount", "txn_log_sync": "snapshotSizeFactor"},
    "etcd": {"stream_timeout": "raft-read-timeout"},
    "dynamo": {"anti_entropy_interval": "anti_entropy"},
}
UNMANAGED = (
    "apiVersion: postgresql.cnpg.io/v1\nkind: Cluster\nspec: {instances: 3}\n"
    "metadata: {annotations: {cnpg.io/reconciliationLoop: disabled}}"
)
READ_ONLY = (
    "services: {zk: {image: zookeeper, environment: "
    "[JVMFLAGS=-Dreadonlymode.enabled=true, ZOO_CFG_EXTRA=localSessionsEnabled=true]}}"
)
# The format's own code reads these settings. Each has a file, its text and the resulting value.
DERIVED = {
    "postgres": {
        "conninfo_timeout": (
            "repmgr.conf",
            "failover=automatic\nconninfo='connect_timeout=7'",
            "7s",
        )
    },
    "cloudnativepg": {"reconciliation_loop": ("c.yaml", UNMANAGED, False)},
    "cassandra": {
        "hinted_handoff_throttle_bytes": ("cassandra.yaml", "hinted_handoff_throttle: 2KiB", 2048),
        "dynamic_snitch_badness_percent": (
            "cassandra.yaml",
            "dynamic_snitch_badness_threshold: 0.1",
            10,
        ),
    },
    "zookeeper": {"read_only_mode": ("compose.yaml", READ_ONLY, True)},
    "redis": {"save": ("redis.conf", 'save ""', False)},
    "etcd": {
        "initial_cluster_state": (
            "etcd.yml",
            "name: a\ninitial-cluster-state: existing",
            "existing",
        )
    },
}


def test_only_protocols_without_a_product_lack_a_format():
    assert set(POLICIES) - set(formats()) == NO_PRODUCT


@pytest.mark.parametrize("policy", sorted(set(POLICIES) - NO_PRODUCT))
def test_every_setting_is_accounted_for_once(policy):
    settings = [name.removesuffix("_us") for name in fields_of(load(policy).Settings)]
    with_line = {key.setting for key in config_keys(policy)}
    with_reason = " ".join(names for table in REASONS[policy] for names in table.values()).split()
    found = [*with_line, *with_reason, *REPORTED.get(policy, ()), *DERIVED.get(policy, ())]
    assert sorted(found) == sorted(settings)


@pytest.mark.parametrize("policy", REPORTED)
def test_a_key_that_cannot_be_converted_is_named(tmp_path, policy):
    for key in REPORTED[policy].values():
        assert key in read(tmp_path, {"file": f"{key} 7"}, policy=policy).not_modelled


@pytest.mark.parametrize("policy", DERIVED)
def test_a_key_outside_the_table_sets_its_setting(tmp_path, policy):
    for setting, (name, text, value) in DERIVED[policy].items():
        assert read(tmp_path, {name: text}).settings[setting] == value
