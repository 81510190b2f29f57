"""A trial runs until its cluster has settled, and says so if it could not."""

import random
from itertools import pairwise

import pytest
from msgspec.structs import replace
from support.contention import contended

from capray import InputError, measure, simulate
from capray.addons.choose.constraints import parse_constraint
from capray.explaining.trial.headline import describe_unsettled_end
from capray.measures.service.settling import describe_unsettled
from capray.policies import POLICIES
from capray.record.record import Unsettled
from capray.replica import MINUTE, SECOND, PendingWork, Replica
from capray.simulation.trial import Trial
from capray.simulation.windowed import simulate_in_windows


def scenario_of(policy, *faults, **fields):
    faults = [{"at": "10s", **fault} for fault in faults]
    plain = {"policy": policy, "nodes": 3, "workload": {"rate": 1}, "faults": faults}
    return contended(plain | fields)


SHORT_CRASH = {"kind": "crash-process", "for": "1s"}


def slow_start(**fields):
    return scenario_of("abd", SHORT_CRASH, start_time="45s", duration="20s", **fields)


def test_an_extended_trial_equals_one_that_was_given_its_length():
    scenario = slow_start(until_settled=True)
    record = simulate(scenario, 1)
    assert record.extension_us >= 40 * SECOND
    assert record.unsettled == []
    load_us = scenario.load_us + record.extension_us
    fixed = simulate(replace(scenario, duration_us=load_us, until_settled=False), 1)
    assert replace(fixed, scenario=record.scenario).digest() == record.digest()


def test_lookahead_windows_extend_a_trial_alike():
    scenario = slow_start(until_settled=True, clients=[{"count": 2}])
    assert simulate_in_windows(scenario, 1) == simulate(scenario, 1)


def test_a_program_that_advances_to_the_planned_end_gets_the_whole_record():
    scenario = slow_start(until_settled=True)
    trial = Trial(scenario, 1)
    trial.advance(scenario.end_us)
    assert trial.build_record() == simulate(scenario, 1)


@pytest.mark.parametrize("limit", ["lost_writes=0", "write_outage<=60s"])
def test_a_trial_that_was_cut_short_confirms_no_limit(limit):
    record = simulate(slow_start(), 1)
    assert record.extension_us == 0
    assert "node 0 was still starting" in describe_unsettled_end(record)
    constraint = parse_constraint(limit)
    assert "had not settled" in constraint.why_unknown(measure(record))
    assert constraint.worst_of([measure(record)]) is None
    assert constraint.why_unknown(measure(simulate(slow_start(until_settled=True), 1))) == ""


class NeverDone(Replica):
    def on_request(self, request):
        self.reply(request.id, "ok")

    def pending_work(self):
        return PendingWork("was busy")


class Broken(NeverDone):
    def pending_work(self):
        return PendingWork("was broken", "repair it") if self.node == 1 else None


def test_a_trial_gives_up_ten_minutes_after_its_last_fault():
    scenario = scenario_of(f"{__name__}:NeverDone", SHORT_CRASH)
    record = simulate(scenario, 1)
    assert scenario.load_us + record.extension_us == 11 * SECOND + 10 * MINUTE
    assert measure(record)["unsettled"] == "node 0, like 2 other nodes, was busy"


def test_a_trial_does_not_wait_for_an_operator():
    record = simulate(scenario_of(f"{__name__}:Broken", SHORT_CRASH), 1)
    assert record.extension_us == 0
    assert describe_unsettled_end(record).endswith("node 1 was broken. An operator must repair it.")


def test_a_fault_that_never_ends_is_followed_until_the_failover():
    record = simulate(scenario_of("redis", {"kind": "crash-host"}), 1)
    assert 30 * SECOND < measure(record)["write_outage"] < 40 * SECOND
    assert record.unsettled == []


def test_an_endless_partition_is_followed_until_a_repeated_failover_has_lost_writes():
    cut = {"shape": "leader-minority", "at": "5s"}
    row = measure(simulate(scenario_of("redis", cut, nodes=5, workload={"rate": 2}), 18))
    assert row["lost_writes"] > 0
    assert row["unsettled_loss"]


def test_an_endless_clock_skew_does_not_shorten_a_trial():
    skew = {"kind": "skew", "nodes": [2], "offset": "1ms"}
    record = simulate(scenario_of(f"{__name__}:NeverDone", skew), 1)
    assert record.end > 10 * MINUTE
    assert not record.unsettled[0].may_be_blocked


