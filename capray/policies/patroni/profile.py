"""The profile of PostgreSQL with Patroni, whose parts are in `integration/`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, ClassVar

from capray.policies.common.transactions.safety import SERVER_SAFETY
from capray.replica.partition_facts import LONG_US
from capray.replica.profile import DatabaseProfile, KnownDifference, PartitionTimeout, Record
from capray.replica.setting_safety import safer_if_on

MINUTE_US = 60_000_000  # longer than any lease


def _has_full_wal(settings: Any, record: Record) -> bool:
    return settings.full_disk == "wal" and any(it.kind == "disk-full" for it in record.faults)


class Profile(DatabaseProfile):
    name = "patroni"
    title = "PostgreSQL, Patroni"
    plain_title = "PostgreSQL under Patroni"
    leader = "primary"
    conflict_winner = "primary"
    client_library = "libpq"
    explanations = (
        (lambda it: it.lost > 0, "the promoted standby lacked these writes"),
        (
            lambda it: it.truth is True and it.no_leader_us > MINUTE_US,
            "the synchronous standby is in the minority",
        ),
        (
            lambda it: it.no_leader_us > LONG_US,
            "no primary for {no_leader}, until the lease expires",
        ),
    )
    known_differences = (
        KnownDifference(
            "with a full WAL disk, one real failover took 26 s, whereas the model needs at most "
            "loop_wait and a few seconds.",
            _has_full_wal,
        ),
    )
    line_styles: ClassVar = {
        "async": ("wine", "cross", "solid"),
        "standby in majority": ("indigo", "bowtie", "dash"),
        "sync": ("indigo", "hourglass", "dot"),
        "": ("wine", "cross", "solid"),
    }
    safety: ClassVar = {
        **SERVER_SAFETY,
        "synchronous_mode": safer_if_on,
        "synchronous_mode_strict": safer_if_on,
    }
    node_settings = ("etcd", "server", "standby", "standbys")
    synchronous_setting = "synchronous_mode"

    def describe_settings(self, settings: Mapping[str, Any], nodes: int) -> str:
        return "sync" if settings.get("synchronous_mode") else "async"

    def partition_timeout(self, settings: Any) -> PartitionTimeout | None:
        return PartitionTimeout("ttl", settings.ttl_us)
