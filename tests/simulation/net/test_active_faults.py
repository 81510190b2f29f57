"""What each fault does while it lasts, and that nothing of it stays: on both loops the same bytes."""

import pickle
from pathlib import Path
from typing import Any

import msgspec
import pytest
from support.contention import contended

from capray.errors import InputError
from capray.measures.inputs.replica_version_intervals import build_key_versions
from capray.measures.measure import measure
from capray.ray_actors.cluster import pickle_by_value  # noqa: F401 (registers how a scenario is pickled)
from capray.ray_actors.jobs.trial_jobs import run_local
from capray.record.record import Record
from capray.scenario.fault_kinds import KINDS
from capray.scenario.scenario import Scenario, from_dict
from capray.scenario.stories.story import story_from_dict
from capray.simulation.trial import Trial, simulate
from capray.simulation.windowed import NodeHost, WindowedTrial, decode_reports, encode
from capray.simulation.windowed import simulate_in_windows as in_windows

OWN = '''
from capray.scenario.fault_kinds import FaultKind

class Storm(FaultKind):
    """A link flaps, one node is slow, and as it passes the leader dies."""
    worst_us: int = 20_000

    def begin(self, world):
        world.cut("0-1")
        world.slow(2, service_us=self.worst_us)

    def end(self, world):
        world.crash(world.leader)

class Dark(FaultKind):
    def begin(self, world):
        world.crash(1, host=True)

class Broken(FaultKind):
    def begin(self, world):
        world.cut("0-1")
        world.wobble(2)  # here
'''


def trial(policy: str = "abd", before: tuple[dict[str, Any], ...] = (), **fault: Any) -> Scenario:
    """Three nodes, and a fault from 2 s to 6 s."""
    faults = [*before, {"at": "2s", "for": "4s", **fault}]
    load = {"rate": 20, "read_share": 0.5}
    raw = {"policy": policy, "nodes": 3, "workload": load, "faults": faults}
    return contended({**raw, "duration": "9s", "quiet": "1s"})


def run(scenario: Scenario) -> tuple[Record, dict[str, Any]]:
    """Its record, the same from both loops, and its measures."""
    record = simulate(scenario, 1)
    assert record.digest() == in_windows(scenario, 1).digest()
    return record, measure(record)


@pytest.fixture
def own(tmp_path, monkeypatch):
    (tmp_path / "tempests.py").write_text(OWN)
    monkeypatch.syspath_prepend(str(tmp_path))


SLOWER = [
    {"kind": "link", "delay": "20ms"},
    {"kind": "link", "nodes": [0], "bandwidth": "200kbit"},
    {"kind": "link", "links": ["0-1", "0-2"], "loss": 0.05},
    {"kind": "link", "shape": "0|1,2", "delay": "20ms", "reordering": 0.3},
    {"kind": "slow", "nodes": "leader", "service": "5ms", "period": "1s"},
]


@pytest.mark.repeats
@pytest.mark.parametrize("fault", SLOWER, ids=str)
def test_latency_rises_during_a_slowdown_fault_and_recovers_afterwards(fault):
    record, found = run(trial(**fault))
    before, during, after = (found[f"latency_p99_{name}_us"] for name in PHASES)
    assert during > 2 * before and after < 2 * before, (before, during, after)
    assert not record.faults[0].touched_nothing


PHASES = ("before", "during", "after")


@pytest.mark.repeats
@pytest.mark.parametrize("policy", ["abd", "etcd", "zookeeper", "dynamo"])
def test_a_process_exits_on_a_full_disk_and_restarts_when_space_returns(policy):
    record, found = run(trial(policy, kind="disk-full", nodes=[1, 2], period="2s"))
    assert record.faults[0].touched == {"processes": 2}
    shares = [found[f"availability_{name}"] for name in PHASES]
    assert shares[0] == 1 and shares[1] < 0.9 and shares[2] > 0.95, shares


FULL = {"kind": "disk-full", "at": "2s", "for": "1s"}
APART = """
0s write x = 1 at C; 1s cut C,D|A,B for 2s
1s write x = 2 at C; 1s write x = 3 at D; 2s write x = 4 at D"""