@pytest.mark.parametrize("seed", [0, 1])
def test_a_crash_lasts_for_a_measured_start_time_unless_the_timing_is_scripted(seed):
    scenario = scenario_of("mysql", SHORT_CRASH, duration="15s")
    measured_us = scenario.policy_class.start_times_us[seed]
    assert simulate(scenario, seed).faults[0].until == 11 * SECOND + measured_us
    for field in ({"scripted": True}, {"start_time_us": 0}):
        assert simulate(replace(scenario, **field), seed).faults[0].until == 11 * SECOND


def test_every_restart_of_a_periodic_crash_takes_the_start_time():
    crash = {"kind": "crash-process", "nodes": [0], "for": "12s", "period": "3s"}
    record = simulate(scenario_of("abd", crash, start_time="2s", workload={"rate": 10}), 1)
    refused = {op.invoke // SECOND for op in record.history if op.error == "connection refused"}
    assert refused == {*range(10, 15), *range(16, 21)}


@pytest.mark.parametrize("fault", [{"kind": "stop", "for": "2s"}, {"kind": "rolling-restart"}])
def test_the_restart_of_a_new_node_ends_when_the_cluster_refuses_that_node(fault):
    replacement = {"kind": "replace", "at": "1s", "nodes": [0], "by": 3}
    record = simulate(scenario_of("cassandra", replacement, {**fault, "nodes": [3]}, nodes=4), 1)
    assert "live node" in record.faults[0].note
    assert record.faults[1].until is not None


def test_a_rolling_restart_skips_a_node_that_was_removed_meanwhile():
    removal = {"kind": "remove", "at": "10500ms", "nodes": [1]}
    restart = {"kind": "rolling-restart", "settings": {"down": "3s"}}
    record = simulate(scenario_of("etcd", restart, removal, nodes=5), 1)
    assert {it.nodes[0] for it in record.faults if it.kind == "stop"} == {0, 2, 3, 4}
    assert record.faults[0].until is not None


def test_redis_needs_an_operator_if_a_full_disk_has_kept_it_from_exiting():
    full_disk = {"kind": "disk-full", "nodes": [0], "for": "5s"}
    stop = {"kind": "stop", "nodes": [0], "at": "11s", "for": "1s"}
    record = simulate(scenario_of("redis", full_disk, stop, duration="20s"), 1)
    assert "An operator must free the disk" in describe_unsettled_end(record)


def test_kafka_rejects_a_workload_of_updates():
    with pytest.raises(InputError, match="update_share.*append"):
        scenario_of("kafka", workload={"update_share": 0.3}, clients=[{"count": 1}])


# ---- five more minutes change nothing ------------------------------------------------------------
CONFIGURATIONS = [
    *((policy, {}) for policy in POLICIES),
    ("kafka", {"acks": "1"}),
    ("mongodb", {"w": "1"}),
    ("mysql", {"replication": "group"}),
    ("mysql", {"replication": "semisync", "promote_after": "15s"}),
    ("patroni", {"synchronous_mode": True, "use_pg_rewind": True}),
    ("postgres", {"promotion": "automatic", "standbys": [1, 2], "rejoin": "rewind"}),
]


def draw_fault(draw):
    partitions = [{"shape": "leader|rest"}, {"shape": "isolate"}]
    others = [{"kind": kind} for kind in ("crash-process", "crash-host", "pause", "stop")]
    return draw.choice(partitions + others) | {"for": f"{draw.choice([2, 8, 17, 35, 70])}s"}


def longest_outage_us(record):
    """Return the longest pause between acknowledged writes in which a write failed.

    A longer trial has longer pauses by chance, but none of them contains a failure.
    """
    writes = [op for op in record.history if op.f in ("write", "append")]
    times = sorted([0, record.end, *(op.complete for op in writes if op.type == "ok")])
    failures = [op.invoke for op in writes if op.type != "ok"]
    pauses = [b - a for a, b in pairwise(times) if any(a <= at < b for at in failures)]
    return max(pauses, default=0)


@pytest.mark.extended
@pytest.mark.parametrize(("policy", "settings"), CONFIGURATIONS, ids=str)
def test_five_more_minutes_change_neither_the_loss_nor_the_outage(policy, settings):
    draw = random.Random(f"{policy} {settings}")
    settled = 0
    for seed in range(6):
        fault = draw_fault(draw)
        scenario = scenario_of(policy, fault, settings=settings, nodes=draw.choice([3, 3, 5]))
        record = simulate(scenario, seed)
        if record.unsettled:
            assert record.unsettled[0].remedy, (fault, seed, record.unsettled)
            continue
        settled += 1
        load_us = scenario.load_us + record.extension_us + 5 * MINUTE
        longer = simulate(replace(scenario, duration_us=load_us), seed)
        assert measure(longer)["lost_writes"] == measure(record)["lost_writes"], (fault, seed)
        assert longest_outage_us(longer) == longest_outage_us(record), (fault, seed)
    assert settled >= 2


@pytest.mark.extended
@pytest.mark.parametrize(("policy", "settings"), CONFIGURATIONS, ids=str)
def test_endless_and_overlapping_faults_hide_no_later_loss_or_outage(policy, settings):
    draw = random.Random(f"endless {policy} {settings}")
    skew = {"kind": "skew", "nodes": [2], "offset": "1ms"}
    schedules = [
        [draw_fault(draw) | {"for": "0s"}],
        [draw_fault(draw) | {"for": "0s"}, draw_fault(draw) | {"at": "14s"}],
        [skew, draw_fault(draw), draw_fault(draw) | {"at": "11s"}],
    ]
    confirmed = 0
    for seed, faults in enumerate(schedules):
        scenario = scenario_of(policy, *faults, settings=settings, nodes=draw.choice([3, 3, 5]))
        record = simulate(scenario, seed)
        row = measure(record)
        load_us = scenario.load_us + record.extension_us + 5 * MINUTE
        longer = simulate(replace(scenario, duration_us=load_us), seed)
        if not row.get("unsettled_loss"):
            confirmed += 1
            assert measure(longer)["lost_writes"] == row["lost_writes"], (faults, seed)
        if not row.get("unsettled_outage") and not row["write_outage_censored"]:
            # The clients of a node that stays down or isolated keep failing, also in random pauses.
            limit_us = max(row["write_outage"], longest_outage_us(record), 20 * SECOND)
            assert longest_outage_us(longer) <= limit_us, (faults, seed)
    assert confirmed


@pytest.mark.extended
def test_a_trial_waits_for_a_client_that_only_reads():
    writer = {"name": "writer", "read_share": 0.0, "knows": [1, 2]}
    reader = {"name": "reader", "read_share": 1.0, "knows": [0]}
    partition = {"groups": [[0], [1, 2]], "for": "40s"}
    scenario = scenario_of("zookeeper", partition, clients=[writer, reader], workload={"rate": 2})
    row = measure(simulate(scenario))
    assert row["recovery_first_read"] > 2 * MINUTE
    assert not row["read_outage_censored"]
    row = measure(simulate(replace(scenario, duration_us=150 * SECOND, until_settled=False)))
    assert row["unsettled"] == "a remote client could not read yet"
    assert not row["unsettled_loss"]


def group_with_local_routing(*later_faults, **fields):
    settings = {"replication": "group", "routing": "local"}
    failover = {"shape": "leader|rest", "for": "25s"}
    return scenario_of("mysql", failover, *later_faults, settings=settings, **fields)


def test_a_former_primary_that_has_become_a_read_only_secondary_has_settled():
    record = simulate(group_with_local_routing(), 0)
    assert record.unsettled == []
    assert record.extension_us <= 90 * SECOND


def test_a_read_only_secondary_has_not_settled_while_no_client_can_write():
    crash = {"kind": "crash-process", "nodes": ["leader"], "at": "90s"}
    record = simulate(group_with_local_routing(crash, duration="100s"), 0)
    assert (0, "did not serve writes yet") in [(it.node, it.what) for it in record.unsettled]


HARMLESS = Unsettled(0, "lagged", can_lose_writes=False, can_cause_outage=False)
STUCK = Unsettled(1, "had exited", "start it", can_lose_writes=False, can_cause_outage=False)
INTERRUPTING = Unsettled(2, "was electing", can_lose_writes=False)
LOSING = Unsettled(3, "was failing over", can_cause_outage=False)


@pytest.mark.parametrize(
    ("entries", "clause"),
    [
        ([HARMLESS], "node 0 lagged"),
        ([HARMLESS, INTERRUPTING], "node 2 was electing"),
        ([HARMLESS, INTERRUPTING, LOSING], "node 3 was failing over"),
        ([STUCK, INTERRUPTING], "node 1 had exited"),
        ([STUCK, HARMLESS, LOSING], "node 1 had exited, while node 3 was failing over"),
    ],
)
def test_the_description_names_a_cause_that_can_do_the_harm(entries, clause):
    assert describe_unsettled(entries) == clause
