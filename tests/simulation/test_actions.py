"""Faults that a replica carries out: operators' commands and the crash of one process."""

import pytest
from support.contention import contended

import capray
from capray.errors import InputError
from capray.measures.inputs.leadership_spans import leaders_at
from capray.measures.measure import measure
from capray.replica import SECOND
from capray.scenario.faults import Fault

KILL = "crash-one-process"
PATRONI = {"ttl": "20s", "loop_wait": "2s", "retry_timeout": "3s"}


def run(policy, faults=(), duration="12s", **settings):
    raw = {"policy": policy, "nodes": 3, "settings": settings, "faults": list(faults)}
    return capray.simulate(
        contended(raw | {"duration": duration, "quiet": "1s", "workload": {"rate": 4}})
    )


@pytest.mark.parametrize(
    ("policy", "common", "settings", "fault"),
    [
        ("mongodb", {}, {"step_down_at": "3s"}, {"kind": "switchover"}),
        ("postgres", {"standby": 1}, {"promote_at": "3s"}, {"kind": "promote", "nodes": [1]}),
        ("patroni", PATRONI, {"kill_at": "3s"}, {"kind": KILL}),
        ("redis", {}, {"kill_at": "3s", "kill_for": "2s"}, {"kind": KILL, "for": "2s"}),
    ],
)
def test_a_setting_and_its_action_give_the_same_history_and_window(policy, common, settings, fault):
    by_setting = run(policy, **common, **settings)
    by_fault = run(policy, [{**fault, "at": "3s"}], **common)
    assert (by_setting.history, by_setting.faults) == (by_fault.history, by_fault.faults)
    [window] = by_setting.faults
    assert window.at == 3 * SECOND < window.until and not window.note
    assert measure(by_setting)["write_outage_us"] is not None


@pytest.mark.parametrize(
    ("policy", "fault", "message"),
    [
        ("zookeeper", {"kind": "switchover"}, "action that zookeeper models: it has none"),
        ("mongodb", {"kind": "promote"}, "action that mongodb models: switchover"),
        ("patroni", {"kind": KILL, "process": "etcd"}, "a process of patroni: postgres, patroni"),
        ("mongodb", {"kind": "switchover", "for": "1s"}, "no duration"),
    ],
)
def test_an_action_that_the_policy_does_not_model_is_rejected(policy, fault, message):
    with pytest.raises(InputError, match=message):
        run(policy, [fault])


@pytest.mark.parametrize(
    ("earlier", "note"),
    [
        ([], "the member is not a writable primary"),
        ([{"kind": "crash-process", "nodes": [1], "at": "1s"}], "the node is down"),
        ([{"kind": "pause", "nodes": [1], "at": "1s"}], "the node is paused"),
    ],
)
def test_a_refused_action_ends_at_once_with_the_reason(earlier, note):
    window = run("mongodb", [*earlier, {"kind": "switchover", "nodes": [1], "at": "2s"}]).faults[-1]
    assert (window.until, window.note) == (window.at, note) and window.touched_nothing


def test_a_switchover_without_a_successor_fails_after_ten_seconds():
    cut = {"kind": "crash-process", "nodes": [1, 2], "at": "1s"}
    faults = [cut, {"kind": "switchover", "at": "3s"}]
    window = run("mongodb", faults, "15s", w=1, election_timeout="40s").faults[-1]
    assert (window.until, window.note) == (13 * SECOND, "no electable secondary has caught up")


def test_a_crash_of_the_node_ends_the_crash_of_one_process():
    crash = {"kind": "crash-process", "nodes": [0], "at": "3s", "for": "1s"}
    record = run("redis", [{"kind": KILL, "at": "1s", "for": "8s"}, crash])
    assert record.faults[0].until == 3 * SECOND and leaders_at(record, 5 * SECOND) == [0]


def test_postgres_without_patroni_stays_primary_beside_its_successor():
    record = run(
        "patroni",
        [{"kind": KILL, "process": "patroni", "at": "1s", "for": "30s"}],
        "40s",
        **PATRONI,
    )
    assert record.faults[0].until == 31 * SECOND
    assert len(leaders_at(record, 30 * SECOND)) == 2 and 0 not in leaders_at(record, 39 * SECOND)


def test_patroni_restarts_a_killed_standby_which_replays_what_it_had_received():
    cluster = capray.Cluster("patroni", 3, disk="disk", **PATRONI).advance("1s")
    cluster.write(0, "x", 1)
    cluster.advance("1ms").begin(Fault(kind=KILL, nodes=(1,)))
    assert cluster.data("x")[0] == 1 and cluster.roles[1] == "down"
    assert cluster.advance("10s").data("x")[1] == 1 and cluster.roles[1] == "follower"
    assert cluster.record().faults[0].until is not None
