"""The profile of MySQL, whose parts are in `integration/`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, ClassVar

from capray.policies.mysql.failure_detector import EXAMINATION_US, SUSPECT_AFTER_US
from capray.policies.mysql.thread import IDLE_US
from capray.replica.partition_facts import always
from capray.replica.profile import DatabaseProfile, KnownDifference, PartitionTimeout, Record
from capray.replica.setting_safety import safer_if_longer, safest_last


def _waits_before_in_partition(settings: Any, record: Record) -> bool:
    is_long = (it.blocked and (it.until or record.end) - it.at > IDLE_US for it in record.faults)
    waits = settings.group_replication_consistency in ("BEFORE", "BEFORE_AND_AFTER")
    return settings.replication == "group" and waits and any(is_long)


def _crashes_between_faults(settings: Any, record: Record) -> bool:
    """Return whether a group has a crash between two other faults.

    The earlier fault can make a member rejoin, the crash can hit that rejoin, and the later fault
    can then cost the group its majority.
    """
    between = sorted(record.faults, key=lambda it: it.at)[1:-1]
    return settings.replication == "group" and any(it.kind.startswith("crash") for it in between)


class Profile(DatabaseProfile):
    name = "mysql"
    title = "MySQL"
    leader = "primary"
    conflict_winner = "primary"
    client_library = "libpq"  # for its search of a host list for the writable server
    explanations = (
        (lambda it: it.lost > 0, "split brain: nothing fences the old source"),
        (lambda it: it.truth is False, "isolated servers keep serving reads"),
        (always, "a write needs the primary"),
    )
    known_differences = (
        KnownDifference(
            "under BEFORE, a partition of a secondary costs the other members more. At one request "
            "per second and node, they were 87% available, where the model gives at least 98%. The "
            "real primary's send buffer fills within seconds, so its blocking attempts to reconnect "
            "begin early.",
            _waits_before_in_partition,
        ),
        KnownDifference(
            "a group member that crashes while it rejoins can keep its vote. In one real trial, the "
            "crash of a second member 14 s later cost the group its majority for the rest of the "
            "trial, whereas the model recovered.",
            _crashes_between_faults,
        ),
    )
    line_styles: ClassVar = {"": ("teal", "hexagon", "solid")}
    safety: ClassVar = {
        "replication": safest_last("none", "async", "semisync", "group"),
        "transaction_isolation": safest_last(
            "READ-UNCOMMITTED", "READ-COMMITTED", "REPEATABLE-READ", "SERIALIZABLE"
        ),
        "rpl_semi_sync_source_timeout": safer_if_longer,
        "rpl_semi_sync_source_wait_for_replica_count": float,
        "rpl_semi_sync_source_wait_point": safest_last("AFTER_COMMIT", "AFTER_SYNC"),
        "group_replication_consistency": safest_last(
            "EVENTUAL", "BEFORE_ON_PRIMARY_FAILOVER", "AFTER", "BEFORE", "BEFORE_AND_AFTER"
        ),
    }
    usual_with_transactions: ClassVar = {
        "transaction_isolation": ("REPEATABLE-READ", "READ-COMMITTED", "SERIALIZABLE"),
        "wait_timeout": ("8h", "10s"),
    }
    sql_states: ClassVar = {
        "1213": "40P01", "1205": "55P03", "1317": "57014",
        "4031": "25P03", "1062": "23505", "1290": "25006",
    }  # fmt: skip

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

    def explain_no_failover(self, settings: Any) -> str:
        if settings.replication in ("none", "group") or settings.promote_after_us:
            return ""
        return (
            "MySQL does not promote a replica by itself. Use --set replication=group, or "
            "--set promote_after=15s for an operator who does"
        )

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
