"""The profile of PostgreSQL with repmgr, whose parts are in `integration/`."""

from __future__ import annotations

from typing import Any

from capray.replica.profile import DatabaseProfile, PartitionTimeout


class Profile(DatabaseProfile):
    name = "postgres"
    title = "PostgreSQL"
    leader = "primary"
    conflict_winner = "primary"

    def partition_timeout(self, settings: Any) -> PartitionTimeout | None:
        if settings.promotion != "automatic":
            return None
        if settings.failover_timeout_us:
            return PartitionTimeout("failover timeout", settings.failover_timeout_us)
        retries_us = settings.reconnect_attempts * settings.reconnect_interval_us
        return PartitionTimeout("reconnect attempts", retries_us)
