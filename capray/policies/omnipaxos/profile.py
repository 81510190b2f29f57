"""The profile of Omni-Paxos, whose parts are in `integration/`."""

from __future__ import annotations

from typing import Any

from capray.replica.profile import DatabaseProfile, PartitionTimeout


class Profile(DatabaseProfile):
    name = "omnipaxos"
    title = "Omni-Paxos"

    def partition_timeout(self, settings: Any) -> PartitionTimeout | None:
        return PartitionTimeout("election timeout", settings.election_timeout_us)
