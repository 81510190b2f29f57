"""The faults and fixes that `capray run --config` tries for PostgreSQL with Patroni."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, ClassVar

from capray.addons.configs.advice import Change, Settings
from capray.addons.configs.advice.placed_lines import key_value_pairs, yaml_scalar
from capray.addons.configs.cluster import ClusterConfig
from capray.addons.databases.postgres.advice import STANDBY_PRICE, SYNCED, TRIED, ServerAdvice

if TYPE_CHECKING:
    from capray.policies.patroni.settings import PatroniSettings

EDIT_CONFIG = "patronictl edit-config"
CHECK_MEMBERS = "A member's own file overrides the cluster's settings, so check every member."
SYNCHRONOUS = {**SYNCED, "synchronous_mode": "true"}
FAST = {"ttl": "20s", "loop_wait": "5s", "retry_timeout": "5s"}


class PatroniAdvice(ServerAdvice):
    roles: ClassVar = {"etcd": "an etcd member"}
    has_manual_promotion = True
    at_most = tuple(FAST)
    prices: ClassVar = {
        **ServerAdvice.prices,
        "synchronous_mode=true": f"{STANDBY_PRICE} Only the synchronous standby can be promoted.",
        "synchronous_mode_strict=true": "Commits hang while no standby is available.",
        "failsafe_mode=true": "While the store is down, the primary must reach every member.",
        **dict.fromkeys(
            FAST,
            "The primary is demoted if the store is unreachable for retry_timeout plus up to "
            "loop_wait.",
        ),
    }
    steps: ClassVar = {
        **ServerAdvice.steps,
        **dict.fromkeys(SYNCED, CHECK_MEMBERS),
        "fsync=true": f"{CHECK_MEMBERS} {ServerAdvice.steps['fsync=true']}",
        # An image's tag does not give the version of Patroni.
        "failsafe_mode=true": "Check that you run Patroni 3.0 or later, which added failsafe_mode.",
        "primary_start_timeout": "Before Patroni 3.0, the key is called master_start_timeout.",
    }
    file_steps: ClassVar = {"postgresql.conf": "Change every member, and run `patronictl reload`."}
    tried_on = "Patroni 4.1"
    tried: ClassVar = {
        EDIT_CONFIG: f"""{TRIED} ttl loop_wait retry_timeout primary_start_timeout
            maximum_lag_on_failover synchronous_mode synchronous_mode_strict failsafe_mode
            use_pg_rewind replication_slots"""
    }

    def fixes(self, settings: PatroniSettings) -> Sequence[Settings]:
        strict = {**SYNCHRONOUS, "synchronous_mode_strict": "true"}
        return {"fsync": "true"}, SYNCED, SYNCHRONOUS, strict, {"failsafe_mode": "true"}, FAST

    def remedies(self, settings: PatroniSettings, config: ClusterConfig) -> Sequence[str]:
        is_own_store = set(settings.etcd).isdisjoint(config.external_nodes)
        if len(settings.etcd) not in (1, 2) or not is_own_store or settings.failsafe_mode:
            return ()
        remedy = (
            "With fewer than three members of the consensus store, the failure of one stops all writes. "
            f"Run three members, or set failsafe_mode: true with `{EDIT_CONFIG}`."
        )
        return (remedy,)

    def follower_role(self, settings: PatroniSettings, node: int) -> object:
        # Patroni chooses its synchronous standby while it runs, so it can be any of them.
        return node if settings.synchronous_mode else None

    def roles_in_site(
        self, settings: PatroniSettings, nodes: int, site: Sequence[int]
    ) -> Mapping[str, Mapping[str, Any]]:
        """Put the primary and its synchronous standby into the site, as any failover can do."""
        servers = settings.servers(nodes)
        inside = [node for node in servers if node in site]
        is_free = settings.synchronous_mode and settings.first_synchronous_standby < 0
        if not is_free or len(inside) < 2:
            return {}
        roles = {
            "server": inside[0],
            "standby": -1,
            "standbys": [node for node in servers if node != inside[0]],
            "first_synchronous_standby": inside[1],
        }
        return {
            "it holds both the primary and the synchronous standby, which Patroni allows": roles
        }

    def adapt(self, change: Change, config: ClusterConfig) -> Change:
        """Move a change to the dynamic configuration, unless a place overrides or manages that.

        Patroni rewrites postgresql.conf, and it reads `bootstrap` only when it creates a cluster.
        """
        place = change.place
        if place is not None and place.file.endswith(".auto.conf"):
            return super().adapt(change, config)
        if place and place.form not in ("lines", "running") and "bootstrap" not in place.path:
            return change
        lines = change.lines
        if change.file != EDIT_CONFIG:
            pairs = key_value_pairs(config.policy, change)
            parameters = (f"    {key}: {yaml_scalar(value)}" for key, value in pairs)
            lines = ("postgresql:", "  parameters:", *parameters)
        return change._replace(file=EDIT_CONFIG, lines=lines, place=None)


ADVICE = PatroniAdvice()
