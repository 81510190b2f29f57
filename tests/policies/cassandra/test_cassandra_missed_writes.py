"""The note that hints have expired or were lost, and that a repair is needed."""

from typing import Any

import pytest
from support.command_line import run_cli
from support.contention import contended

from capray import simulate
from capray.explaining.trial.fault_caveats import describe_lasting_effects
from capray.policies.cassandra.missed_writes import find_missed_writes, needs_repair

OUTAGE = {"kind": "stop", "nodes": [2], "at": "2s", "for": "40s"}
COORDINATOR_CRASH = {"kind": "crash-host", "nodes": [0], "at": "30s", "for": "1s"}
CLUSTER = {"policy": "cassandra", "nodes": 3, "workload": {"rate": 1, "keys": 1}}


@pytest.mark.parametrize(
    ("fields", "opening"),
    [
        ({}, ""),
        ({"duration": "43s"}, ""),
        ({"settings": {"max_hint_window": "10s"}}, "The hint window of 10s expired"),
        ({"settings": {"max_hint_window": "10s"}, "duration": "43s"}, "The hint window of 10s may"),
        ({"settings": {"gc_grace": "20s"}}, "Hints expired after the gc_grace"),
        ({"settings": {"hinted_handoff": False}}, "Hinted handoff is disabled"),
        ({"faults": [OUTAGE, COORDINATOR_CRASH]}, "Hints were lost"),
    ],
)
def test_one_key_suffices_to_name_the_cause(fields: dict[str, Any], opening: str) -> None:
    scenario = contended({**CLUSTER, "faults": [OUTAGE], **fields})
    note = "".join(describe_lasting_effects(scenario, simulate(scenario, seed=0)))
    assert note.startswith(opening)
    assert ("nodetool repair" in note) == bool(opening)


def test_only_the_writes_after_the_window_are_missed() -> None:
    writes = [
        {"at": f"{s}s", "node": 0, "f": "write", "key": "k0", "value": s} for s in (8, 30, 90)
    ]
    trial = {**CLUSTER, "workload": {"rate": 0}, "requests": writes, "duration": "100s"}
    record = simulate(
        contended({**trial, "faults": [OUTAGE], "settings": {"max_hint_window": "10s"}}), seed=0
    )
    assert find_missed_writes(record) == [(30_000_000, {2})]


@pytest.mark.extended
def test_several_seeds_and_the_report_ask_for_a_repair(monkeypatch, capsys, tmp_path) -> None:
    command = "run cassandra --nodes 3 --rate 1 --set max_hint_window=10s --fault stop=40s"
    _, output, _ = run_cli(monkeypatch, capsys, *command.split(), "--seeds", "2")
    assert "2 of 2 trials. With seed 0: The hint window" in " ".join(output.split())
    run_cli(monkeypatch, capsys, *command.split(), "--out", tmp_path)
    assert "nodetool repair" in (tmp_path / "report.html").read_text()


@pytest.mark.parametrize(("interval", "is_needed"), [("5s", False), ("10h", True)])
@pytest.mark.parametrize("keys", [1, 20])
def test_no_repair_is_advised_once_a_scheduled_one_has_run(interval, is_needed, keys) -> None:
    fields = {
        "settings": {"hinted_handoff": False, "anti_entropy_interval": interval},
        "workload": {"rate": 2, "keys": keys},
        "faults": [{"shape": "majority", "at": "2s", "for": "30s"}],
        "duration": "60s",
    }
    scenario = contended(CLUSTER | fields)
    record = simulate(scenario, seed=0)
    assert find_missed_writes(record)  # A repair copies only the newest value of each key.
    assert needs_repair(scenario.policy_settings, record) == is_needed
    assert bool("".join(describe_lasting_effects(scenario, record))) == is_needed
