"""The profile of Omni-Paxos, whose parts are in `integration/`."""

from __future__ import annotations

from typing import Any

from capray.replica.partition_facts import MAJORITY_HAS_QUORUM, MINORITY_IS_DOWN, NO_LEADER
from capray.replica.profile import DatabaseProfile, PartitionTimeout


class Profile(DatabaseProfile):
    name = "omnipaxos"
    title = "Omni-Paxos"
    explanations = (MINORITY_IS_DOWN, NO_LEADER, MAJORITY_HAS_QUORUM)

    def partition_timeout(self, settings: Any) -> PartitionTimeout | None:
        return PartitionTimeout("election timeout", settings.election_timeout_us)
