"""The keys of Patroni whose harmful values the policy does not model.

tests/data/config_keys/patroni.toml gives a source and an example for each of these keys. It also
classifies all other keys, for example as modelled or harmless.
"""

import re

from capray.addons.configs.cluster import Affects, Draft
from capray.addons.configs.harm import Harm, is_not_off, within
from capray.addons.databases.postgres.config_harms import (
    SERVER_HARMS,
    effect_on_commits,
    has_standbys,
)
from capray.policies.patroni.members import SLOTS_TTL_US
from capray.replica import SECOND


def _is_on(draft: Draft, setting: str, default: bool = False) -> bool:
    return has_standbys(draft) and is_not_off(str(draft.setting(setting, default)))


def _rewinds_without_checksums(draft: Draft) -> bool:
    """Return whether pg_rewind needs wal_log_hints. Spilo and the operators enable checksums."""
    has_checksums = any(
        re.search("(?<!no.)data.checksums", f"{entry.key} {entry.value}")
        and is_not_off(entry.value)
        for entry in draft.entries
    )
    is_operated = draft.has_image("spilo") or draft.has_kind("zalando", "crunchy", "cloudnativepg")
    return _is_on(draft, "use_pg_rewind") and not (has_checksums or is_operated)


# The defaults of the timers of Patroni's own Raft, in seconds (config.py of PySyncObj 0.3.17).
# Patroni requires `min_timeout` and `append_entries_period` to be below `max_timeout`.
_RAFT_TIMERS_S = {
    "max_timeout": 1.4,
    "connection_timeout": 3.5,
    "connection_retry_time": 5,
    "leader_fallback_timeout": 30,
}
HARMS = {
    **SERVER_HARMS,
    **{
        f"raft.{timer}": Harm(
            "makes the Raft store react later to a fault or to its end",
            Affects.OUTAGES,
            within(high=default, unit="s"),
        )
        for timer, default in _RAFT_TIMERS_S.items()
    },
    "sync_priority": Harm(
        "keeps a member from becoming the synchronous standby, as nosync does",
        Affects.LOSSES,
        within(low=1),
        lambda draft: _is_on(draft, "synchronous_mode"),
    ),
    "pre_promote": Harm(
        "runs a script that delays each promotion, and cancels it if the script fails",
        Affects.OUTAGES,
        when=has_standbys,
    ),
    "primary_race_backoff": Harm(
        "makes the standbys wait for one more loop_wait before a failover",
        Affects.OUTAGES,
        within(high=0),
        has_standbys,
    ),
    "synchronous_cross_site": Harm(
        "restricts the sites of synchronous standbys, so that no standby may be left to promote",
        Affects.OUTAGES,
        lambda value: not re.search(r"(?i)(?:local|remote).only|\$", value),
        lambda draft: _is_on(draft, "synchronous_mode"),
    ),
    "before_stop": Harm(
        "runs a script before each stop, during which an isolated primary still accepts writes",
        Affects.LOSSES,
        when=has_standbys,
    ),
    "member_slots_ttl": Harm(
        "drops the slot of an absent member before the simulated 30 minutes",
        Affects.STALENESS,
        within(low=max(SLOTS_TTL_US.values()) / SECOND, unit="s"),
        lambda draft: _is_on(draft, "replication_slots", default=True),
        also_affects=effect_on_commits,
    ),
    "wal_log_hints": Harm(
        "is off without data checksums, so pg_rewind cannot make an old primary rejoin",
        Affects.STALENESS,
        ("on",),
        _rewinds_without_checksums,
        also_affects=effect_on_commits,
    ),
}
