"""ZooKeeper's clean stop, which hands nothing over, and the start that follows it."""

from __future__ import annotations

import pytest
from support.steady_writes import S, exit_time_s, longest_gap_s, run

from capray.checkers.linearizability.check import linearizable_register
from capray.errors import InputError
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
    assert record.faults[2].touched["unsynced"] > 1  # One record only marks the clean stop.


def test_port_opens_before_the_server_can_vote() -> None:
    [stop] = run("zookeeper", "7s", {**STOP, "for": "1s"}).faults[0].stops or ()
    assert stop.caught_up and stop.port_open
    assert LOAD_US <= stop.caught_up - stop.port_open <= LOAD_US + 100_000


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


def test_a_crashed_server_loads_its_data_only_if_the_setting_says_so() -> None:
    crash = {"kind": "crash-process", "nodes": [0], "at": "2s", "for": "1s"}
    records = (
        run("zookeeper", "5s", crash, settings={"load_after_crash": it}) for it in (False, True)
    )
    at_once, late = (max(at for at, node, _ in it.roles or () if node == 0) for it in records)
    assert late - at_once == pytest.approx(LOAD_US, abs=50_000)
