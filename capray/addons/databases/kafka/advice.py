"""The faults and fixes that `capray run --config` tries for Kafka."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, ClassVar

from capray.addons.configs.advice import Advice, Change, Settings
from capray.addons.configs.cluster import ClusterConfig
from capray.addons.configs.entries import Place

if TYPE_CHECKING:
    from capray.policies.kafka.settings import KafkaSettings

SAFE = {"acks": "all", "unclean_leader_election_enable": "false"}
REASSIGN = (
    "kafka-reassign-partitions.sh --bootstrap-server HOST:9092 --execute "
    "--reassignment-json-file plan.json"
)
ALTER = "kafka-configs.sh --bootstrap-server HOST:9092 --alter"
FOR_TOPICS = "for each topic"
FOR_CLUSTER = "once for the cluster"
TOPIC_SETTINGS = ("min_insync_replicas", "unclean_leader_election_enable")
KRAFT_SETTINGS = (
    "broker_heartbeat_interval",
    "broker_session_timeout",
    "controller_quorum_election_backoff_max",
    "controller_quorum_election_timeout",
    "controller_quorum_fetch_timeout",
    "controller_quorum_request_timeout",
)


class KafkaAdvice(Advice):
    roles: ClassVar = {"controllers": "the active controller"}
    also_varied: ClassVar = {"default_replication_factor": ("1", "3")}
    flag = "--override {key}={value}"
    at_least = ("default_replication_factor",)
    at_most = ("replica_lag_time_max", "request_timeout")
    prices: ClassVar = {
        "acks=all": "Each produce request waits for all in-sync replicas.",
        "unclean_leader_election_enable=true": (
            "A replica that lacks acknowledged messages can become the leader, which loses them."
        ),
        "unclean_leader_election_enable=false": (
            "A topic partition stays offline until one of its in-sync replicas returns."
        ),
        "default_replication_factor": "Each replica needs the disk space of another copy.",
        "default_replication_factor=1": "",
        "min_insync_replicas": "Writes are rejected while fewer than {value} replicas are in sync.",
        "min_insync_replicas=1": "",
        "replica_lag_time_max": "A follower that stalls for {value} leaves the in-sync replicas.",
        "request_timeout": "Producers retry after {value}, which adds load to a slow broker.",
    }
    steps: ClassVar = {
        "default_replication_factor": (
            "An existing topic keeps its replicas until you reassign its partitions, with "
            "kafka-reassign-partitions.sh or with Cruise Control."
        ),
        "min_insync_replicas": (
            "Check first that each topic has more replicas than the new min.insync.replicas."
        ),
    }
    file_steps: ClassVar = {
        "server.properties": (
            "Change every broker and controller, and restart them one at a time. A topic's own "
            "setting overrides the file."
        ),
        FOR_CLUSTER: (
            "Run the command too, because since Kafka 4.1 a cluster stores its first "
            "min.insync.replicas as a dynamic setting, which overrides the files."
        ),
        "producer.properties": "Change every application that produces messages.",
    }
    tried_on = "Kafka 4.1"
    tried: ClassVar = {
        "server.properties": """default_replication_factor min_insync_replicas
            unclean_leader_election_enable replica_lag_time_max broker_heartbeat_interval
            broker_session_timeout replica_socket_timeout replica_fetch_wait_max
            controller_quorum_fetch_timeout controller_quorum_election_timeout
            controller_quorum_election_backoff_max controller_quorum_request_timeout
            controller_socket_timeout replica_fetch_backoff controlled_shutdown_enable
            leader_imbalance_check_interval""",
        FOR_CLUSTER: "min_insync_replicas",
        FOR_TOPICS: "min_insync_replicas unclean_leader_election_enable",
    }
    rack_steps = (
        "Set broker.rack to each broker's zone (with Strimzi, spec.kafka.rack.topologyKey). Then "
        "reassign the existing topic partitions, which copies their data between the zones."
    )

    def elected_roles(self, settings: KafkaSettings, nodes: int) -> dict[str, Sequence[int]]:
        return {"active_controller": settings.voters(nodes)}

    def missing_racks(self, settings: KafkaSettings) -> Settings:
        return {} if settings.zones_as_racks else {"zones_as_racks": "true"}

    def fixes(self, settings: KafkaSettings) -> Sequence[Settings]:
        in_sync = str(max(2, settings.min_insync_replicas))
        replicated = {**SAFE, "default_replication_factor": "3", "min_insync_replicas": in_sync}
        fixes = [SAFE, replicated]
        # If every replica must be in sync, the loss of any one of them stops all writes.
        if settings.min_insync_replicas >= settings.default_replication_factor >= 3:
            fixes.append({"min_insync_replicas": str(settings.default_replication_factor - 1)})
        # A request that times out before a slow follower has left the ISR is retried in vain.
        return *fixes, {"replica_lag_time_max": "10s", "request_timeout": "15s"}

    def describe_reads(self, settings: KafkaSettings) -> str:
        return (
            "Reads go to the leader of each topic partition. Fetching from followers "
            "(replica.selector.class) is not modelled."
        )

    def describe_unsynced_default(self, settings: KafkaSettings) -> str:
        return "Kafka by default acknowledges messages before they are on disk"

    def describe_unsupported(self, setting: str, value: str, config: ClusterConfig) -> str:
        has_zookeeper = "broker_session_timeout" in config.fixed  # ZooKeeper keeps the sessions.
        if has_zookeeper and setting in KRAFT_SETTINGS:
            return f"{setting} needs KRaft, but your cluster uses ZooKeeper."
        return ""

    def adapt(self, change: Change, config: ClusterConfig) -> Change:
        """Change a running topic with Kafka's tools, because it overrides the brokers' files."""
        if change.is_for_running_server and change.setting == "default_replication_factor":
            heading = f"with a plan.json that lists {change.value} brokers for each topic partition"
            return change._replace(file=heading, lines=(REASSIGN,))
        if not (change.is_for_running_server and change.setting in TOPIC_SETTINGS):
            return change
        lines = tuple(f"{ALTER} --topic TOPIC --add-config {line}" for line in change.lines)
        return change._replace(file=FOR_TOPICS, lines=lines)

    def further_changes(self, settings: Settings, config: ClusterConfig) -> Sequence[Change]:
        """Change the cluster-wide min.insync.replicas, which overrides the brokers' files.

        The first controller stores that value if eligible leader replicas are on (see
        ActivationRecordsGenerator of Kafka 4.1). Strimzi changes it by itself (its pull request
        11742), and a topic's own value overrides it.
        """
        setting = "min_insync_replicas"
        usual = config.places.get(setting) or config.homes.get(setting)
        places: Sequence[Place | None] = config.peers.get(setting, [])
        is_needless = all(
            place and (place.form == "running" or place.resource in ("Kafka", "KafkaTopic"))
            for place in places or [usual or config.homes.get("server.properties")]
        )
        if setting not in settings or is_needless:
            return ()
        pair = f"min.insync.replicas={settings[setting]}"
        line = f"{ALTER} --entity-type brokers --entity-default --add-config {pair}"
        return [Change(setting, settings[setting], FOR_CLUSTER, (line,), None)]


ADVICE = KafkaAdvice()
