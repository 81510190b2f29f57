"""Shortened timeouts for searches, and the measurement of a policy's failover time.

A database that waits 30 s before a failover would rarely fail over in a trial of a few seconds. For
the policies that this module lists, most schedules therefore use short timeouts, which the real
database accepts too. Timeouts that the user has set are never changed.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from capray.engines.watchdog import watch_for_stall
from capray.scenario.scenario import Scenario
from capray.simulation.trial import Trial

SECOND = 1_000_000
SHORT: dict[str, dict[str, Any]] = {
    "redis": {"down_after": "1s", "failover_timeout": "4s", "repl_diskless_sync_delay": "1s"},
    "zookeeper": {"tick_time": "500ms"},
    "kafka": {
        "broker_heartbeat_interval": "500ms",
        "broker_session_timeout": "2s",
        "replica_lag_time_max": "5s",
        "start": "500ms",
        "start_jitter": "500ms",
    },
    "postgres": {"reconnect_attempts": 2, "reconnect_interval": "1s", "monitor_interval": "1s"},
    "mongodb": {
        "election_timeout": "2s",
        "heartbeat_timeout": "2s",
        "heartbeat_interval": "400ms",
        "heartbeat_frequency": "2s",
        "connect_timeout": "4s",
    },
    # Without pg_rewind an old primary never rejoins, and nothing is guaranteed after a failover.
    "patroni": {"ttl": "20s", "loop_wait": "2s", "retry_timeout": "3s", "use_pg_rewind": True},
}
_MYSQL_REPLICAS = {
    "replica_net_timeout": "4s",
    "source_connect_retry": "1s",
    "source_retry_count": 0,
}
SHORT_FOR_MYSQL: dict[str, dict[str, Any]] = {  # by the value of `replication`
    "async": _MYSQL_REPLICAS,
    "semisync": {**_MYSQL_REPLICAS, "rpl_semi_sync_source_timeout": "2s"},
    "group": {"group_replication_member_expel_timeout": "0s"},
}
# When the leader is isolated, and the longest wait for a failover.
CUT_US, LONGEST_US = 6 * SECOND, 90 * SECOND


def default_short_timeouts(policy: str, given: Mapping[str, Any]) -> dict[str, Any]:
    """Return all shortened timeouts of a policy, for the mode that the settings `given` select."""
    if policy == "mysql":
        return SHORT_FOR_MYSQL.get(str(given.get("replication", "async")), {})
    return SHORT.get(policy, {})


def short_timeout_settings(policy: str, given: Mapping[str, Any]) -> dict[str, Any]:
    """Return a policy's shortened timeouts, except for the settings in `given`."""
    user_names = {name.removesuffix("_us") for name in given}
    short = default_short_timeouts(policy, given)
    return {name: value for name, value in short.items() if name not in user_names}


def takeover_us(calm: Scenario) -> int:
    """Measure the failover time in microseconds, rounded up to a whole second.

    The scenario `calm` must isolate the leader at `CUT_US`. The result is 0 if there is no failover
    within `LONGEST_US`, or if the policy raises an error.
    """
    with suppress(Exception, SystemExit):  # The search itself will report the policy's error.
        trial = Trial(calm, 0)
        with watch_for_stall(lambda: trial.now):
            trial.advance(CUT_US)
            first = trial.network.leader
            for waited_us in range(SECOND, LONGEST_US, SECOND):
                trial.advance(CUT_US + waited_us)
                if trial.network.leader != first:
                    return waited_us
    return 0
