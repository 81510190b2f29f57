"""The guarantees of the CRDT store, which `capray search` checks by default."""

from capray.addons.guarantees.database_guarantees import DatabaseGuarantees, PromiseEntry
from capray.addons.guarantees.documented import Claim, LadderConfig
from capray.scenario.scenario import Scenario

SOURCES = {
    "CRDT": (
        "Shapiro et al., SSS 2011: strong eventual consistency promises convergence but no "
        "session guarantee, and the later of two concurrent writes wins"
    ),
    "CRDT_CAUSAL": (
        "Shapiro et al., SSS 2011: strong eventual consistency; Almeida et al., JPDC 2018, "
        "section 6: delta-intervals that are delivered in order preserve causal consistency, as "
        "full states do; a client stays at its replica, whose state only grows"
    ),
    "CRDT_SUM": (
        "Shapiro et al., SSS 2011: strong eventual consistency; Almeida et al., JPDC 2018, "
        "section 6: delta-intervals that are delivered in order preserve causal consistency, as "
        "full states do; a client stays at its replica, whose state only grows; concurrent "
        "updates commute, so no acknowledged update is lost (INRIA RR-7506, specifications 6 and "
        "15)"
    ),
}
# The fraction of updates that remove an element that was read, or that add a negative amount.
TAKES_AWAY = {"delete_share": 0.4}
DOCUMENTED = (
    LadderConfig(
        "crdt, last-write-wins register",
        "crdt",
        {},
        {"": Claim("eventual", SOURCES["CRDT"], loses=True)},
    ),
    LadderConfig(
        "crdt, multi-value register",
        "crdt",
        {"type": "mv-register"},
        {"": Claim("causal-consistency", SOURCES["CRDT_CAUSAL"], beside="eventual")},
    ),
    LadderConfig(
        "crdt, grow-only counter",
        "crdt",
        {"type": "g-counter"},
        {"": Claim("causal", SOURCES["CRDT_SUM"], beside="eventual")},
    ),
    LadderConfig(
        "crdt, PN counter",
        "crdt",
        {"type": "pn-counter"},
        {"": Claim("causal", SOURCES["CRDT_SUM"], beside="eventual")},
        TAKES_AWAY,
    ),
    LadderConfig(
        "crdt, observed-remove set",
        "crdt",
        {"type": "or-set"},
        {"": Claim("causal", SOURCES["CRDT_SUM"], beside="eventual")},
        TAKES_AWAY,
    ),
)


class Guarantees(DatabaseGuarantees):
    documented = DOCUMENTED

    def revise_claims(
        self, claims: tuple[str, ...], entry: PromiseEntry, scenario: Scenario
    ) -> tuple[str, ...]:
        """Give up causal consistency for remote clients, because they do not stay at one replica."""
        if not scenario.clients:
            return claims
        return tuple(name for name in claims if name not in ("causal", "causal-consistency"))
