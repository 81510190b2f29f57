"""Faults that an event sets off: which one, at which node, and the same bytes on both loops."""

from typing import Any

import pytest
from support.contention import contended

from capray.errors import InputError
from capray.explaining.trial.fault_caveats import fault_notes
from capray.record.record import Record
from capray.scenario.scenario import Scenario
from capray.simulation.trial import Trial, simulate
from capray.simulation.windowed import simulate_in_windows

MS = 1_000  # microseconds
LATENCY = 2 * MS


def trial(**fault: Any) -> Scenario:
    """Three nodes of ABD that write at times, on links and disks that take a known time."""
    return contended(
        {
            "policy": "abd",
            "nodes": 3,
            "duration": "3s",
            "workload": {"rate": 10.0, "read_share": 0.0},
            "link": {"latency": {"shape": "constant", "value": f"{LATENCY}us"}},
            "disk": {"shape": "constant", "value": "1ms"},
            "faults": [{"kind": "pause", "nodes": [0], "at": "1s", "for": "200ms", **fault}],
            "trace": ["0s", "3s"],
        }
    )


def run(scenario: Scenario) -> Record:
    """Its record, the same from both loops."""
    record = simulate(scenario, 1)
    assert record.digest() == simulate_in_windows(scenario, 1).digest()
    return record


@pytest.mark.parametrize(("nth", "node"), [(1, None), (7, None), (2, 1)])
def test_the_nth_message_of_a_type_triggers_the_fault(nth: int, node: int | None) -> None:
    record = run(trial(on="message:Store", nth=nth, **({} if node is None else {"on_node": node})))
    sent = [
        message.sent
        for message in record.trace
        if message.label == "Store" and message.sent >= 1000 * MS and node in (None, message.src)
    ]
    assert record.faults[0].at == sent[nth - 1] + LATENCY
    # nothing else of the trial is looked at more closely once the fault has begun
    untraced = trial(on="message:Store")
    after = Trial(untraced, 1)
    after.advance(2000 * MS)
    assert after.network.fault_windows and after.network.message_observer is None


def test_the_nth_disk_sync_on_a_node_triggers_the_fault() -> None:
    plain = run(trial(at="2900ms", **{"for": "1ms"}))
    record = run(trial(on="persisted", nth=2, on_node=2))
    held = [one.at for one in plain.versions if one.node == 2 and one.at >= 1000 * MS]
    # ABD tells the record what it holds as it begins to write that down, which takes a millisecond
    assert record.faults[0].at == held[1] + MS + LATENCY


def test_both_spellings_of_a_role_trigger_give_the_same_trial() -> None:
    raw = {"policy": "etcd", "nodes": 3, "duration": "3s", "workload": {"rate": 5.0}}
    one, other = (
        run(contended({**raw, "faults": [{"kind": "pause", "for": "50ms", **how}]}))
        for how in ({"on": "role:leader"}, {"on_role": "leader"})
    )
    assert one.faults == other.faults and one.faults[0].at > 0
    assert one.history == other.history


@pytest.mark.parametrize(
    ("fault", "says"),
    [
        (
            {"on": "message:Stroe"},
            "fault.on: 'message:Stroe' is not accepted; it takes a message of abd: ",
        ),
        (
            {"on": "full moon"},
            "fault.on: 'full moon' is not accepted; it takes persisted, message:NAME or role:NAME",
        ),
        ({"on": "role:"}, "fault.on: 'role:' is not accepted"),
        (
            {"on": "persisted", "on_role": "leader"},
            "fault.on_role: 'leader' is not accepted; it takes no value",
        ),
        ({"on": "persisted", "nth": 0}, "fault.nth: 0 is not accepted; it takes 1 or more"),
        ({"nth": 2}, "fault.nth: 2 is not accepted; it takes a value only together with"),
        ({"on_node": 2}, "fault.on_node: 2 is not accepted; it takes a value only together with"),
        (
            {"on": "persisted", "on_node": 3},
            "fault.on_node: 3 is not accepted; it takes a node from 0 to 2",
        ),
    ],
)
def test_an_invalid_trigger_is_rejected_with_a_single_line_error(
    fault: dict[str, Any], says: str
) -> None:
    with pytest.raises(InputError) as refused:
        trial(**fault)
    assert str(refused.value).startswith(says) and "\n" not in str(refused.value)


def test_a_trigger_that_never_reached_its_count_produces_a_note() -> None:
    asked = trial(on="persisted", nth=5000, on_node=1)
    [said] = [note for note in fault_notes(asked, run(asked)) if "never compared" not in note]
    assert said.endswith(
        "never started, because 'persisted' did not happen 5000 times at node 1 after 1s"
    )
