"""The profile of ZooKeeper, whose parts are in `integration/`."""

from __future__ import annotations

from typing import Any

from capray.replica.profile import DatabaseProfile, PartitionTimeout


class Profile(DatabaseProfile):
    name = "zookeeper"
    title = "ZooKeeper"

    def partition_timeout(self, settings: Any) -> PartitionTimeout | None:
        return PartitionTimeout("syncLimit", settings.sync_limit * settings.tick_time_us)