@pytest.mark.parametrize(
    ("policy", "steps", "full"),
    [
        # one tells at once what it has, the other once a leader has said what is committed
        ("abd", "1s write x = 1 at A; 2.5s write x = 2 at A; 4s write x = 3 at B", 0),
        ("zookeeper", APART, 3),
    ],
)
def test_recorded_versions_match_replica_state_after_a_full_disk(policy, steps, full):
    """The process ended by itself, and no crash says when it was back."""
    story = {"policy": policy, "nodes": 4, "duration": "5s", "quiet": "30s"}
    lines = [line.strip() for line in steps.replace(";", "\n").strip().splitlines()]
    faults = [{**FULL, "nodes": [full]}]
    trial = Trial(story_from_dict({**story, "steps": lines, "faults": faults}).scenario(), 0)
    trial.advance(trial.scenario.end_us)
    record = trial.build_record()
    assert record.faults[-1].touched == {"processes": 1}
    told = (build_key_versions(record) or {})["x"]
    assert [told.newest(node.id) for node in trial.nodes] == [[n.peek("x")] for n in trial.nodes]


def test_a_link_fault_can_delay_only_a_single_direction():
    record, _ = run(trial(kind="link", links=["0>1"], delay="20ms"))
    trace = simulate(traced(trial(kind="link", links=["0>1"], delay="20ms")), 1).trace
    took = {(e.src, e.dst): e.arrived - e.sent for e in trace if e.arrived}
    assert record.faults[0].nodes == (0, 1)
    assert took[0, 1] > 20_000 and max(us for pair, us in took.items() if pair != (0, 1)) < 20_000


def traced(scenario: Scenario) -> Scenario:
    """The same, with its messages kept for a while within the fault."""
    return msgspec.structs.replace(scenario, trace_us=(3_000_000, 4_000_000))


def test_a_link_fault_drops_and_duplicates_datagrams():
    scenario = trial("dynamo", kind="link", loss=0.2, duplication=0.2)
    plain = {"transport": "datagram"}
    faults = [{"kind": "link", "at": "2s", "for": "4s", "loss": 0.2, "duplication": 0.2}]
    raw = {"policy": "dynamo", "nodes": 3, "duration": "7s", "link": plain, "faults": faults}
    assert scenario.faults == contended(raw).faults
    touched = run(contended(raw))[0].faults[0].touched
    assert touched["dropped"] > 10 and touched["doubled"] > 10


def test_duplicated_datagrams_do_not_cross_a_partition():
    cut = {"shape": "0|1|2", "at": "2s", "for": "4s"}
    for before, doubled in ((), True), ((cut,), False):
        touched = run(trial("crdt", before, kind="link", duplication=0.5))[0].faults[-1].touched
        assert ("doubled" in touched) == doubled


@pytest.mark.repeats
@pytest.mark.slow
@pytest.mark.parametrize("kind", ["partition", "crash-process", "pause"])
def test_a_fault_with_a_period_is_intermittent(kind):
    fault = {"kind": kind, "nodes": [0], "shape": "isolate", "at": "3s", "for": "6s"}
    steady, turns = (run(trial(**fault, **more))[1] for more in ({}, {"period": "2s"}))
    assert steady["availability_during"] + 0.05 < turns["availability_during"] < 0.95


def test_node_faults_accept_a_region_as_their_target():
    raw = {"policy": "etcd", "nodes": 5, "link": "wan-3dc"}
    for kind in ("pause", "slow", "skew", "crash-host", "disk-full"):
        fault = {"kind": kind, "nodes": "dc:virginia", "at": "1s", "for": "1s"}
        numbers = contended({**raw, "faults": [fault]}).faults[0].nodes
        assert numbers and all(isinstance(node, int) for node in numbers)
        with pytest.raises(InputError, match="fault.nodes: 'dc:atlantis' is not accepted"):
            from_dict({**raw, "faults": [{**fault, "nodes": ["dc:atlantis"]}]})


