"""The guarantees of a single SQL server, which `capray search` checks by default."""

from capray.addons.guarantees.database_guarantees import DatabaseGuarantees
from capray.addons.guarantees.documented import Claim, LadderConfig

SOURCES = {
    "ONE_COPY": (
        "PostgreSQL 15 manual, 13 Concurrency Control and 30.1 Reliability: a single server "
        "flushes each commit before it acknowledges the commit"
    ),
}
DOCUMENTED = (
    LadderConfig("one server", "rdbms", {}, {"": Claim("linearizable", SOURCES["ONE_COPY"])}),
)


class Guarantees(DatabaseGuarantees):
    documented = DOCUMENTED
