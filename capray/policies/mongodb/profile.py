"""The profile of MongoDB, whose parts are in `integration/`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, ClassVar

from capray.replica.partition_facts import MAJORITY_HAS_QUORUM, NO_LEADER
from capray.replica.profile import DatabaseProfile, PartitionTimeout
from capray.replica.setting_safety import safest_last


class Profile(DatabaseProfile):
    name = "mongodb"
    title = "MongoDB"
    leader = "primary"
    explanations = (
        (lambda it: it.lost > 0, "the old primary's writes were rolled back"),
        (lambda it: it.truth is False, "the old primary serves reads until it steps down"),
        NO_LEADER,
        MAJORITY_HAS_QUORUM,
    )
    line_styles: ClassVar = {
        "w=1": ("olive", "pentagon", "solid"),
        "w:1": ("olive", "pentagon", "solid"),
        "": ("olive", "bowtie", "dash"),
    }
    safety: ClassVar = {
        "w": lambda value: float(value if value.isdecimal() else "inf"),  # majority is the safest
        "read_concern": safest_last("local", "majority", "linearizable"),
    }
    node_settings = ("arbiters",)

    def describe_settings(self, settings: Mapping[str, Any], nodes: int) -> str:
        concern = settings.get("w", "default")
        parts = [] if concern == "default" else [f"w:{concern}"]
        if settings.get("read_concern") == "linearizable":
            parts.append("linearizable reads" if parts else "with linearizable reads")
        return ", ".join(parts)

    def plain_name(self, settings: Mapping[str, Any], nodes: int) -> str:
        concern = str(settings.get("w", ""))
        if concern in ("0", "1"):
            return "MongoDB, the leader confirms"
        if settings.get("read_concern") == "linearizable":
            return "MongoDB, most must confirm reads"
        return "MongoDB, most must confirm" if concern == "majority" else self.title

    def partition_timeout(self, settings: Any) -> PartitionTimeout | None:
        return PartitionTimeout("election timeout", settings.election_timeout_us)

    def explain_cluster_size(self, settings: Any, nodes: int) -> str:
        voters = len(settings.voters(nodes))
        return f"only {voters} members vote" if voters < nodes else ""
