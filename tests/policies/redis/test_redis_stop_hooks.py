"""The stop hooks of the Helm charts, and the keys of redis.conf that change a shutdown."""

import pytest
from support.contention import contended

from capray import measure, simulate

S = 1_000_000


def stop_primary(length="12s", faults=(), duration="18s", **settings):
    """Return the record of a trial whose primary is stopped after 2 s."""
    scenario = {"policy": "redis", "nodes": 3, "settings": {"down_after": "5s", **settings}}
    stop = {"kind": "stop", "nodes": [0], "at": "2s", "for": length}
    scenario |= {"faults": [stop, *faults], "duration": duration}
    return simulate(contended({**scenario, "workload": {"rate": 6, "read_share": 0}}), 1)


def shutdown_us(record):
    [stop] = record.faults[-1].stops
    return stop.exited - stop.signalled


def test_a_hook_that_pauses_writes_fails_over_quickly_and_loses_nothing():
    record = stop_primary(stop_hook="pause-and-failover")
    row = measure(record)
    assert row["lost_writes"] == 0
    assert row["write_outage_us"] < 3 * S
    assert [role for _, node, role in record.roles if node == 0].count("leader") == 1


def test_a_hook_without_a_pause_loses_writes_and_waits_for_the_demotion():
    record = stop_primary(stop_hook="failover")
    assert measure(record)["lost_writes"] > 0
    assert 8 * S < shutdown_us(record) < 15 * S


def test_a_hook_only_delays_the_stop_if_its_sentinel_exits_first():
    record = stop_primary(
        stop_hook="failover", sentinel_outlives_hook=False, stop_hook_timeout="3s"
    )
    assert shutdown_us(record) > 3 * S
    assert measure(record)["write_outage_us"] > 5 * S


def test_a_refused_failover_ends_the_hook():
    record = stop_primary("3s", duration="5s", stop_hook="failover", replica_priorities=[100, 0, 0])
    assert shutdown_us(record) < 2 * S


@pytest.mark.parametrize(
    ("save", "on_sigterm", "loses"), [(True, "nosave", True), (False, "save", False)]
)
def test_shutdown_on_sigterm_overrides_the_save_points(save, on_sigterm, loses):
    record = stop_primary("1s", duration="5s", save=save, shutdown_on_sigterm=on_sigterm)
    assert bool(measure(record)["lost_writes"]) == loses


@pytest.mark.parametrize("timeout_s", [0, 2])
def test_a_primary_waits_for_a_lagging_replica_until_shutdown_timeout(timeout_s):
    pause = {"kind": "pause", "nodes": [1], "at": "1s"}
    record = stop_primary("3s", faults=[pause], duration="5s", shutdown_timeout=f"{timeout_s}s")
    assert shutdown_us(record) // S == timeout_s


@pytest.mark.parametrize("stops_writes", [True, False])
def test_a_failed_snapshot_stops_writes_only_if_configured(stops_writes):
    scenario = {"policy": "redis", "nodes": 1, "duration": "310s", "workload": {"rate": 1}}
    scenario["faults"] = [{"kind": "disk-full", "nodes": [0], "at": "1s"}]
    record = simulate(
        contended({**scenario, "settings": {"stop_writes_on_bgsave_error": stops_writes}})
    )
    assert any(op.type == "fail" for op in record.history) == stops_writes
