"""A result does not depend on when a fault begins, because the seed draws the timers' phases."""

import pytest
from support.contention import contended

import capray

POWER_FAILURE = {"kind": "crash-host", "nodes": [0, 1, 2], "for": "1s"}
RELAXED = {"replication": "none", "innodb_flush_log_at_trx_commit": 2, "sync_binlog": 0}
# Each case has a scenario, a fault, a metric, the timer's period and the time to observe, in seconds.
CASES = {
    "commit log": ({"policy": "cassandra"}, POWER_FAILURE, "lost_write_time_us", 10, 30),
    "hints": (
        {"policy": "cassandra", "workload": {"rate": 2, "keys": 200}},
        {"shape": "isolate-leader", "for": "45s"},
        "convergence_us",
        10,
        75,
    ),
    "driver heartbeat": (
        {"policy": "cassandra", "clients": [{"name": "app", "rate": 4}], "workload": {"rate": 0}},
        {"kind": "crash-host", "nodes": [0], "for": "100s"},
        "write_outage_us",
        30,
        105,
    ),
    "redo log": (
        {"policy": "mysql", "nodes": 1, "settings": RELAXED, "workload": {"rate": 60}},
        POWER_FAILURE | {"nodes": [0]},
        "lost_write_time_us",
        1,
        8,
    ),
}


def measure_seeds(timer, periods, **fields):
    """Return a case's metric in seconds for each seed, if its fault begins after `periods`."""
    scenario, fault, metric, period_s, observed_s = CASES[timer]
    at_ms = round(periods * period_s * 1000)
    timing = {
        "faults": [fault | {"at": f"{at_ms}ms"}],
        "duration": f"{at_ms + observed_s * 1000}ms",
    }
    scenario = {"nodes": 3, "workload": {"rate": 4}, "final_reads": False} | scenario | timing
    records = (capray.simulate(contended(scenario | fields), seed) for seed in range(8))
    return [capray.measure(record)[metric] / 1e6 for record in records]


@pytest.mark.repeats
@pytest.mark.parametrize("timer", CASES)
def test_the_ranges_of_the_seeds_overlap_at_every_start_time(timer):
    ranges = [measure_seeds(timer, periods) for periods in (1.26, 1.53, 1.79)]
    assert max(map(min, ranges)) < min(map(max, ranges))


def test_a_scripted_trial_syncs_a_whole_period_after_its_first_write():
    losses_s = measure_seeds("commit log", 0.9, scripted=True)
    assert min(losses_s) > 7
