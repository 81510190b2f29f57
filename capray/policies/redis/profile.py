"""The profile of Redis with Sentinel, whose parts are in `integration/`."""

from __future__ import annotations

from typing import Any, ClassVar

from capray.replica.partition_facts import NO_LEADER, SPLIT_BRAIN
from capray.replica.profile import DatabaseProfile, PartitionTimeout
from capray.replica.setting_safety import safer_if_longer, safest_last


class Profile(DatabaseProfile):
    name = "redis"
    title = "Redis Sentinel"
    plain_title = "Redis with Sentinel"
    leader = "primary"
    conflict_winner = "primary"
    explanations = (SPLIT_BRAIN, NO_LEADER)
    line_styles: ClassVar = {"": ("red", "square", "solid")}
    safety: ClassVar = {
        "min_replicas_to_write": float,
        # A lag of 0 means that there is no limit.
        "min_replicas_max_lag": lambda value: -(safer_if_longer(value) or float("inf")),
        "appendonly": safest_last("no", "everysec", "always"),
    }
    node_settings = ("primary",)

    def partition_timeout(self, settings: Any) -> PartitionTimeout | None:
        return PartitionTimeout("down-after", settings.down_after_us)
