"""The profile of Kafka, whose parts are in `integration/`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, ClassVar

from capray.replica.partition_facts import always
from capray.replica.profile import DatabaseProfile, PartitionTimeout
from capray.replica.setting_safety import safer_if_off, safer_if_on, safest_last


class Profile(DatabaseProfile):
    name = "kafka"
    title = "Kafka"
    explanations = (
        (lambda it: it.lost > 0, "the old leader truncated its log"),
        (always, "isolated consumers lag behind"),
    )
    line_styles: ClassVar = {
        "all": ("purple", "hexagram", "dash"),
        "": ("pink", "star", "solid"),
    }
    safety: ClassVar = {
        "acks": safest_last("0", "1", "all"),
        "min_insync_replicas": float,
        "enable_idempotence": safer_if_on,
        "eligible_leader_replicas": safer_if_on,
        "unclean_leader_election_enable": safer_if_off,
    }
    node_settings = ("brokers", "controllers", "active_controller")

    def describe_settings(self, settings: Mapping[str, Any], nodes: int) -> str:
        unclean = settings.get("unclean_leader_election_enable")
        suffix = ", unclean leader election" if unclean else ""
        return f"acks={settings.get('acks', 'all')}{suffix}"

    def plain_name(self, settings: Mapping[str, Any], nodes: int) -> str:
        acks = str(settings.get("acks", "all"))
        who = {"0": "nobody confirms", "1": "the leader confirms"}.get(acks, "all in sync confirm")
        unclean = settings.get("unclean_leader_election_enable")
        return f"Kafka, {who}{', any may lead' if unclean else ''}"

    def partition_timeout(self, settings: Any) -> PartitionTimeout | None:
        return PartitionTimeout("session timeout", settings.broker_session_timeout_us)

    def explain_cluster_size(self, settings: Any, nodes: int) -> str:
        # From this size on, a minority can hold every replica of a topic partition.
        replicas = settings.default_replication_factor
        return f"only {replicas} replicas" if 1 < replicas <= (nodes - 1) // 2 else ""
