"""Tables of claims that only programs written for released versions read."""

from __future__ import annotations

from capray.guarantees.documented import RUNGS, SOURCES
from capray.searching.default_claims import STRICTEST, _losing

LESS = {
    "patroni": {"": _losing("Patroni documentation, Replication modes"), "healthy": STRICTEST},
    "kafka": {"": STRICTEST, "power": _losing("Kafka documentation, Replication")},
}


C_EVENTUAL = next(rung.claims for rung in RUNGS if rung.name == "cassandra ONE")
# Releases offered each source as a constant of its own name, for example ONE_COPY.
globals().update(SOURCES)
STANDBY_STAYS = ("followers cut", "one-way", "flapping")
