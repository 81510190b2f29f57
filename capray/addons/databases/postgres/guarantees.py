"""The guarantees of PostgreSQL with repmgr, which `capray search` checks by default."""

from typing import ClassVar, cast

from capray.addons.databases.rdbms.guarantees import SOURCES as SINGLE_SERVER
from capray.addons.guarantees.database_guarantees import (
    LOSSLESS,
    OTHER_FAULTS,
    DatabaseGuarantees,
    PromiseEntry,
    may_lose_writes,
)
from capray.addons.guarantees.documented import Claim, LadderConfig
from capray.measures.inputs.leadership_spans import promotions
from capray.policies.postgres.settings import PostgresSettings
from capray.simulation.trial import Trial

SOURCES = {
    "PG_ASYNC": (
        "PostgreSQL 15 manual, 27.2.5 and 27.3: a failover loses the transactions that an "
        "asynchronous standby has not received, and without fencing there are two primaries"
    ),
    "PG_SYNC": (
        "PostgreSQL 15 manual, 27.2.8 and 27.3: every acknowledged commit is on the standby, but "
        "an old primary keeps serving reads unless it is fenced (STONITH)"
    ),
    "PG_NO_FAILOVER": (
        "PostgreSQL 15 manual, 27.3: there is only one primary, because the standby is not "
        "promoted while it can reach the primary"
    ),
    "PG_STANDBY": (
        "PostgreSQL 15 manual, 27.4.1: a standby replays the primary's log in order but with a "
        "delay, so its reads may be stale and may miss a client's own writes"
    ),
    **SINGLE_SERVER,
}
PROMOTED = {"promotion": "automatic", "failover_timeout": "4s", "rejoin": "rewind"}
# The faults of the ladder study under which the standby still reaches its primary.
WITHOUT_FAILOVER = dict.fromkeys(
    ("healthy", "skew", "crash-all-hosts", "lossy", "followers cut", "one-way", "flapping"),
    Claim("linearizable", SOURCES["PG_NO_FAILOVER"]),
)
ONE_SERVER = LadderConfig(
    "postgres",
    "postgres",
    {"standbys": []},
    {OTHER_FAULTS: Claim("linearizable", SOURCES["ONE_COPY"])},
)
ASYNCHRONOUS = LadderConfig(
    "postgres, asynchronous standby",
    "postgres",
    {"standby": 3, **PROMOTED},
    {OTHER_FAULTS: may_lose_writes(SOURCES["PG_ASYNC"]), **WITHOUT_FAILOVER},
)
SYNCHRONOUS = LadderConfig(
    "postgres, synchronous standby",
    "postgres",
    {"standby": 3, "synchronous": True, "after_promotion": "alone", **PROMOTED},
    {OTHER_FAULTS: Claim("none", SOURCES["PG_SYNC"]), **WITHOUT_FAILOVER},
)
# A partition of the followers isolates nodes 1 and 2, so the standby (node 3) still reaches its
# primary (node 0).
STANDBY_READS = LadderConfig(
    "postgres, reads at the standby",
    "postgres",
    {"standby": 3, "standby_reads": True},
    {OTHER_FAULTS: Claim("monotonic-reads", SOURCES["PG_STANDBY"])},
)
DOCUMENTED = (ONE_SERVER, ASYNCHRONOUS, SYNCHRONOUS, STANDBY_READS)


class Guarantees(DatabaseGuarantees):
    documented = DOCUMENTED
    short_timeouts: ClassVar = {
        "reconnect_attempts": 2,
        "reconnect_interval": "1s",
        "monitor_interval": "1s",
    }
    # A promotion by hand does not stop the old primary, and needs no standby that is up to date.
    excluded_faults = ("promote",)

    def for_settings(
        self, closest: PromiseEntry, settings: PostgresSettings, nodes: int
    ) -> PromiseEntry:
        """Adjust the guarantees for synchronous_commit and fsync (manual 15, 20.5.1 and 30.4)."""
        commit = settings.synchronous_commit
        loses = may_lose_writes("PostgreSQL 15 manual, synchronous_commit and fsync")
        claims = dict(closest.claims)
        if settings.standby_reads and closest.name == ONE_SERVER.name:
            claims = dict(STANDBY_READS.claims)
        with_failover = ASYNCHRONOUS if settings.names is None else SYNCHRONOUS
        if settings.promotion == "automatic" and closest.name == ONE_SERVER.name:
            # With `standbys`, the single server can be the closest, although it has no failover.
            claims = dict(with_failover.claims)
        if settings.promote_at_us:  # The operator promotes the standby whatever the fault is.
            claims = {OTHER_FAULTS: with_failover.claims[OTHER_FAULTS]}
        if commit in ("off", "local", "remote_write") and claims[OTHER_FAULTS].level == "none":
            claims[OTHER_FAULTS] = loses
        if commit == "off" or not settings.fsync:
            claims |= {"crash": loses, "crash-all-hosts": loses}
        return closest._replace(claims=claims, agrees=True)

    def is_known_violation(self, claim: str, trial: Trial) -> bool:
        """Excuse a loss after a second failover, if the first new primary committed on its own."""
        settings = cast(PostgresSettings, trial.scenario.policy_settings)
        if claim not in LOSSLESS or settings.keeps_names:
            return False
        return sum(at > 0 for at, _ in promotions(trial.build_record(trial.now))) > 1
