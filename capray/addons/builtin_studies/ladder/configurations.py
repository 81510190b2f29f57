"""The configurations that the ladder study compares, which are the rows of its table."""

from __future__ import annotations

from capray.addons.guarantees.database_guarantees import guarantees_of
from capray.policies.profiles import profile_of

COMPARED_POLICIES = (
    *("rdbms", "zookeeper", "etcd", "cassandra", "dynamo", "redis", "postgres", "crdt", "abd"),
    *("write-all", "mongodb", "mysql"),
)
RUNGS = tuple(
    rung for policy in COMPARED_POLICIES for rung in guarantees_of(profile_of(policy)).documented
)
