"""The profile of PostgreSQL with Patroni, whose parts are in `integration/`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from capray.replica.profile import DatabaseProfile, PartitionTimeout


class Profile(DatabaseProfile):
    name = "patroni"
    title = "PostgreSQL, Patroni"
    plain_title = "PostgreSQL under Patroni"
    leader = "primary"
    conflict_winner = "primary"

    def describe_settings(self, settings: Mapping[str, Any], nodes: int) -> str:
        return "sync" if settings.get("synchronous_mode") else "async"

    def partition_timeout(self, settings: Any) -> PartitionTimeout | None:
        return PartitionTimeout("ttl", settings.ttl_us)
