"""The profile of Kafka, whose parts are in `integration/`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, ClassVar

from capray.replica.partition_facts import always
from capray.replica.profile import DatabaseProfile, KnownDifference, PartitionTimeout, Record
from capray.replica.setting_safety import safer_if_off, safer_if_on, safest_last


def _outlasts_request_timeout(settings: Any, record: Record) -> bool:
    """Return whether a broker was unreachable for so long that a request to it timed out."""
    silent = (it for it in record.faults if it.blocked or it.kind in ("crash-host", "pause"))
    return any((it.until or record.end) - it.at >= settings.request_timeout_us for it in silent)


class Profile(DatabaseProfile):
    name = "kafka"
    title = "Kafka"
    explanations = (
        (lambda it: it.lost > 0, "the old leader truncated its log"),
        (always, "isolated consumers lag behind"),
    )
    known_differences = (
        KnownDifference(
            "a producer can overlook its request timeout and wait twice as long for an unreachable "
            "broker. Real Java producers did so in 11 of 65 recorded runs, and simulated ones rarely do.",
            _outlasts_request_timeout,
        ),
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
