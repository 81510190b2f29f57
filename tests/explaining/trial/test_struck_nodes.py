"""The output names the nodes that a fault struck, and not the placeholders of its request."""

import re

import pytest
from support.command_line import run_cli
from support.contention import contended

import capray
from capray.explaining.trial.fault_caveats import extract_fault_details, fault_notes
from capray.explaining.trial.placements import placement_notes
from capray.scenario.named_faults import KINDS
from capray.simulation.net.active_fault import ActiveFault

# These faults need more than a ZooKeeper ensemble in three zones.
CLUSTERS = {
    **dict.fromkeys(("isolate-region", "crash-region"), "etcd --nodes 3 --link wan-3dc"),
    **dict.fromkeys(("switchover", "crash-one-process"), "patroni --nodes 3"),
    "force-new-cluster": "etcd --nodes 3",
    "promote": "postgres --nodes 3",
}


@pytest.mark.repeats
@pytest.mark.parametrize("fault", sorted(KINDS, key=lambda name: name != "link"))
def test_no_built_in_fault_hits_a_negative_node(monkeypatch, capsys, fault):
    cluster = CLUSTERS.get(fault, "zookeeper --nodes 3 --zones 3").split()
    words = (*cluster, "--rate", 2, "--engine", "local")
    status, out, err = run_cli(monkeypatch, capsys, "run", *words, "--fault", fault)
    assert status == 0, err
    assert not re.search(r"(?:nodes? |,)-\d", out + err)
    assert ("others (" in out) == ("affected (" in out)


def degrade(policy, target, **fields):
    fault = {"kind": "link", "nodes": target, "delay": "50ms", "at": "5s", "for": "1s"}
    raw = {"policy": policy, "nodes": 3, "duration": "7s", "workload": {"rate": 1}}
    return contended({**raw, "faults": [fault], **fields})


@pytest.mark.parametrize("target", ["leader", "follower", "zone:leader"])
@pytest.mark.parametrize("policy", ["etcd", "zookeeper", "kafka", "abd"])
def test_the_degraded_nodes_are_those_that_the_simulation_struck(monkeypatch, policy, target):
    struck, begin = [], ActiveFault.begin
    monkeypatch.setattr(
        ActiveFault, "begin", lambda it, t: struck.append(it.struck) or begin(it, t)
    )
    scenario = degrade(policy, target, zones=3)
    record = capray.simulate(scenario, seed=2)
    assert [extract_fault_details(scenario, record).nodes] == struck


def test_a_standby_at_the_other_end_of_the_link_is_not_hit():
    scenario = degrade("patroni", "leader", settings={"synchronous_mode": True})
    (note,) = placement_notes(scenario, capray.simulate(scenario, seed=1))
    assert re.search(r"synchronous standby on node \d \(", note)


def test_a_fault_that_never_started_names_its_role():
    fault = {"kind": "pause", "nodes": "leader", "on_role": "leader", "nth": 9, "for": "1s"}
    scenario = contended({"policy": "etcd", "nodes": 3, "duration": "2s", "faults": [fault]})
    (note,) = fault_notes(scenario, capray.simulate(scenario, seed=1))
    assert note.startswith("pause leader for 1s")
