"""The profile of PostgreSQL with CloudNativePG."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, ClassVar

from capray.policies.common.transactions.safety import SERVER_SAFETY
from capray.replica.partition_facts import NO_LEADER, SPLIT_BRAIN
from capray.replica.profile import DatabaseProfile, Placement, Reaction
from capray.replica.setting_safety import safer_if_on, safest_last

if TYPE_CHECKING:
    from capray.policies.cloudnativepg.settings import CloudNativePgSettings


class Profile(DatabaseProfile):
    name = "cloudnativepg"
    title = "PostgreSQL, CloudNativePG"
    plain_title = "PostgreSQL under CloudNativePG"
    product = "PostgreSQL"
    leader = "primary"
    conflict_winner = "primary"
    client_library = "libpq"
    explanations = (SPLIT_BRAIN, NO_LEADER)
    safety: ClassVar = {
        **SERVER_SAFETY,
        "synchronous_number": safer_if_on,
        "data_durability": safest_last("preferred", "required"),
        "failover_quorum": safer_if_on,
        "isolation_check": safer_if_on,
    }
    node_settings = ("control_plane", "server", "standby", "standbys")
    synchronous_setting = "synchronous_number"

    def describe_settings(self, settings: Mapping[str, Any], nodes: int) -> str:
        return "sync" if int(settings.get("synchronous_number", 0)) else "async"

    def explain_no_failover(self, settings: CloudNativePgSettings) -> str:
        if settings.reconciliation_loop:
            return ""
        return "the annotation cnpg.io/reconciliationLoop disables the operator"

    def reactions(self, settings: CloudNativePgSettings) -> tuple[Reaction, ...]:
        # The times depend on constants of the model, which a profile must not load at its import.
        from capray.policies.cloudnativepg.reaction_times import list_reactions

        return list_reactions(settings)

    def placements(self, settings: CloudNativePgSettings, nodes: int) -> tuple[Placement, ...]:
        standbys = settings.servers(nodes)[1:]
        placements = [Placement("control plane", (settings.api_node(nodes),), "control_plane")]
        if standbys and len({settings.server, settings.api_node(nodes), *standbys}) < nodes:
            placements.append(Placement("standbys", standbys, "standbys"))
        return tuple(placements)