@pytest.mark.parametrize(
    "fault, says",
    [
        ({"loss": 1.0}, "fault.loss: 1.0 is not accepted; it takes a fraction"),
        (
            {"reordering": 0.5, "loss": 0.1},
            "fault.reordering: 0.5 is not accepted; it takes a value only",
        ),
        ({}, "fault: 'link' is not accepted; it takes one or more of loss, delay"),
        ({"delay": "1ms", "shape": "ring"}, "fault.shape: 'ring' is not accepted; it takes links"),
        ({"bandwidth": "fast"}, "faults.bandwidth: 'fast' is not accepted; it takes bits or bytes"),
    ],
)
def test_an_invalid_link_fault_is_rejected_with_a_single_line_error(fault, says):
    with pytest.raises(InputError) as caught:
        trial(kind="link", **fault)
    assert str(caught.value).startswith(says), str(caught.value)


def test_a_custom_fault_can_block_links_slow_messages_and_stop_processes(own):
    scenario = trial(kind="tempests:Storm", settings={"worst": "30ms"})
    record, found = run(scenario)
    (window,) = record.faults
    assert window.blocked == ((0, 1), (1, 0)) and window.nodes == (2, 0)
    assert window.touched["processes"] == 1 and window.touched["slowed"] > 0
    assert found["latency_p99_during_us"] > 30_000 and found["availability_after"] == 1
    assert simulate(pickle.loads(pickle.dumps(scenario)), 1).digest() == record.digest()


def test_a_custom_fault_counts_affected_messages_like_a_built_in_fault(own) -> None:
    here, ones_own = trial(kind="crash-host", nodes=[1]), trial(kind="tempests:Dark")
    assert run(here)[0].faults[0].touched == run(ones_own)[0].faults[0].touched


def test_an_error_in_a_custom_fault_names_its_line_and_fails_only_that_trial(own):
    jobs = [(0, trial(kind="tempests:Broken"), 1), (1, trial(kind="pause"), 1)]
    (_, failed, _), (_, record, _) = run_local(jobs)
    assert isinstance(record, Record)
    there = WindowedTrial(jobs[0][1], 1, 0)
    host = NodeHost()
    host.open([(0, node, jobs[0][1], 1) for node in range(3)])
    while orders := there.node_orders_for_next_window():
        there.apply_node_reports(
            [report[1:] for report in decode_reports(host.run_windows(encode(orders)))]
        )
    for text in (failed, there.failure):
        assert "tempests.py" in text and "line 22" in text and "'ActiveFault' object has no" in text


@pytest.mark.parametrize(
    "fault, says",
    [
        (
            {"kind": "tempests:Calm"},
            "fault.kind: 'tempests:Calm' is not accepted; it takes a subclass",
        ),
        ({"kind": "nowhere:Storm"}, "fault.kind: 'nowhere:Storm' is not accepted; its module"),
        ({"kind": "tempests:Storm", "settings": {"wind": 9}}, "setting: 'wind' is not accepted"),
    ],
)
def test_an_invalid_custom_fault_class_is_rejected_with_a_single_line_error(own, fault, says):
    with pytest.raises(InputError) as caught:
        trial(**fault)
    assert str(caught.value).startswith(says), str(caught.value)


def test_the_fault_documentation_lists_every_fault_kind():
    page = (Path(__file__).parents[3] / "docs" / "faults.md").read_text()
    assert [kind for kind in KINDS if f"`{kind}`" not in page] == []


