"""The profile of etcd, whose parts are in `integration/`."""

from __future__ import annotations

from typing import Any, ClassVar

from capray.replica.partition_facts import MAJORITY_HAS_QUORUM, MINORITY_IS_DOWN, NO_LEADER
from capray.replica.profile import DatabaseProfile, PartitionTimeout
from capray.replica.setting_safety import safer_if_on, safest_last


class Profile(DatabaseProfile):
    name = "etcd"
    title = "etcd"
    explanations = (MINORITY_IS_DOWN, NO_LEADER, MAJORITY_HAS_QUORUM)
    line_styles: ClassVar = {"": ("blue", "circle", "dash")}
    safety: ClassVar = {
        "read_consistency": safest_last("serializable", "linearizable"),
        "read_only_option": safest_last("lease", "safe"),
        "check_quorum": safer_if_on,
        "pre_vote": safer_if_on,
    }

    def partition_timeout(self, settings: Any) -> PartitionTimeout | None:
        return PartitionTimeout("election timeout", settings.election_timeout_us)
