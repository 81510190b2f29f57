"""The facts that decide the answer for a MySQL cluster, and that its files often lack."""

import re

from capray.addons.configs.cluster import Draft
from capray.addons.configs.premise import (
    FAILOVER,
    TOPOLOGY,
    Premise,
    has_several_nodes,
    nodes_premise,
    reads_premise,
    release_premise,
)


def _has_group(draft: Draft) -> bool:
    return has_several_nodes(draft) and draft.setting("replication") == "group"


def has_replicas(draft: Draft) -> bool:
    """Return whether the cluster is a source with replicas, and not a group or a single server."""
    return has_several_nodes(draft) and not _has_group(draft)


def _describe_failover(draft: Draft) -> str:
    has_tool = re.search("[1-9]", str(draft.setting("promote_after", 0)))
    return (
        "a tool promotes a replica after {promote_after}"
        if has_tool
        else "no tool promotes a replica"
    )


PREMISES = (
    nodes_premise("`SHOW REPLICAS` or the table `replication_group_members`"),
    Premise(
        TOPOLOGY,
        "the servers form a single-primary replication group",
        "the table `performance_schema.replication_group_members`",
        "give the kind with --set replication=group, async or semisync",
        ("replication",),
        applies=_has_group,
    ),
    Premise(
        TOPOLOGY,
        "one source takes all writes, and every replica replicates directly from it",
        "`SHOW REPLICA STATUS` on each server",
        "pass each replica's `CHANGE REPLICATION SOURCE TO` with --config",
        applies=has_replicas,
    ),
    Premise(
        FAILOVER,
        _describe_failover,
        "whether a tool such as Orchestrator runs",
        "either give its delay with --set promote_after=TIME or accept the premise",
        ("promote_after",),
        applies=has_replicas,
    ),
    Premise(
        "retries",
        "a replica tries to reconnect every {source_connect_retry}, up to {source_retry_count} times",
        "`SHOW REPLICA STATUS`",
        "give the values with --set source_connect_retry=TIME --set source_retry_count=N",
        ("source_connect_retry", "source_retry_count"),
        applies=has_replicas,
    ),
    reads_premise("routing", "primary or local-reads", "`SHOW PROCESSLIST` on the replicas"),
    release_premise(
        "MySQL 8.4", "`SELECT VERSION()`", "pass the output of `SHOW VARIABLES` with --config"
    ),
)
