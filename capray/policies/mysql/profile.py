"""The profile of MySQL, whose parts are in `integration/`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from capray.policies.mysql.detector import EXAMINATION_US, SUSPECT_AFTER_US
from capray.replica.profile import DatabaseProfile, PartitionTimeout


class Profile(DatabaseProfile):
    name = "mysql"
    title = "MySQL"
    leader = "primary"
    conflict_winner = "primary"

    def describe_settings(self, settings: Mapping[str, Any], nodes: int) -> str:
        mode = settings.get("replication", "async")
        return {"none": "single server", "group": "Group Replication"}.get(mode, str(mode))

    def plain_name(self, settings: Mapping[str, Any], nodes: int) -> str:
        return {
            "none": "MySQL, one server",
            "async": "MySQL, the leader confirms",
            "semisync": "MySQL, a copy confirms for a while",
            "group": "MySQL, most must confirm",
        }.get(settings.get("replication", ""), self.title)

    def partition_timeout(self, settings: Any) -> PartitionTimeout | None:
        if settings.replication == "group":
            # The timeout takes effect only at the next examination of the suspects.
            examinations = -(-settings.group_replication_member_expel_timeout_us // EXAMINATION_US)
            return PartitionTimeout("expulsion", SUSPECT_AFTER_US + examinations * EXAMINATION_US)
        if settings.replication != "none" and settings.promote_after_us:
            return PartitionTimeout("promotion", settings.promote_after_us)
        if settings.replication == "semisync":
            return PartitionTimeout("semisync timeout", settings.rpl_semi_sync_source_timeout_us)
        return None
