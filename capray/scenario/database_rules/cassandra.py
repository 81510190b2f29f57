"""The settings of Cassandra that have no effect in some modes."""

from capray.policies.cassandra.settings import CassandraSettings
from capray.scenario.scenario import Scenario
from capray.scenario.setting_rules import Rule, asks_at, lock_rule


def _never_uses_paxos(settings: CassandraSettings, scenario: Scenario) -> bool:
    serial = ("SERIAL", "LOCAL_SERIAL")
    is_default = settings.read_consistency in serial or settings.write_consistency in serial
    return not (is_default or scenario.clients or asks_at(scenario, *serial))


def _reads_ask_one_replica(settings: CassandraSettings, scenario: Scenario) -> bool:
    levels = {settings.read_consistency, *(level for level, _ in scenario.workload.levels)}
    levels.update(request.level for request in scenario.requests if request.level)
    asks_more = settings.reads_sent_to == "all" or settings.speculative_retry == "always"
    # Without a load, a user can still send reads at other levels by hand.
    is_known = any(scenario.rates) and _never_uses_paxos(settings, scenario)
    return is_known and levels <= {"ONE", "LOCAL_ONE"} and not asks_more


RULES = (
    Rule[CassandraSettings](
        "read_repair",
        _reads_ask_one_replica,
        "a read at ONE asks one replica, and so has nothing to compare. "
        "experiments/cassandra_repair.py shows read repair at QUORUM",
    ),
    Rule[CassandraSettings](
        "commit_consistency cas_contention_timeout",
        _never_uses_paxos,
        "no request is a lightweight transaction (SERIAL or LOCAL_SERIAL)",
    ),
    Rule[CassandraSettings](
        "racks",
        lambda settings, _: settings.strategy == settings.endpoint_snitch == "simple",
        "strategy and endpoint_snitch are both simple",
    ),
    Rule[CassandraSettings](
        "token_seed", lambda settings, _: settings.num_tokens == 1, "num_tokens is 1"
    ),
    Rule[CassandraSettings](
        "zones_as_racks", lambda _, scenario: not scenario.zones, "the cluster has no zones"
    ),
    Rule[CassandraSettings](
        "max_hint_window hint_window_persistent hints_flush_period hinted_handoff_throttle_bytes "
        "hint_timers_drift",
        lambda settings, _: not settings.hinted_handoff,
        "hinted_handoff is false",
    ),
    Rule[CassandraSettings](
        "dynamic_snitch_badness_percent",
        lambda settings, _: not settings.dynamic_snitch,
        "dynamic_snitch is false",
    ),
    Rule[CassandraSettings](
        "commitlog_sync_period",
        lambda settings, _: settings.commitlog_sync != "periodic",
        "commitlog_sync is not periodic",
    ),
)
LIBRARY_RULES = {"cassandra": (lock_rule("ttl retry"),)}