def crashes(*faults: dict[str, Any]) -> tuple[Record, list[int]]:
    """A trial's record, and when the client beside node 1 got answers, in whole seconds."""
    load = {"rate": 10, "arrivals": "even", "read_share": 1.0}
    raw = {"policy": "crdt", "nodes": 3, "duration": "19s", "quiet": "2s", "workload": load}
    scenario = contended({**raw, "faults": [{"nodes": [1], **fault} for fault in faults]})
    record, _ = run(scenario)
    answered = {one.invoke // 1_000_000 for one in record.history if one.type == "ok"}
    here = {one.invoke // 1_000_000 for one in record.history if one.node == 1 if one.type == "ok"}
    return record, sorted(answered - here)


@pytest.mark.parametrize("second", ["crash-process", "crash-host"])
@pytest.mark.parametrize("first", ["crash-process", "crash-host"])
def test_a_node_restarts_when_the_last_overlapping_crash_ends(first: str, second: str) -> None:
    record, down = crashes(
        {"kind": first, "at": "4s", "for": "5s"}, {"kind": second, "at": "7s", "for": "10s"}
    )
    assert down == [*range(4, 17)]
    # the second found no process, but kept one from booting
    assert [fault.touched["processes"] for fault in record.faults] == [1, 1]


def test_a_crash_nested_in_another_crash_has_no_effect() -> None:
    record, down = crashes(
        {"kind": "crash-process", "at": "3s", "for": "9s"},
        {"kind": "crash-process", "at": "5s", "for": "1s"},
    )
    assert down == [*range(3, 12)]
    assert [fault.touched_nothing for fault in record.faults] == [False, True]


def test_a_periodic_crash_counts_every_occurrence() -> None:
    record, _ = crashes({"kind": "crash-process", "at": "4s", "for": "12s", "period": "2s"})
    assert record.faults[0].touched["processes"] == 3


def test_a_disk_can_be_wiped_between_the_crashes_of_a_periodic_crash_fault() -> None:
    crash = {"kind": "crash-process", "nodes": [1], "at": "1s", "for": "10s", "period": "2s"}
    wipe = {"kind": "wipe", "nodes": [1], "at": "3500ms", "for": "300ms"}
    raw = {"policy": "zookeeper", "nodes": 3, "duration": "12s", "faults": [crash, wipe]}
    record, _ = run(contended(raw))
    assert record.faults[1].until == 3_800_000
    up = [op for op in record.history if op.node == 1 and 4_200_000 < op.invoke < 4_900_000]
    assert up and all(op.error != "connection refused" for op in up)


def test_a_faults_random_draws_are_independent_of_other_faults() -> None:
    skew = {"kind": "skew", "nodes": [2], "offset": "1us", "at": "1s", "for": "1s"}
    alone, behind = (
        run(trial(kind="link", nodes=[0, 1], loss=0.2, before=before))[0].faults[-1].touched
        for before in ((), (skew,))
    )
    assert alone == behind


def test_a_bandwidth_limit_adds_the_transmission_time_to_each_message():
    """A bit is an eighth of a byte: 100 bytes at 16 kbit a second take 50 ms."""
    raw = {
        "policy": "abd",
        "nodes": 2,
        "duration": "5s",
        "link": {"latency": {"shape": "constant", "value": "1ms"}},
        "disk": "memory",
    }
    slow = {"kind": "link", "bandwidth": "16kbit", "at": "0s", "for": "5s"}
    asked = {"at": "1s", "node": 0, "f": "read", "key": "x"}
    record, _ = run(
        contended({**raw, "workload": {"rate": 0}, "requests": [asked], "faults": [slow]})
    )
    (read,) = record.history
    assert read.complete - read.invoke == 4 * (1_000 + 50_000)  # it asks, and writes back


def test_tcp_retransmissions_succeed_after_a_packet_loss_fault_ends() -> None:
    """A loss of everything for 3 s: TCP tries again after 0.2, 0.6, 1.4, 3.0 s and so on, and the first
    try after the end gets through."""
    lossy = {"kind": "link", "loss": 0.999, "at": "1s", "for": "3s"}
    load = {"workload": {"rate": 5, "keys": 3, "deadline": "20s"}, "duration": "6s", "quiet": "9s"}
    record = simulate(contended({"policy": "abd", "nodes": 3, "faults": [lossy], **load}), 0)
    assert max(op.complete or 0 for op in record.history if not op.final) < 12_000_000
    assert all(op.type == "ok" for op in record.history)


def test_tcp_retransmissions_succeed_between_periods_of_packet_loss() -> None:
    """For 3 s everything is lost, for 3 s nothing: what is asked in the first is answered in the
    second."""
    lossy = {"kind": "link", "loss": 0.999, "at": "1s", "for": "30s", "period": "3s"}
    asked = {"at": "1500ms", "node": 0, "f": "read", "key": "x"}
    load = {"workload": {"rate": 0, "deadline": "30s"}, "requests": [asked], "duration": "40s"}
    record = simulate(contended({"policy": "abd", "nodes": 3, "faults": [lossy], **load}), 0)
    (read,) = record.history
    assert 4_000_000 < read.complete < 7_000_000
