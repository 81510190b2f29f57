"""The faults and fixes that `capray run --config` tries for PostgreSQL with CloudNativePG."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, ClassVar

from msgspec.structs import replace

from capray.addons.configs.advice import Change, Settings
from capray.addons.configs.cluster import ClusterConfig
from capray.addons.databases.postgres.advice import STANDBY_PRICE, SYNCED, ServerAdvice
from capray.replica import SECOND

if TYPE_CHECKING:
    from capray.policies.cloudnativepg.settings import CloudNativePgSettings

FAST = {"failover_delay": "0s", "lease_duration": "15s"}


class CloudNativePgAdvice(ServerAdvice):
    at_least = ("synchronous_number",)
    at_most = (*FAST, "stop_delay")
    prices: ClassVar = {
        **ServerAdvice.prices,
        "synchronous_number": STANDBY_PRICE,
        "synchronous_number=0": "",
        "data_durability=preferred": "Commits do not wait while no standby is ready, and can then be lost.",
        "failover_quorum=true": "The operator does not fail over while too few standbys are reachable.",
        "smart_shutdown_timeout": "Every stop of an instance ends its open connections after {value}.",
        "stop_delay": (
            "A stopping instance is killed after {value}. Unless smartShutdownTimeout is shorter, "
            "every stop ends the open connections at once."
        ),
        "failover_delay": "A primary that is not ready is replaced after {value}.",
    }
    steps: ClassVar = {
        **ServerAdvice.steps,
        "synchronous_number": "The block `synchronous` is valid only with a `method`.",
        "synchronous_number=0": "Remove the block `synchronous` instead, because 0 is not valid.",
    }
    file_steps: ClassVar = {
        "postgresql.conf": "PostgreSQL's own settings belong in the Cluster's postgresql.parameters."
    }

    def fixes(self, settings: CloudNativePgSettings) -> Sequence[Settings]:
        synchronous = {**SYNCED, "synchronous_number": "1"}
        # With `required`, a cluster of two accepts no write after any failure.
        preferred = {**synchronous, "data_durability": "preferred"}
        first = preferred if len(settings.all_standbys) == 1 else synchronous
        fenced = {"isolation_check": "true", "smart_shutdown_timeout": "0s"}
        quorum = {**synchronous, "failover_quorum": "true"}
        # The chart does not pass on smartShutdownTimeout, but a stopDelay that is no longer than
        # that timeout also rules out a smart shutdown.
        short_stop = {"stop_delay": "180s"}
        # Synchronous commits hang throughout a smart shutdown, because no standby can reconnect.
        stops = (fenced, short_stop) if settings.smart_shutdown_us else ({},)
        durable = [{**replication, **stop} for replication in (first, quorum) for stop in stops]
        return {"fsync": "true"}, SYNCED, fenced, short_stop, *durable, FAST

    def table_notes(self, config: ClusterConfig, settings: CloudNativePgSettings) -> Sequence[str]:
        if not settings.smart_shutdown_us:
            return ()
        remedy = "lower smartShutdownTimeout"
        if "smart_shutdown_timeout" in config.fixed:
            remedy = f"set stopDelay to {settings.smart_shutdown_timeout_us // SECOND} or less"
        if settings.all_standbys:
            remedy += ", or switch over first (primaryUpdateMethod: switchover for updates)"
        note = (
            "The outages of planned stops hold only for open connections. A stopping primary "
            f"refuses new connections for up to {settings.smart_shutdown_us / SECOND:g} s. To shorten "
            f"that, {remedy}."
        )
        return (note,)

    def follower_role(self, settings: CloudNativePgSettings, node: int) -> object:
        is_ordered = settings.synchronous_number and settings.synchronous_method == "first"
        return node if is_ordered else None

    def adapt(self, change: Change, config: ClusterConfig) -> Change:
        """Add the field `method`, which a new block `synchronous` must have."""
        if change.setting != "synchronous_number" or "synchronous_method" in config.used:
            return change
        place = change.place and replace(change.place, key="")
        if place is None or place.path[-1:] != ("synchronous",):
            return change
        return change._replace(lines=("method: any", f"number: {change.value}"), place=place)


ADVICE = CloudNativePgAdvice()
