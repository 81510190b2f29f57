"""The released table of products, which each database's format and advice have replaced."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from capray.addons.configs.cluster import Draft
from capray.addons.configs.entries import Entry, Section
from capray.addons.configs.products import formats
from capray.addons.configs.topology import complete_plain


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
    complete: Callable[[Draft], None] = complete_plain
    ignores: Callable[[Entry, Section, str], str] | None = None
    roles: Mapping[str, str] = field(default_factory=dict)
    leader: str = "leader"
    follower: str = "follower"
    detection: tuple[str, ...] = ()
    levels: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    fixes: Sequence[Mapping[str, str]] = ()
    also_varied: Mapping[str, tuple[str, ...]] = field(default_factory=dict)


_SYNCHRONOUS = {"synchronous": "true", "synchronous_commit": "on"}
_FAST_REPMGR = {"promotion": "automatic", "reconnect_attempts": "3", "reconnect_interval": "5s"}
_PATRONI_SYNC = {"synchronous_mode": "true", "synchronous_commit": "on"}
_KAFKA_SAFE = {"acks": "all", "unclean_leader_election_enable": "false"}
_REDIS_FENCED = {"min_replicas_to_write": "1", "min_replicas_max_lag": "2s"}
_QUORUM = {"write_consistency": "QUORUM", "read_consistency": "QUORUM"}


def _product(policy: str, **advice: Any) -> Product:
    fields = ("names", "server_keys", "not_modelled", "manages", "complete", "ignores")
    return Product(**{name: getattr(formats()[policy], name) for name in fields}, **advice)


# If a name matches several products, the first one wins.
PRODUCTS: dict[str, Product] = {
    "patroni": _product(
        "patroni",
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
    "kafka": _product(
        "kafka",
        roles={"controllers": "the active controller"},
        also_varied={"default_replication_factor": ("1", "3")},
        detection=("broker_session_timeout_us",),
        fixes=(
            _KAFKA_SAFE,
            {**_KAFKA_SAFE, "default_replication_factor": "3", "min_insync_replicas": "2"},
            {"replica_lag_time_max": "10s", "request_timeout": "10s"},
        ),
    ),
    "cassandra": _product(
        "cassandra",
        leader="",
        follower="replica",
        levels={"ONE": {}, "QUORUM": _QUORUM},
        fixes=({"replication_factor": "3"}, _QUORUM, {"commitlog_sync": "batch"}),
    ),
    "redis": _product(
        "redis",
        leader="primary",
        follower="replica",
        detection=("down_after_us",),
        fixes=(_REDIS_FENCED, {"appendonly": "always"}, {**_REDIS_FENCED, "down_after": "5s"}),
    ),
    "mongodb": _product(
        "mongodb",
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
    "mysql": _product(
        "mysql",
        leader="primary",
        follower="replica",
        fixes=(
            {"group_replication_member_expel_timeout": "0s"},
            {"replication": "semisync", "rpl_semi_sync_source_timeout": "1h"},
            {"replica_net_timeout": "8s", "source_connect_retry": "5s"},
        ),
    ),
    "postgres": _product(
        "postgres",
        leader="primary",
        follower="standby",
        also_varied={"promotion": ()},
        detection=("reconnect_attempts", "reconnect_interval_us"),
        fixes=(_SYNCHRONOUS, {**_SYNCHRONOUS, **_FAST_REPMGR}),
    ),
    "zookeeper": _product(
        "zookeeper",
        detection=("tick_time_us", "sync_limit"),
        fixes=({"sync_limit": "2"}, {"tick_time": "1s", "sync_limit": "2"}),
    ),
    "etcd": _product(
        "etcd",
        detection=("election_timeout_us",),
        fixes=({"pre_vote": "true"}, {"heartbeat_interval": "100ms", "election_timeout": "1s"}),
    ),
    "dynamo": _product("dynamo", leader="", follower="replica"),
    "rdbms": _product("rdbms", leader="", follower="server"),
}
