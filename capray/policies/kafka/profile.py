"""The profile of Kafka, whose parts are in `integration/`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from capray.replica.profile import DatabaseProfile, PartitionTimeout


class Profile(DatabaseProfile):
    name = "kafka"
    title = "Kafka"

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
