"""The profile of ZooKeeper, whose parts are in `integration/`."""

from __future__ import annotations

from typing import Any, ClassVar

from capray.replica.partition_facts import LONG_US, always
from capray.replica.profile import DatabaseProfile, PartitionTimeout
from capray.replica.setting_safety import safest_last


class Profile(DatabaseProfile):
    name = "zookeeper"
    title = "ZooKeeper"
    explanations = (
        (lambda it: it.no_leader_us > LONG_US, "no leader for {no_leader}, but reads are local"),
        (lambda it: it.oldest_us > LONG_US, "isolated servers serve reads for {oldest}"),
        (always, "writes need a quorum, but reads are local"),
    )
    line_styles: ClassVar = {"": ("green", "diamond", "dash")}
    safety: ClassVar = {"read_mode": safest_last("local", "sync")}

    def partition_timeout(self, settings: Any) -> PartitionTimeout | None:
        return PartitionTimeout("syncLimit", settings.sync_limit * settings.tick_time_us)
