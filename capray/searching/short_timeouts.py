"""How long a store waits for a silent leader, and settings with which it waits less.

Decides: which time-outs are shortened in a search, and to what.
May not know: how schedules are drawn.

A store that waits half a minute before it acts is hardly ever seen acting in trials of seconds. So
most schedules have short time-outs, which real ones take too, unless somebody has set them.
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
    "mysql": {
        "rpl_semi_sync_source_timeout": "2s",
        "replica_net_timeout": "4s",
        "source_connect_retry": "1s",
        "source_retry_count": 0,
        "group_replication_member_expel_timeout": "0s",
    },
    "mongodb": {
        "election_timeout": "2s",
        "heartbeat_timeout": "2s",
        "heartbeat_interval": "400ms",
        "heartbeat_frequency": "2s",
        "connect_timeout": "4s",
    },
    # without pg_rewind an old primary never follows, and nothing after a failover is promised
    "patroni": {"ttl": "20s", "loop_wait": "2s", "retry_timeout": "3s", "use_pg_rewind": True},
}
CUT_US, LONGEST_US = 6 * SECOND, 90 * SECOND  # when the leader is cut off, and for how long at most


def short_timeout_settings(policy: str, given: Mapping[str, Any]) -> dict[str, Any]:
    """The short time-outs of a policy, but for those that are given."""
    own = {name.removesuffix("_us") for name in given}
    return {name: value for name, value in SHORT.get(policy, {}).items() if name not in own}


def takeover_us(calm: Scenario) -> int:
    """How long it takes until another leads where the leader is cut off, to a second, by one trial
    with such a cut; 0 where nobody does."""
    with suppress(Exception, SystemExit):  # a policy's own: the search will meet it again
        trial = Trial(calm, 0)
        with watch_for_stall(lambda: trial.now):
            trial.advance(CUT_US)
            first = trial.network.leader
            for waited_us in range(SECOND, LONGEST_US, SECOND):
                trial.advance(CUT_US + waited_us)
                if trial.network.leader != first:
                    return waited_us
    return 0
