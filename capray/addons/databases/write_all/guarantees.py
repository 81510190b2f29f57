"""The guarantees of read-one/write-all replication, which `capray search` checks by default."""

from capray.addons.guarantees.database_guarantees import DatabaseGuarantees
from capray.addons.guarantees.documented import Claim, LadderConfig

SOURCES = {
    "ROWA": (
        "Bernstein, Hadzilacos and Goodman 1987, 8.2: read-one/write-all with two-phase commit "
        "is one-copy serializable, so single operations are linearizable"
    ),
}
DOCUMENTED = (
    LadderConfig("write-all", "write-all", {}, {"": Claim("linearizable", SOURCES["ROWA"])}),
)


class Guarantees(DatabaseGuarantees):
    documented = DOCUMENTED
    # A transaction's age comes from the wall clock, and the younger transaction is aborted.
    excluded_faults = ("skew",)
    replica_claims = ("same-write-order",)
