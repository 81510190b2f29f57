"""The profile of Cassandra, whose parts are in `integration/`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, ClassVar

from capray.replica import majority
from capray.replica.partition_facts import ALL, NOBODY, always
from capray.replica.profile import DatabaseProfile, PartitionTimeout
from capray.replica.setting_safety import safer_if_on, safest_last

# The safety of the consistency levels. Levels that are not listed score 2.
LEVEL_SAFETY = {"ANY": -1, "ONE": 0, "LOCAL_ONE": 0, "TWO": 1, "ALL": 3}


class Profile(DatabaseProfile):
    name = "cassandra"
    title = "Cassandra"
    leader = ""
    conflict_winner = "newer"
    explanations = (
        (
            lambda it: it.truth is False and it.copies_apart,
            "some keys have no replica on the client's side",
        ),
        (lambda it: it.truth is False, "each replica serves its local data"),
        (lambda it: it.smaller > NOBODY, "a key is served on the side with its quorum"),
        (lambda it: it.reads < ALL, "some reads are sent to unreachable replicas"),
        (always, "the minority has no quorum"),
    )
    line_styles: ClassVar = {
        "quorum, rf 3": ("teal", "triangle-up", "dashdot"),
        "one, rf 3": ("orange", "pentagon", "dashdot"),
        "quorum": ("sky", "triangle-up", "dash"),
        "": ("orange", "triangle-down", "solid"),
    }
    safety: ClassVar = {
        **dict.fromkeys(
            ("write_consistency", "read_consistency", "commit_consistency"),
            lambda level: LEVEL_SAFETY.get(level, 2),
        ),
        "hinted_handoff": safer_if_on,
        "commitlog_sync": safest_last("periodic", "batch"),
    }

    def describe_settings(self, settings: Mapping[str, Any], nodes: int) -> str:
        write, read = _levels(settings)
        levels = write if write == read else f"{write} writes, {read} reads"
        return f"{levels}, {_describe_replication_factor(settings, nodes)}"

    def plain_name(self, settings: Mapping[str, Any], nodes: int) -> str:
        write, read = _levels(settings)
        if write == read == "ONE":
            return "Cassandra, one machine may answer"
        if write == read == "QUORUM":
            copies = min(nodes, settings.get("replication_factor") or 3)
            return f"Cassandra, {majority(copies)} machines must agree"
        return f"Cassandra, writes at {write}, reads at {read}"

    def partition_timeout(self, settings: Any) -> PartitionTimeout | None:
        return PartitionTimeout("read timeout", settings.read_request_timeout_us)

    def explain_cluster_size(self, settings: Any, nodes: int) -> str:
        copies = sum(settings.factors(nodes))
        return f"only {copies} nodes store each key" if copies < nodes else ""


def _levels(settings: Mapping[str, Any]) -> tuple[str, str]:
    """Return the consistency levels of writes and of reads."""
    return settings.get("write_consistency", "ONE"), settings.get("read_consistency", "ONE")


def _describe_replication_factor(settings: Mapping[str, Any], nodes: int) -> str:
    """Return the replication factor, such as `RF=3` or `RF=3 per data centre`."""
    per_centre = (
        settings.get("strategy") == "network_topology" and (settings.get("datacenters") or 1) > 1
    )
    centre_size = -(-nodes // settings["datacenters"]) if per_centre else nodes
    factor = settings.get("replication_factor") or min(3, centre_size)
    return f"RF={factor} per data centre" if per_centre else f"RF={factor}"
