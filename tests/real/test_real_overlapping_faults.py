"""Faults that overlap on one real node have the same meaning as in the simulation."""

from types import SimpleNamespace

import pytest

import capray
from capray.scenario.scenario import from_dict

pytest.importorskip("psutil")
from capray.real import bridge, network_actor


def fault(kind, at_s, for_s):
    return {"kind": kind, "nodes": [0], "at": f"{at_s}s", "for": f"{for_s}s"}


def replay_on_mock_nodes(scenario, monkeypatch):
    """Run the real engine's schedule in virtual time, and return when node 0 starts and stops."""
    monkeypatch.setattr(network_actor, "Bridge", lambda _: None)
    monkeypatch.setattr(network_actor, "start_own_session", lambda: None)
    clock, changes = [0], []
    network = network_actor.RealNetworkActor(
        SimpleNamespace(scenario=scenario, seed=0, network="bridge"), [None] * 3
    )

    def call(method, *_, nodes=()):
        if 0 in nodes:
            changes.append((clock[0] // 1_000_000, method in ("restart", "resume")))
        return [-1]

    network._call, network.now_us = call, lambda: clock[0]
    network.agenda.timefunc = network.now_us
    network.agenda.delayfunc = lambda us: clock.__setitem__(0, clock[0] + us)
    for each in scenario.faults:
        network.schedule(each.at_us, 1, lambda each=each: network._start_fault(each))
    network.agenda.run()
    return changes


@pytest.mark.parametrize(
    "faults",
    [
        [fault("crash-process", 1, 3), fault("pause", 2, 5)],
        [fault("pause", 1, 6), fault("crash-process", 2, 2)],
        [fault("pause", 1, 5), fault("crash-process", 2, 1), fault("pause", 4, 4)],
        [fault("pause", 1, 3), fault("pause", 2, 5)],
    ],
)
def test_a_real_node_runs_in_the_same_seconds_as_a_simulated_node(faults, monkeypatch):
    workload = {"rate": 20, "deadline": "100ms"}
    raw = {"policy": "abd", "nodes": 3, "duration": "10s", "workload": workload, "faults": faults}
    changes = [(0, True), *replay_on_mock_nodes(from_dict(raw), monkeypatch)]
    real = {second for second in range(10) if [up for at, up in changes if at <= second][-1]}
    served = (op for op in capray.simulate(raw).history if op.node == 0 and op.type == "ok")
    assert real == {op.complete // 1_000_000 for op in served if op.invoke < 9_900_000}


def test_a_host_returns_although_the_kernel_has_already_deleted_its_port(monkeypatch):
    commands = []

    def run(self, program, line):
        commands.append(line.split()[1])
        if "delete" in line:
            raise RuntimeError('ip failed: Cannot find device "port0"')

    monkeypatch.setattr(bridge.Bridge, "_run", run)
    monkeypatch.setattr(bridge, "call_in_network_of", lambda *_: None)
    links = bridge.Bridge(3)
    links.attach(0, 1)
    links.attach(0, 2)
    assert commands[-2:] == ["delete", "add"]
