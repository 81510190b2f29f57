"""The guarantees of the ABD quorum register, which `capray search` checks by default."""

from capray.addons.guarantees.database_guarantees import DatabaseGuarantees, PromiseEntry
from capray.addons.guarantees.documented import Claim, LadderConfig
from capray.policies.abd.settings import AbdSettings

SOURCES = {
    "ABD": (
        "Attiya, Bar-Noy and Dolev, JACM 1995, and Lynch and Shvartsman, FTCS 1997: the register "
        "is atomic"
    ),
    "ABD_REGULAR": (
        "Lamport, On interprocess communication, 1986: a regular register's reads may go "
        "backwards during a write; Attiya, Bar-Noy and Dolev, JACM 1995: the reader's second "
        "round makes the register atomic"
    ),
}
DOCUMENTED = (
    LadderConfig("abd", "abd", {}, {"": Claim("linearizable", SOURCES["ABD"])}),
    LadderConfig(
        "abd, no write-back",
        "abd",
        {"write_back": False},
        {"": Claim("regular", SOURCES["ABD_REGULAR"])},
    ),
)


class Guarantees(DatabaseGuarantees):
    documented = DOCUMENTED
    replica_claims = ("same-write-order",)
    survives_minority_loss = True

    def repairs_replicas(self, settings: AbdSettings) -> bool:
        return False

    def for_settings(
        self, closest: PromiseEntry, settings: AbdSettings, nodes: int
    ) -> PromiseEntry:
        if settings.write_back:
            return closest
        # A read does not propagate its value, so a replica may never get it, and it may be lost.
        return closest._replace(unclaimed=("converges", "no-lost-writes"))
