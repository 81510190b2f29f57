"""ZooKeeper's clean stop, which hands nothing over, and the start that follows it."""

from typing import Any

import pytest
from support.steady_writes import S, exit_time_s, longest_gap_s, run

from capray.errors import InputError
from capray.measures.checkers.linearizability.check import linearizable_register
from capray.policies.zookeeper.jvm_process import EXIT_US, LOAD_US

STOP = {"kind": "stop", "at": "2s"}


def test_sigterm_delays_the_election_by_the_exit_of_the_jvm() -> None:
    elected = [
        [at for at, _, role in run("zookeeper", "4s", fault).roles or () if role == "leader"][-1]
        for fault in (STOP, {**STOP, "kind": "crash-process"})
    ]
    assert elected[0] - elected[1] == pytest.approx(EXIT_US, abs=10_000)


def test_halted_server_acknowledges_nothing() -> None:
    record = run("zookeeper", "4s", STOP)
    times = [op.complete or 0 for op in record.history if op.type == "ok"]
    assert exit_time_s(record, 0) == EXIT_US / S
    assert not [at for at in times if 2.01 * S < at < 2 * S + EXIT_US]


def test_sigterm_syncs_nothing() -> None:
    """The disk is so slow that proposals still await their sync when the server exits."""
    power_loss = {"kind": "crash-host", "at": "2.4s", "nodes": [0]}
    slow = {"kind": "slow", "at": "1.5s", "factor": 5000, "nodes": [0]}
    record = run("zookeeper", "4s", slow, {**STOP, "nodes": [0]}, power_loss)
    assert record.faults[2].touched["unsynced"] > 0


def test_port_opens_before_the_server_can_vote() -> None:
    [stop] = run("zookeeper", "7s", {**STOP, "for": "1s"}).faults[0].stops or ()
    assert stop.caught_up and stop.port_open
    assert LOAD_US <= stop.caught_up - stop.port_open <= LOAD_US + 100_000


@pytest.mark.repeats
@pytest.mark.parametrize("order", ["leader-last", "highest-first"])
@pytest.mark.parametrize(("wait", "loses_quorum"), [("caught-up", 0), ("4s", 0), ("port", 1)])
def test_rolling_restart_needs_more_than_an_open_port(
    order: str, wait: str, loses_quorum: bool
) -> None:
    """Real ensembles stopped writing for 1.2 s with `caught-up`, and for 3.3 s with `port`."""
    fault = {"kind": "rolling-restart", "at": "1s", "settings": {"order": order, "wait": wait}}
    record = run("zookeeper", "15s", fault, workload={"rate": 4})
    assert record.faults[0].until and (longest_gap_s(record, 1) > 2) == loses_quorum
    assert linearizable_register(record.history).status == "valid"


def test_there_is_no_switchover() -> None:
    with pytest.raises(InputError, match="switchover"):
        run("zookeeper", "4s", {"kind": "switchover", "at": "2s"})


@pytest.mark.parametrize(
    ("kind", "fields", "load_us"),
    [
        ("crash-process", {}, LOAD_US),
        ("crash-process", {"settings": {"load_after_crash": False}}, 0),
        ("crash-process", {"scripted": True}, 0),
        ("crash-process", {"scripted": True, "settings": {"load_after_crash": True}}, LOAD_US),
        ("stop", {"scripted": True}, LOAD_US),
    ],
)
def test_a_server_loads_its_data_before_it_votes(
    kind: str, fields: dict[str, Any], load_us: int
) -> None:
    fault = {"kind": kind, "nodes": [0], "at": "1s", "for": "1s"}
    record = run("zookeeper", "4s", fault, start_time="0s", workload={"rate": 1}, **fields)
    voted_at = max(at for at, node, role in record.roles or () if (node, role) == (0, "looking"))
    assert voted_at - load_us == record.faults[0].until
