"""The guarantees of Omni-Paxos, which `capray search` checks by default."""

from __future__ import annotations

from typing import Any

from capray.guarantees.database_guarantees import DatabaseGuarantees, PromiseEntry


class Guarantees(DatabaseGuarantees):
    replica_claims = ("one-order",)
    survives_minority_loss = True

    def for_settings(self, closest: PromiseEntry, settings: Any, nodes: int) -> PromiseEntry:
        # A server that crashes while it collects promises may be the only one that promised its
        # ballot. If another server then leads with a lower ballot, the first follows no leader
        # until the next election (ballot_leader_election.rs, check_takeover:
        # "all_neighbors_unhappy").
        stalls = ("answers", "answers-with-a-majority", "converges")
        return closest._replace(unclaimed_after_restart=stalls)
