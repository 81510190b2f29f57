"""The rules of CloudNativePG 1.30. Each expected time follows from the operator's constants."""

import pytest
from support.contention import contended

from capray import measure, simulate
from capray.errors import InputError
from capray.policies.cloudnativepg.api import ApiRequest, Inspect, InstanceStatus
from capray.policies.cloudnativepg.operator import most_advanced
from capray.policies.cloudnativepg.replica import CloudNativePg
from capray.policies.cloudnativepg.settings import CloudNativePgSettings
from capray.policies.postgres.standby_names import Names

AT = 5  # the second at which each fault begins
SYNCHRONOUS = {"synchronous_number": 1}


class Run:
    """One trial of `instances` instances and the control plane, with times since the fault."""

    def __init__(self, *faults, instances=3, seconds=100, seed=0, **settings):
        scenario = {
            "policy": "cloudnativepg",
            "nodes": instances + 1,
            "settings": settings,
            "faults": [{"at": f"{AT}s", **fault} for fault in faults],
            "duration": f"{AT + seconds}s",
            "workload": {"rate": 1, "read_share": 0.0, "arrivals": "even"},
        }
        self.record = simulate(contended(scenario), seed=seed)
        self.metrics = measure(self.record)
        self.outage = self.metrics["write_outage_us"] / 1e6

    def changes(self, role):
        roles = self.record.roles
        return [(at / 1e6 - AT, node) for at, node, new in roles if at and new == role]


def crash(node, kind="crash-host", **fields):
    return {"kind": kind, "nodes": [node], **fields}


def isolate(shape="0|rest", **fields):
    return {"shape": shape, **fields}


@pytest.mark.repeats
@pytest.mark.parametrize(
    ("settings", "earliest", "latest"),
    [
        # 40 to 55 s until the pod is not ready, 2 s for the status, and 16 s for the lease
        ({}, 58, 73),
        ({"lease_duration": "0s"}, 42, 57),
        ({"lease_duration": "0s", "node_monitor_grace_period": "20s"}, 12, 27),
        ({"lease_duration": "0s", "failover_delay": "30s"}, 72, 90),
    ],
)
def test_a_failover_waits_for_kubernetes_the_delay_and_the_lease(settings, earliest, latest):
    [(at, node)] = Run(crash(0), **settings).changes("leader")
    assert earliest <= at <= latest and node == 1


def test_a_crashed_postmaster_is_replaced_without_either_timeout():
    assert Run(crash(0, "crash-process"), seconds=10).outage < 3


def test_a_rebooted_host_has_not_released_its_lease():
    [(at, _)] = Run(crash(0, **{"for": "5s"}), seconds=30).changes("leader")
    assert 5 + 15 <= at <= 5 + 18


def test_a_ready_primary_is_not_replaced_although_no_standby_reaches_it():
    assert Run(isolate("0-1,0-2")).changes("leader") == []


def test_the_standby_with_the_most_wal_is_promoted_whatever_its_lag():
    lagging = [isolate("0-1", at="1s"), isolate("0-2", at="3s")]
    run = Run(crash(0, "crash-process"), *lagging, seconds=20)
    assert [node for _, node in run.changes("leader")] == [2]
    assert run.metrics["lost_writes"] > 0


def test_ties_are_broken_by_the_replayed_position_and_then_the_name():
    positions = {1: (7, 5), 2: (7, 6), 3: (7, 6), 4: (6, 6)}
    statuses = {n: InstanceStatus(0, True, False, *at, False) for n, at in positions.items()}
    assert most_advanced(statuses) == 2


def test_no_standby_is_chosen_while_a_wal_receiver_runs():
    run = Run(crash(0), node_monitor_grace_period="15s", wal_receiver_timeout="60s")
    assert run.changes("leader")[0][0] >= 55 + 15


def test_open_connections_write_to_an_isolated_primary_until_its_smart_shutdown_ends():
    run = Run(isolate(**{"for": "220s"}), seconds=240)
    assert 200 <= run.metrics["lost_write_time_us"] / 1e6 <= 212
    assert run.metrics["divergence_final"] == 0  # The old primary was rewound.


