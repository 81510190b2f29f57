"""The time to converge and the overwritten writes follow their definitions in whole trials."""

import pytest
from msgspec.structs import replace
from support.contention import contended
from support.record_builders import S, applied, partition_window, record, write

import capray
from capray.record.record import FaultWindow

CASSANDRA = {
    "policy": "cassandra",
    "nodes": 3,
    "workload": {"total_rate": 12, "keys": 60},
    "final_reads": False,
}


def test_replicas_that_reconnect_late_after_a_fault_without_writes_have_not_converged():
    crash = {"kind": "crash-process", "nodes": [0], "at": "5s", "for": "20s"}
    scenario = {"policy": "mysql", "nodes": 3, "workload": {"rate": 3}, "faults": [crash]}
    row = capray.measure(capray.simulate(contended(scenario), 0))
    assert 35 * S < row["convergence"] < 41 * S  # The replicas retry 60 s after the crash.


def test_a_flapping_partition_converges_from_its_last_heal():
    once = {"shape": "majority", "at": "5s", "for": "10s"}
    flapping = {"shape": "flapping", "period": "10s", "at": "5s", "for": "20s"}
    first, second = (
        capray.measure(
            capray.simulate(contended(CASSANDRA | {"faults": [fault], "duration": "50s"}), 0)
        )
        for fault in (once, flapping)
    )
    assert first["convergence"] > S
    assert abs(first["convergence"] - second["convergence"]) < S


@pytest.mark.parametrize(("kind", "convergence_s"), [("replace", 6), ("link", 0)])
def test_the_empty_start_of_a_joining_node_excuses_no_later_lag(kind, convergence_s):
    """Node 2 gets the first write after 20 s, which is its usual lag unless it has only joined."""
    versions = [applied(S, node, 1, 1) for node in (0, 1)] + [applied(21 * S, 2, 1, 1)]
    versions += [applied(23 * S, node, 2, 2, 1) for node in (0, 1)] + [applied(28 * S, 2, 2, 2, 1)]
    history = [write(1, 0, S, S), write(2, 0, 23 * S, 23 * S)]
    fault = FaultWindow(kind=kind, at=20 * S, until=22 * S, nodes=(2,))
    row = capray.measure(record(history, versions, [fault], end=40 * S))
    assert row["convergence_us"] == convergence_s * S


def test_a_write_that_timed_out_but_survived_must_reach_every_replica():
    versions = [applied(2 * S, 0, 1, 1), applied(9 * S, 1, 1, 1), applied(8 * S, 2, 1, 1)]
    cut = partition_window(S, 5 * S, (0,), (1, 2))
    row = capray.measure(record([write(1, 0, 2 * S, None)], versions, [cut]))
    assert row["convergence"] == 4 * S


@pytest.mark.parametrize(("lag_us", "expected_us"), [(S, 0), (3 * S, 6 * S)])
def test_a_write_after_the_heal_counts_once_it_is_overdue(lag_us, expected_us):
    versions = [applied(8 * S + (lag_us if node else 0), node, 1, 1) for node in range(3)]
    cut = partition_window(S, 5 * S, (0,), (1, 2))
    row = capray.measure(record([write(1, 0, 8 * S, 8 * S + 1)], versions, [cut]))
    assert row["convergence"] == expected_us


@pytest.mark.repeats
@pytest.mark.parametrize("seed", range(3))
@pytest.mark.parametrize("delete_share", [0, 0.2])
def test_the_overwritten_writes_depend_neither_on_hints_nor_on_the_observation(delete_share, seed):
    scenario = CASSANDRA | {"faults": [{"shape": "isolate", "at": "2s", "for": "30s"}]}
    scenario["workload"] = {**scenario["workload"], "delete_share": delete_share}
    trials = [
        scenario | {"settings": {"hinted_handoff": has_hints}, "duration": duration}
        for has_hints, duration in ((True, "60s"), (False, "40s"), (False, "90s"))
    ]
    counts = {capray.measure(capray.simulate(it, seed))["discarded_writes"] for it in trials}
    assert len(counts) == 1
    assert counts.pop() > 10


@pytest.mark.parametrize(
    ("declared", "have_met", "expected"),
    [(True, False, 1), (True, True, 1), (False, False, 0), (None, False, 0), (None, True, 1)],
)
def test_without_a_declaration_only_a_replacement_shows_an_overwrite(declared, have_met, expected):
    history = [write(1, 0, 2 * S, 2 * S + 1), write(2, 1, 3 * S, 3 * S + 1)]
    versions = [applied(2 * S, 0, 1, 1), applied(3 * S, 1, 2, 2)]
    if have_met:
        versions += [applied(9 * S, 0, 2, 2, 1), applied(9 * S, 1, 1, 1, kind="late")]
    found = record(history, versions, [partition_window(S, 5 * S, (0,), (1,))], nodes=2)
    assert capray.measure(replace(found, last_write_wins=declared))["discarded_writes"] == expected


@pytest.mark.repeats
@pytest.mark.parametrize(
    ("policy", "settings", "discards"),
    [
        ("crdt", {"type": "mv-register"}, False),
        ("crdt", {"type": "lww-register"}, True),
        ("dynamo", {"r": 1, "w": 1}, False),
        ("dynamo", {"r": 1, "w": 1, "client": "last-write-wins"}, True),
    ],
)
def test_a_partition_that_never_heals_discards_writes_unless_they_become_siblings(
    policy, settings, discards
):
    change = {"policy": policy, "settings": settings, "duration": "12s"}
    scenario = CASSANDRA | change | {"faults": [{"shape": "isolate", "at": "2s"}]}
    assert (
        bool(capray.measure(capray.simulate(contended(scenario), 0))["discarded_writes"])
        == discards
    )


@pytest.mark.parametrize("interval_s", [3, 10])
def test_the_time_to_converge_of_slow_gossip_does_not_grow_with_the_observation(interval_s):
    scenario = {"policy": "crdt", "nodes": 3, "settings": {"gossip_interval": f"{interval_s}s"}}
    scenario["workload"] = {"total_rate": 24}
    scenario["faults"] = [{"shape": "majority", "at": "5s", "for": "10s"}]
    short, long = (
        capray.measure(capray.simulate(contended(scenario | {"duration": length}), 1))[
            "convergence"
        ]
        for length in ("45s", "85s")
    )
    assert short == long
    assert long < 2 * interval_s * S
