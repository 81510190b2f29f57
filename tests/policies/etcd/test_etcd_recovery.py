"""Interrupted membership changes of etcd, and the states from which it cannot recover alone."""

from typing import Any

import pytest
from support.contention import contended

from capray import Record, simulate

REPLACE = {"kind": "replace", "at": "2s", "nodes": [0], "by": 4}


def run(*faults: dict[str, Any], **fields: Any) -> Record:
    workload = {"rate": 0.5, "keys": 1}
    return simulate(
        contended(
            {
                "policy": "etcd",
                "workload": workload,
                "faults": list(faults),
                "quiet": "1s",
                **fields,
            }
        ),
        0,
    )


@pytest.mark.repeats
@pytest.mark.parametrize(
    ("kind", "at"),
    [("crash-process", "2001ms"), ("crash-host", "2000010us"), ("disk-full", "1999ms")],
)
def test_a_replacement_continues_after_its_member_has_restarted(kind: str, at: str) -> None:
    record = run(REPLACE, {"kind": kind, "at": at, "for": "2s", "nodes": "leader"}, duration="16s")
    [taken] = [event for event in record.members if event.what == "taken"]
    assert taken.at > 4_000_000
    assert [event.voters for event in record.members if event.what == "counts"][-1] == (1, 2, 3, 4)


def test_a_finished_replacement_is_not_repeated_after_a_restart() -> None:
    record = run(
        REPLACE,
        {"kind": "crash-process", "at": "3s", "for": "1s", "nodes": "leader"},
        duration="16s",
    )
    assert [event.what for event in record.members if event.fault >= 0] == ["taken"]


@pytest.mark.parametrize("state", ["new", "existing"])
def test_a_wiped_member_needs_an_operator(state: str) -> None:
    wipe = {"kind": "wipe", "at": "2s", "nodes": [2]}
    [work] = run(wipe, nodes=3, duration="8s", settings={"initial_cluster_state": state}).unsettled
    assert work.node == 2
    assert "add it again" in work.remedy
