"""The guarantees of Kafka, which `capray search` checks by default."""

from __future__ import annotations

from typing import Any, ClassVar

from capray.guarantees.database_guarantees import (
    STRICTEST,
    DatabaseGuarantees,
    PromiseEntry,
    may_lose_writes,
)
from capray.guarantees.documented import Claim


class Guarantees(DatabaseGuarantees):
    short_timeouts: ClassVar = {
        "broker_heartbeat_interval": "500ms",
        "broker_session_timeout": "2s",
        "replica_lag_time_max": "5s",
        "start": "500ms",
        "start_jitter": "500ms",
    }

    def for_settings(self, closest: PromiseEntry, settings: Any, nodes: int) -> PromiseEntry:
        """Return Kafka's guarantees (Kafka documentation, Replication and Producer Configs).

        Kafka leaves its log in the page cache. A power loss on the last in-sync replicas therefore
        loses records, and a single host may be the only in-sync replica.
        """
        loses = may_lose_writes("Kafka documentation, Replication")
        # A topic partition is created for its first record, and a follower that fetches it too
        # early backs off for a second.
        entry = PromiseEntry("kafka", {"": loses}, unclaimed=("answers",), hosts=1)
        if settings.acks != "all" or settings.unclean_leader_election_enable:
            return entry
        # Without idempotence, a retried record may be appended twice.
        kept = STRICTEST if settings.enable_idempotence else Claim("none", "Producer Configs")
        return entry._replace(claims={"": kept, "power": loses})
