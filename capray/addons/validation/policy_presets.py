"""Named database configurations that several studies share."""

from typing import Any

Settings = dict[str, Any]
ONE: Settings = {"read_consistency": "ONE", "write_consistency": "ONE"}
QUORUM: Settings = {"read_consistency": "QUORUM", "write_consistency": "QUORUM"}
SERIAL: Settings = {"read_consistency": "SERIAL", "write_consistency": "SERIAL"}
ETCD_SERIALIZABLE: Settings = {"read_consistency": "serializable"}
ETCD_LEASE_READS: Settings = {"read_only_option": "lease"}
# The releases and the state of the real servers that capray's validation has measured.
AS_MEASURED: dict[str, Settings] = {
    "etcd": {"version": "3.4"},
    # Faults name nodes by number, so no seed may select the controller or a topic's replicas.
    "kafka": {"active_controller": -1, "placement_seed": -1, "writeback_seed": -1},
    "cassandra": {
        "num_tokens": 1,
        "past_reads": 0,
        "fd_max_interval_us": 2_000_000_000_000,
        "hint_timers_drift": False,
    },
}
# The measured ZooKeeper was release 3.8.0. New real trials run a later release, which refuses this.
ZOOKEEPER_3_8: Settings = {"fails_on_early_commit": True}
SENTINEL: Settings = {"down_after": "2s", "failover_timeout": "10s"}
# For a PostgreSQL standby.
PROMOTED: Settings = {"promotion": "automatic", "failover_timeout": "4s", "rejoin": "rewind"}
SYNCHRONOUS: Settings = {"synchronous": True, "after_promotion": "alone"}  # Like pg_auto_failover.
# The policy and the settings for each name that the studies' tables show.
STORES: dict[str, tuple[str, Settings]] = {
    "one server": ("rdbms", {}),
    "zookeeper": ("zookeeper", {}),
    "zookeeper sync": ("zookeeper", {"read_mode": "sync"}),
    "etcd": ("etcd", {}),
    "etcd serializable": ("etcd", ETCD_SERIALIZABLE),
    "etcd lease reads": ("etcd", ETCD_LEASE_READS),
    "cassandra ONE": ("cassandra", {}),
    "cassandra QUORUM": ("cassandra", QUORUM),
    "cassandra SERIAL": ("cassandra", SERIAL),
    "dynamo, merging": ("dynamo", {}),
    "dynamo, last write wins": ("dynamo", {"client": "last-write-wins"}),
    "redis": ("redis", SENTINEL),
    "postgres, asynchronous standby": ("postgres", {"standby": 3, **PROMOTED}),
    "postgres, synchronous standby": ("postgres", {"standby": 3, **SYNCHRONOUS, **PROMOTED}),
    "crdt": ("crdt", {}),
    "abd": ("abd", {}),
    "write-all": ("write-all", {}),
}