@pytest.mark.repeats
@pytest.mark.parametrize(
    ("shape", "settings", "stops_by"),
    [
        ("0|rest", {"smart_shutdown_timeout": "0s"}, 32),
        ("0|rest", {"stop_delay": "180s"}, 32),
        ("0|rest", {"stop_delay": "180s", "liveness_probe_timeout": "10s"}, 12),
        ("0-3,0-1", {"smart_shutdown_timeout": "0s"}, 32),  # One unreachable instance suffices.
        ("0-3", {"smart_shutdown_timeout": "0s"}, None),
        ("0|rest", {"smart_shutdown_timeout": "0s", "isolation_check": False}, None),
    ],
)
def test_the_liveness_probe_stops_an_isolated_primary(shape, settings, stops_by):
    stops = [at for at, _ in Run(isolate(shape), seconds=35, **settings).changes("down")]
    assert stops == [] if stops_by is None else stops_by - 12 <= stops[0] <= stops_by


def test_a_primary_that_learns_of_its_replacement_makes_a_fast_shutdown():
    run = Run(isolate(**{"for": "80s"}), isolation_check=False, smart_shutdown_timeout="10s")
    assert 80 <= run.changes("down")[0][0] <= 80 + 4


@pytest.mark.repeats
@pytest.mark.parametrize("has_quorum_check", [False, True])
def test_only_the_quorum_check_keeps_the_commits_of_a_minority(has_quorum_check):
    settings = {**SYNCHRONOUS, "failover_quorum": has_quorum_check, "smart_shutdown_timeout": "0s"}
    run = Run(isolate("0,1|rest", **{"for": "80s"}), instances=5, seconds=120, **settings)
    during = [node for at, node in run.changes("leader") if at < 80]
    assert (during, run.metrics["lost_writes"] > 0) == (
        ([], False) if has_quorum_check else ([2], True)
    )


def test_any_standby_can_acknowledge_a_commit():
    assert Run(crash(1), seconds=20, **SYNCHRONOUS).outage < 2


def test_preferred_durability_waits_until_the_standby_is_not_ready():
    settings = {**SYNCHRONOUS, "instances": 2, "seconds": 70}
    assert 40 <= Run(crash(1), data_durability="preferred", **settings).outage <= 56
    assert Run(crash(1), **settings).metrics["write_outage_censored"]


def test_standby_names_begin_with_the_ready_standbys():
    required = CloudNativePgSettings(synchronous_number=2, synchronous_method="first")
    assert required.standby_names([1, 2, 3], [3]) == Names(False, 2, (3, 1, 2))
    preferred = CloudNativePgSettings(synchronous_number=2, data_durability="preferred")
    assert preferred.standby_names([1, 2, 3], [3]) == Names(True, 1, (3,))


def test_a_deleted_primary_serves_open_connections_before_it_is_replaced():
    run = Run(crash(0, "stop"), seconds=30, smart_shutdown_timeout="20s")
    [(at, _)] = run.changes("leader")
    assert 20 <= at <= 22 and run.outage < 3 and run.metrics["lost_writes"] == 0


def test_a_switchover_promotes_the_named_standby_without_a_loss():
    run = Run({"kind": "switchover", "settings": {"to": 2}}, seconds=15)
    assert [node for _, node in run.changes("leader")] == [2]
    assert run.outage < 4 and run.metrics["lost_writes"] == run.metrics["divergence_final"] == 0


@pytest.mark.parametrize(
    ("faults", "note"),
    [
        ([{"kind": "switchover", "settings": {"to": 3}}], "node 3 runs no instance"),
        ([{"kind": "switchover"}, isolate("0-1,0-2", at="1s")], "is not streaming"),
    ],
)
def test_an_impossible_switchover_is_refused(faults, note):
    run = Run(*faults, seconds=10)
    assert any(note in fault.note for fault in run.record.faults) and not run.changes("leader")


