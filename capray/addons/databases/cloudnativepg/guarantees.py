"""The guarantees of PostgreSQL with CloudNativePG, which `capray search` checks by default."""

from typing import ClassVar

from capray.addons.guarantees.database_guarantees import (
    LIVENESS,
    STRICTEST,
    DatabaseGuarantees,
    PromiseEntry,
    may_lose_writes,
    running_replicas,
)
from capray.policies.cloudnativepg.replica import CloudNativePg
from capray.policies.cloudnativepg.settings import CloudNativePgSettings
from capray.simulation.trial import Trial


class Guarantees(DatabaseGuarantees):
    short_timeouts: ClassVar = {
        "node_monitor_grace_period": "12s",
        "lease_duration": "3s",
        "lease_retry_period": "1s",
        "smart_shutdown_timeout": "3s",
    }

    def for_settings(
        self, closest: PromiseEntry, settings: CloudNativePgSettings, nodes: int
    ) -> PromiseEntry:
        """Return the guarantees of the manual's page on automated failover.

        Only synchronous replication with `failover_quorum` keeps every acknowledged write.
        """
        failed = may_lose_writes("CloudNativePG manual, Automated failover")
        is_flushed = settings.fsync and settings.synchronous_commit in ("on", "remote_apply")
        if settings.failover_quorum and is_flushed:
            failed = failed._replace(loses=False)
        healthy = may_lose_writes("reads at a standby") if settings.standby_reads else STRICTEST
        return PromiseEntry("cloudnativepg", {"": failed, "healthy": healthy}, agrees=True)

    def is_known_violation(self, claim: str, trial: Trial) -> bool:
        """Excuse a trial of fixed length that ends during a smart shutdown, which takes minutes."""
        if claim not in LIVENESS or trial.scenario.until_settled:
            return False
        return any(node.manager.is_terminating for node in running_replicas(trial, CloudNativePg))
