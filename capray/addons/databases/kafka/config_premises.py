"""The facts that decide the answer for a Kafka cluster, and that its files often lack."""

from capray.addons.configs.cluster import Draft
from capray.addons.configs.premise import (
    COORDINATION,
    Premise,
    has_several_nodes,
    nodes_premise,
    release_premise,
)

TOPICS = "topics"


def _describe_controllers(draft: Draft) -> str:
    if draft.external_nodes:
        return "the controller quorum runs on other hosts, and fails with none of the brokers"
    if draft.setting("controllers"):
        return "the controllers or ZooKeeper's voters are the nodes {controllers}"
    return "every broker is a controller too"


PREMISES = (
    nodes_premise("`kafka-broker-api-versions`"),
    Premise(
        COORDINATION,
        _describe_controllers,
        "`kafka-metadata-quorum describe --status` or ZooKeeper's list of servers",
        "list the voters' nodes as in --set controllers=0,1,2",
        ("controllers",),
        applies=has_several_nodes,
    ),
    Premise(
        TOPICS,
        "topics have a replication factor of {default_replication_factor} and "
        "min.insync.replicas={min_insync_replicas}",
        "`kafka-topics --describe`",
        "pass its output with --config, or use --set default_replication_factor=N",
        ("default_replication_factor",),
    ),
    Premise(
        "producers",
        "producers use acks={acks}",
        "your producers' configuration",
        "give the weakest value with --set acks=0, 1 or all",
        ("acks",),
    ),
    release_premise("Kafka 4.1", "`kafka-topics --version`"),
)
