"""What the reader knows about each product, apart from the table of its keys.

To add a product, add its lines to `FILES` in `capray.policies.common.render_config_files` and an
entry to `PRODUCTS`. Only `names` is required. A product whose nodes have different roles also needs
a `complete` function in `topology.py`.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field

from capray.configs import topology
from capray.configs.cluster import Draft
from capray.configs.entries import Entry, Section
from capray.configs.values import keys_by_name


@dataclass(frozen=True)
class Product:
    """How to recognize and simulate one product.

    Attributes:
        names: A pattern for the names of the product's files, images, programs and resources.
        server_keys: A pattern for keys that only a server of this product has. It is matched
            against the lower-case path of a key, with `_` between all words.
        not_modelled: The keys that affect behaviour under faults but have no setting. Each key has
            the value that the policy behaves like, or None if every value is worth reporting.
        manages: Other products whose presence in the same files is part of this product.
        complete: The function that sets the nodes, roles and defaults.
        ignores: A function that returns why the product does not read a key at some place.
        roles: The settings that list the nodes of a role, each with the name of such a node.
        leader: What the product calls the node that accepts writes, or "" if there is none.
        follower: What the product calls a node that holds another copy of the data.
        detection: The settings whose values, multiplied, give the time to detect a failure.
        levels: Client settings that the table compares side by side unless the user gives them.
        fixes: The changes of settings to try against the worst fault, the smallest change first.
        also_varied: The settings that `capray choose --config` varies besides the policy's usual
            ones, each with its values. An empty tuple means all values.
    """

    names: str
    server_keys: str = "(?!)"
    not_modelled: Mapping[str, str | None] = field(default_factory=dict)
    manages: tuple[str, ...] = ()
    complete: Callable[[Draft], None] = topology.complete_plain
    ignores: Callable[[Entry, Section, str], str] | None = None
    roles: Mapping[str, str] = field(default_factory=dict)
    leader: str = "leader"
    follower: str = "follower"
    detection: tuple[str, ...] = ()
    levels: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    fixes: Sequence[Mapping[str, str]] = ()
    also_varied: Mapping[str, tuple[str, ...]] = field(default_factory=dict)


_POSTGRES_NOT_MODELLED = {
    "fsync": "on",
    "recovery_min_apply_delay": "0",
    "max_slot_wal_keep_size": "-1",
    **dict.fromkeys(("wal_keep_size", "wal_keep_segments")),
}
_SYNCHRONOUS = {"synchronous": "true", "synchronous_commit": "on"}
_FAST_REPMGR = {"promotion": "automatic", "reconnect_attempts": "3", "reconnect_interval": "5s"}
_PATRONI_SYNC = {"synchronous_mode": "true", "synchronous_commit": "on"}
_KAFKA_SAFE = {"acks": "all", "unclean_leader_election_enable": "false"}
_REDIS_FENCED = {"min_replicas_to_write": "1", "min_replicas_max_lag": "2s"}
_QUORUM = {"write_consistency": "QUORUM", "read_consistency": "QUORUM"}

# If a name matches several products, the first one wins.
PRODUCTS: dict[str, Product] = {
    "patroni": Product(
        names=r"patroni|spilo|acid\.zalan|crunchydata",
        server_keys=r"^patroni_(?:name|scope)|^spilo_|bootstrap_dcs|loop_wait$|^restapi_listen",
        not_modelled={
            **_POSTGRES_NOT_MODELLED,
            **dict.fromkeys(("nofailover", "nosync", "check_timeline"), "false"),
            **dict.fromkeys(("failover_priority", "synchronous_node_count"), "1"),
            "watchdog.mode": "off",
            "synchronous_standby_names": "",
            **dict.fromkeys(("standby_cluster", "consul", "zookeeper", "kubernetes", "raft")),
            "citus": None,
        },
        manages=("postgres", "etcd", "zookeeper"),
        complete=topology.complete_patroni,
        ignores=topology.patroni_ignores,
        roles={"etcd": "an etcd member"},
        leader="primary",
        follower="standby",
        detection=("ttl_us",),
        fixes=(
            _PATRONI_SYNC,
            {**_PATRONI_SYNC, "synchronous_mode_strict": "true"},
            {"failsafe_mode": "true"},
            {"ttl": "20s", "loop_wait": "5s", "retry_timeout": "5s"},
        ),
    ),
    "kafka": Product(
        names=r"kafka|^cp-server$|^(?:server|broker|controller|producer)[\w.-]*\.properties",
        server_keys=r"(?:process_roles|broker_id|advertised_listeners|quorum_voters|log_dirs)$",
        not_modelled={
            **dict.fromkeys(("zookeeper.connect", "offsets.topic.replication.factor")),
            **dict.fromkeys(("transaction.state.log.min.isr", "broker.rack")),
            **dict.fromkeys(("log.flush.interval.messages", "log.flush.interval.ms")),
            "retries": "2147483647",
            "auto.leader.rebalance.enable": "true",
        },
        manages=("zookeeper",),
        complete=topology.complete_kafka,
        ignores=topology.kafka_ignores,
        roles={"controllers": "the active controller"},
        also_varied={"default_replication_factor": ("1", "3")},
        detection=("broker_session_timeout_us",),
        fixes=(
            _KAFKA_SAFE,
            {**_KAFKA_SAFE, "default_replication_factor": "3", "min_insync_replicas": "2"},
            {"replica_lag_time_max": "10s", "request_timeout": "10s"},
        ),
    ),
    "cassandra": Product(
        names=r"cassandra|\.cql$",
        server_keys=r"(?:commitlog_sync|endpoint_snitch|num_tokens|^cassandra_seeds)$",
        not_modelled={
            "num_tokens": "1",
            "paxos_variant": "v1",
            "disk_failure_policy": "ignore",
            "dynamic_snitch_badness_threshold": "1.0",
            **dict.fromkeys(("NetworkTopologyStrategy", "rack")),
        },
        complete=topology.complete_cassandra,
        leader="",
        follower="replica",
        levels={"ONE": {}, "QUORUM": _QUORUM},
        fixes=({"replication_factor": "3"}, _QUORUM, {"commitlog_sync": "batch"}),
    ),
    "redis": Product(
        names=r"redis|valkey|sentinel",
        server_keys=r"^sentinel_monitor$|^(?:appendonly|replicaof|slaveof)$"
        r"|redis_replication_mode$",
        not_modelled={
            "save": None,
            "cluster-enabled": "no",
            **dict.fromkeys(("replica-serve-stale-data", "slave-serve-stale-data"), "yes"),
            **dict.fromkeys(("replica-priority", "slave-priority"), "100"),
        },
        complete=topology.complete_redis,
        leader="primary",
        follower="replica",
        detection=("down_after_us",),
        fixes=(_REDIS_FENCED, {"appendonly": "always"}, {**_REDIS_FENCED, "down_after": "5s"}),
    ),
    "mongodb": Product(
        names=r"mongo|psmdb",
        server_keys=r"replsetname$|^mongodb_replica_set_mode$|^storage_dbpath$",
        not_modelled={
            **dict.fromkeys(("secondaryDelaySecs", "slaveDelay"), "0"),
            **dict.fromkeys(("oplogSizeMB", "oplogSize", "shardsvr", "clusterRole")),
            "votes": "1",
            "hidden": "false",
            "enableMajorityReadConcern": "true",
            "writeConcernMajorityJournalDefault": "true",
        },
        complete=topology.complete_mongodb,
        ignores=topology.mongodb_ignores,
        roles={"arbiters": "an arbiter"},
        leader="primary",
        follower="secondary",
        detection=("election_timeout_us",),
        fixes=(
            {"w": "majority"},
            {"catch_up_timeout": "2s"},
            {"election_timeout": "5s", "catch_up_timeout": "2s"},
        ),
    ),
    "mysql": Product(
        names=r"mysql|^my[\w.-]*\.cnf",
        server_keys=r"(?:gtid_mode|log_bin|semi_sync_\w+_enabled|group_replication_group_name)$",
        not_modelled={
            **dict.fromkeys(("sync_binlog", "innodb_flush_log_at_trx_commit"), "1"),
            "rpl_semi_sync_source_wait_no_replica": "on",
            "group_replication_member_weight": "50",
            "gtid_mode": "on",
            "wsrep_provider": None,
        },
        complete=topology.complete_mysql,
        leader="primary",
        follower="replica",
        fixes=(
            {"group_replication_member_expel_timeout": "0s"},
            {"replication": "semisync", "rpl_semi_sync_source_timeout": "1h"},
            {"replica_net_timeout": "8s", "source_connect_retry": "5s"},
        ),
    ),
    "postgres": Product(
        names=r"postgres|repmgr|postgis|timescale|pgvector",
        server_keys=r"(?:^wal_level|^conninfo|^repmgr_node_name|^postgresql_replication_mode)$",
        not_modelled={**_POSTGRES_NOT_MODELLED, "priority": "100", "location": "default"},
        complete=topology.complete_postgres,
        leader="primary",
        follower="standby",
        also_varied={"promotion": ()},
        detection=("reconnect_attempts", "reconnect_interval_us"),
        fixes=(_SYNCHRONOUS, {**_SYNCHRONOUS, **_FAST_REPMGR}),
    ),
    "zookeeper": Product(
        names=r"zookeeper|^zoo[\w.-]*\.cfg",
        server_keys=r"^ticktime$|^zoo_(?:my_id|server_id|servers)$|^zookeeper_server_id$",
        not_modelled={
            "forceSync": "yes",
            "peerType": "participant",
            **dict.fromkeys(("minSessionTimeout", "maxSessionTimeout")),
        },
        complete=topology.complete_zookeeper,
        detection=("tick_time_us", "sync_limit"),
        fixes=({"sync_limit": "2"}, {"tick_time": "1s", "sync_limit": "2"}),
    ),
    "etcd": Product(
        names=r"etcd",
        server_keys=r"(?:initial_cluster|listen_peer_urls|listen_client_urls)$",
        not_modelled=dict.fromkeys(("unsafe-no-fsync", "force-new-cluster"), "false"),
        complete=topology.complete_etcd,
        detection=("election_timeout_us",),
        fixes=({"pre_vote": "true"}, {"heartbeat_interval": "100ms", "election_timeout": "1s"}),
    ),
    "dynamo": Product(names=r"riak", leader="", follower="replica"),
    "rdbms": Product(names=r"(?!)", manages=("postgres",), leader="", follower="server"),
}


def product_by_name(name: str) -> str:
    """Return the product that the name of a file, an image or a program refers to, or ""."""
    matches = (
        policy for policy, product in PRODUCTS.items() if re.search(product.names, name.lower())
    )
    return next(matches, "")


def product_by_keys(entries: Sequence[Entry]) -> str:
    """Return the product that one of the keys proves to be configured as a server, or ""."""
    paths = {
        re.sub(r"[.-]", "_", "_".join((*entry.parents, entry.key)).lower()).removeprefix(
            "environment_"
        )
        for entry in entries
    }
    for policy, product in PRODUCTS.items():
        if any(re.search(product.server_keys, path) for path in paths):
            return policy
    return ""


def product_of_file(name: str, entries: Sequence[Entry]) -> str:
    """Return the product of a file, or "" if neither its keys nor its name reveal the product.

    A key that only one product's server has decides first, and the file's name second. Otherwise
    the product that knows the most keys of the file is chosen.
    """
    if product := product_by_keys(entries) or product_by_name(name):
        return product
    # Short keys such as `w` and `ttl` occur in the files of many unrelated programs.
    names = {name for entry in entries for name in entry.names if len(name) > 8 or name == "acks"}
    counts = {policy: len(names & keys_by_name(policy).keys()) for policy in PRODUCTS}
    best = max(counts, key=lambda policy: (counts[policy], policy == "postgres"))
    return best if counts[best] else ""
