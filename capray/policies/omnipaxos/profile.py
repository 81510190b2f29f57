"""The profile of Omni-Paxos."""

from __future__ import annotations

from typing import TYPE_CHECKING

from capray.replica.partition_facts import MAJORITY_HAS_QUORUM, MINORITY_IS_DOWN, NO_LEADER
from capray.replica.profile import DatabaseProfile, Reaction

if TYPE_CHECKING:
    from capray.policies.omnipaxos.settings import OmniPaxosSettings

# The round in which the leader fails can still hear it. The servers then need one round each to miss
# the leader, to learn that the others miss it too, and to agree on the highest new ballot.
ELECTION_ROUNDS = 4


class Profile(DatabaseProfile):
    name = "omnipaxos"
    title = "Omni-Paxos"
    explanations = (MINORITY_IS_DOWN, NO_LEADER, MAJORITY_HAS_QUORUM)

    def reactions(self, settings: OmniPaxosSettings) -> tuple[Reaction, ...]:
        round_us = settings.election_timeout_us
        latest_us = ELECTION_ROUNDS * round_us + settings.resend_timeout_us
        return (Reaction("election timeout", ("election_timeout_us",), round_us, latest_us),)
