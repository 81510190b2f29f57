"""The profile of Redis with Sentinel."""

from __future__ import annotations

from typing import TYPE_CHECKING, ClassVar

from capray.replica.partition_facts import NO_LEADER, SPLIT_BRAIN
from capray.replica.profile import DatabaseProfile, Placement, Reaction
from capray.replica.setting_safety import safer_if_longer, safest_last

if TYPE_CHECKING:
    from capray.policies.redis.settings import RedisSettings

# Besides `down_after`, a failover can take 1 s until the first unanswered ping, 1 s to ask the other
# Sentinels, 10 s for the election, 1 s to see the promotion and 2 s to announce it (sentinel.c).
FAILOVER_STEPS_US = 15_000_000
# A replica's lag is rounded down to whole seconds, and is checked once per second (replication.c).
LAG_CHECK_US = 2_000_000


class Profile(DatabaseProfile):
    name = "redis"
    title = "Redis Sentinel"
    plain_title = "Redis with Sentinel"
    product = "Redis"
    leader = "primary"
    conflict_winner = "primary"
    explanations = (SPLIT_BRAIN, NO_LEADER)
    line_styles: ClassVar = {"": ("red", "square", "solid")}
    safety: ClassVar = {
        "min_replicas_to_write": float,
        # A lag of 0 means that there is no limit.
        "min_replicas_max_lag": lambda value: -(safer_if_longer(value) or float("inf")),
        "appendonly": safest_last("no", "everysec", "always"),
    }
    node_settings = ("primary",)

    def reactions(self, settings: RedisSettings) -> tuple[Reaction, ...]:
        """Return the first attempt at a failover, and the primary's refusal of writes.

        The retry after a split vote is left out, because the number of attempts has no limit.
        """
        reactions = []
        if settings.fails_over:
            names = ("down_after_us", "failover_delay_us", "failover_delay_jitter_us")
            delay_us = settings.failover_delay_us + settings.failover_delay_jitter_us
            latest_us = settings.down_after_us + delay_us + FAILOVER_STEPS_US
            reactions.append(Reaction("down-after", names, settings.down_after_us, latest_us))
        if settings.required_replicas:
            lag_us = settings.min_replicas_max_lag_us
            reactions.append(
                Reaction(
                    "min-replicas-max-lag",
                    ("min_replicas_max_lag_us",),
                    lag_us,
                    lag_us + LAG_CHECK_US,
                )
            )
        return tuple(reactions)

    def placements(self, settings: RedisSettings, nodes: int) -> tuple[Placement, ...]:
        placements = []
        servers = tuple(node for node in range(nodes) if node not in settings.sentinel_only)
        if settings.sentinel_only:
            placements.append(Placement("Redis servers", servers, "sentinel_only"))
        if 0 in settings.replica_priorities:
            eligible = tuple(node for node in servers if settings.replica_priorities[node])
            placements.append(Placement("promotable servers", eligible, "replica_priorities"))
        return tuple(placements)
