"""The guarantees of Omni-Paxos, which `capray search` checks by default."""

from capray.addons.guarantees.database_guarantees import (
    LIVENESS,
    DatabaseGuarantees,
    running_replicas,
)
from capray.policies.omnipaxos.paxos import LEADER
from capray.policies.omnipaxos.replica import OmniPaxos
from capray.simulation.trial import Trial


class Guarantees(DatabaseGuarantees):
    replica_claims = ("same-write-order",)
    survives_minority_loss = True

    def is_known_violation(self, claim: str, trial: Trial) -> bool:
        return claim in LIVENESS and _has_promised_above_the_leader(trial)


def _has_promised_above_the_leader(trial: Trial) -> bool:
    """Return whether a server has promised a higher ballot than that of the working leader.

    A server that crashes while it collects promises leaves such a ballot behind. Whoever promised it
    follows no leader until the next election (check_takeover in ballot_leader_election.rs).
    """
    servers = running_replicas(trial, OmniPaxos)
    ballots = [server.log.promise for server in servers if server.announced == LEADER]
    return bool(ballots) and any(server.log.promise > max(ballots) for server in servers)
