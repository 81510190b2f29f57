"""What a reader is told of faults that met nobody, or never came."""

from typing import Any

import pytest
from support.contention import contended

from capray.commands.terminal.run_output.trial_summary import print_trial_summary
from capray.explaining.trial.fault_caveats import fault_notes
from capray.measures.measure import measure
from capray.scenario.faults import placed_by_leader
from capray.scenario.scenario import Scenario
from capray.simulation.trial import simulate

NOBODY = "node 0 was taken as the leader, because this policy has no leader"


def scenario(policy: str, **fault: Any) -> Scenario:
    raw = {"policy": policy, "nodes": 3, "duration": "3s", "workload": {"rate": 5.0}}
    return contended({**raw, "faults": [{"at": "1s", "for": "1s", **fault}]})


@pytest.mark.parametrize(
    ("shape", "so"),
    [
        ("leader|rest", True),
        ("0, leader | 1,2", True),
        ("leader>2", True),
        ("0-1, 2-leader", True),
        ("leader-minority", True),
        ("majority", False),
        ("0|rest", False),
        ("dc:leader|rest", True),
        ("0>2", False),
    ],
)
def test_partition_shapes_that_depend_on_the_leader_are_recognized(shape: str, so: bool) -> None:
    assert placed_by_leader(shape) is so


@pytest.mark.parametrize("shape", ["leader-minority", "leader|rest", "leader>2"])
def test_a_leader_relative_partition_warns_if_the_database_has_no_leader(shape: str) -> None:
    without, led = scenario("cassandra", shape=shape), scenario("etcd", shape=shape)
    [note] = fault_notes(without, simulate(without, 0))
    assert note.endswith(f"partition at 1s: {NOBODY}")
    assert fault_notes(led, simulate(led, 0)) == []


@pytest.mark.parametrize(("policy", "role"), [("etcd", "doomed"), ("cassandra", "leader")])
def test_a_fault_triggered_by_a_role_that_no_node_takes_is_reported_as_never_started(
    policy: str, role: str, capsys: pytest.CaptureFixture[str]
) -> None:
    asked = scenario(policy, kind="crash-host", on_role=role)
    record = simulate(asked, 0)
    reason = f"no node took the role '{role}' after 1s"
    said = f"crash-host leader for 1s: the fault never started, because {reason}"
    assert fault_notes(asked, record) == [said]
    answer = {"policy": policy, "nodes": 3, "seed": 0, "engine": "local", "digest": ""}
    print_trial_summary({**answer, "measurement": measure(record)}, record, scenario=asked)
    assert said in " ".join(capsys.readouterr().out.split())


def test_a_role_triggered_fault_that_started_gets_no_warning() -> None:
    asked = scenario("etcd", kind="pause", on_role="leader", at="0s")
    record = simulate(asked, 0)
    assert len(record.faults) == 1
    assert fault_notes(asked, record) == []
