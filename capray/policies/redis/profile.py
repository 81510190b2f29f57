"""The profile of Redis with Sentinel, whose parts are in `integration/`."""

from __future__ import annotations

from typing import Any

from capray.replica.profile import DatabaseProfile, PartitionTimeout


class Profile(DatabaseProfile):
    name = "redis"
    title = "Redis Sentinel"
    plain_title = "Redis with Sentinel"
    leader = "primary"
    conflict_winner = "primary"

    def partition_timeout(self, settings: Any) -> PartitionTimeout | None:
        return PartitionTimeout("down-after", settings.down_after_us)
