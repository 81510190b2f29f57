"""The profile of PostgreSQL with repmgr, whose parts are in `integration/`."""

from __future__ import annotations

from typing import Any, ClassVar

from capray.policies.common.transactions.safety import SERVER_SAFETY
from capray.replica.partition_facts import NO_LEADER, SPLIT_BRAIN
from capray.replica.profile import DatabaseProfile, PartitionTimeout
from capray.replica.setting_safety import safer_if_on


class Profile(DatabaseProfile):
    name = "postgres"
    title = "PostgreSQL"
    leader = "primary"
    conflict_winner = "primary"
    client_library = "libpq"
    explanations = (SPLIT_BRAIN, NO_LEADER)
    safety: ClassVar = {**SERVER_SAFETY, "synchronous": safer_if_on}
    node_settings = ("server", "standby", "standbys")
    synchronous_setting = "synchronous"

    def explain_no_failover(self, settings: Any) -> str:
        if settings.promotion == "automatic" or settings.promote_at_us:
            return ""
        return (
            "PostgreSQL does not fail over by itself. Use the policy patroni, or "
            "--set promotion=automatic for repmgr"
        )

    def partition_timeout(self, settings: Any) -> PartitionTimeout | None:
        if settings.promotion != "automatic":
            return None
        if settings.failover_timeout_us:
            return PartitionTimeout("failover timeout", settings.failover_timeout_us)
        retries_us = settings.reconnect_attempts * settings.reconnect_interval_us
        return PartitionTimeout("reconnect attempts", retries_us)