@pytest.mark.repeats
@pytest.mark.parametrize(("switchover_first", "leaders"), [(False, [0]), (True, [1])])
def test_a_rolling_update_restarts_the_primary_in_place_or_switches_over(switchover_first, leaders):
    fault = {"kind": "rolling-restart", "nodes": [0, 1, 2]}
    fault["settings"] = {"switchover_first": switchover_first}
    run = Run(fault, seconds=50, smart_shutdown_timeout="5s")
    assert [node for _, node in run.changes("leader")] == leaders
    assert run.metrics["restart_time_us"] and run.metrics["lost_writes"] == 0


def test_a_response_to_the_previous_process_does_not_answer_a_request_of_the_new_one(monkeypatch):
    requests = []
    send = CloudNativePg.send_named

    def note_request(self, dst, name, message):
        if isinstance(message, ApiRequest | Inspect) and self.node == 2:
            requests.append((self.caller, message.id))
        send(self, dst, name, message)

    monkeypatch.setattr(CloudNativePg, "send_named", note_request)
    Run({"kind": "stop", "nodes": [2], "for": "1s"}, seconds=20)
    callers, numbers = zip(*requests, strict=True)
    assert len(set(callers)) == 2 and len(set(numbers)) == len(numbers)


@pytest.mark.parametrize("settings", [{"synchronous_number": 3}, {"failover_quorum": True}])
def test_settings_that_the_operator_rejects_are_rejected(settings):
    with pytest.raises(InputError, match=next(iter(settings))):
        Run(**settings)


def test_no_standby_reconnects_during_a_smart_shutdown():
    run = Run(isolate(**{"for": "35s"}), seconds=75, smart_shutdown_timeout="30s")
    assert 20 + 30 - 1 <= run.metrics["lost_write_time_us"] / 1e6 <= 32 + 30


def test_a_trial_that_ends_in_a_smart_shutdown_is_unsettled():
    run = Run(isolate(**{"for": "35s"}), seconds=45)
    [work] = [it for it in run.record.unsettled if "smart shutdown" in it.what]
    assert work.can_lose_writes


def test_the_grace_period_of_the_probe_ends_the_smart_shutdown():
    [(at, _)] = Run(isolate(), seconds=40, liveness_grace_period="5s").changes("down")
    assert 20 + 5 <= at <= 32 + 5


def test_a_primary_with_a_full_disk_is_not_replaced():
    run = Run(crash(0, "disk-full", **{"for": "20s"}), seconds=40)
    assert [node for _, node in run.changes("leader")] == [0]
    assert 20 <= run.outage <= 20 + 13  # The server starts, and passes its next readiness probe.
    assert run.metrics["lost_writes"] == 0


def test_the_full_disk_of_a_standby_delays_a_failover():
    faults = crash(2, "disk-full", **{"for": "20s"}), crash(0, "crash-process", at="10s")
    [(at, _)] = Run(*faults, seconds=40).changes("leader")
    assert at >= 20


def test_a_disabled_operator_does_not_fail_over():
    run = Run(crash(0, "crash-process"), seconds=15, reconciliation_loop=False)
    assert run.changes("leader") == []
    assert "reconciliationLoop" in run.record.unsettled[0].remedy


def test_clients_of_the_service_do_not_delay_the_stop_of_a_standby():
    faults = [
        {"kind": "switchover", "at": "2s", "settings": {"to": 2}},
        {"kind": "rolling-restart", "at": "15s", "nodes": [1]},
    ]
    scenario = {"policy": "cloudnativepg", "nodes": 4, "faults": faults, "duration": "35s"}
    record = simulate(contended({**scenario, "clients": [{"count": 2}], "workload": {"rate": 1}}))
    assert measure(record)["restart_time_censored"] is False


def test_a_one_off_request_needs_a_new_connection():
    writes = [{"at": f"{at}s", "node": 1, "f": "write", "key": "x", "value": at} for at in (1, 3)]
    scenario = {"policy": "cloudnativepg", "nodes": 4, "workload": {"rate": 0}, "duration": "5s"}
    record = simulate(
        contended({**scenario, "requests": writes, "faults": [crash(0, "stop", at="2s")]})
    )
    assert [op.type for op in record.history if op.f == "write"] == ["ok", "fail"]
