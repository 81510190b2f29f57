"""The twelve lines that `capray run` prints, for faults of every kind."""

from __future__ import annotations

import io
import re
from typing import Any

import pytest

from capray.commands.terminal.single_trial_table import LINES, WIDTH
from capray.commands.terminal.trial_summary import print_trial_summary
from capray.measures.measure import measure
from capray.scenario.scenario import from_dict
from capray.simulation.trial import simulate

WINDOW = {"at": "5s", "for": "5s"}
BLIND = {"rate": 4, "keys": 1, "read_share": 0, "update_share": 1, "updates": "blind"}
CUT = {"shape": "0,1|2,3,4", **WINDOW}


def printed(
    monkeypatch: pytest.MonkeyPatch, encoding: str = "utf-8", width: int = WIDTH, **given: Any
) -> str:
    """What a person is told of a trial."""
    scenario = from_dict({"policy": "etcd", "duration": "15s", "workload": {"rate": 8}, **given})
    record = simulate(scenario, 0)
    answer = {"policy": record.policy, "nodes": record.nodes, "measurement": measure(record)}
    out = io.TextIOWrapper(io.BytesIO(), encoding=encoding)
    monkeypatch.setattr("sys.stdout", out)
    monkeypatch.setenv("COLUMNS", str(width))
    print_trial_summary(answer, record, scenario=scenario)
    out.seek(0)
    return out.read()


@pytest.mark.parametrize(
    ("given", "said", "rows"),
    [
        ({}, "etcd. 5 machines, nothing broke: everybody", ["all 15 s"]),
        (
            {"policy": "cassandra", "faults": [CUT]},
            "Cassandra ONE, RF=3. 2 of 5 machines were cut off for 5 s: ",
            ["while cut", "  2 machines", "  3 machines", "after it"],
        ),
        (
            {"faults": [{"kind": "crash-process", "nodes": ["leader"], **WINDOW}]},
            "1 of 5 machines, the leader, crashed for 5 s: the 4 others answered",
            ["while down", "  the crashed one", "  the 4 others", "after it"],
        ),
        (
            {"faults": [{"kind": "link", "nodes": [4], "delay": "70ms", **WINDOW}]},
            "The links of 1 of 5 machines took 70 ms longer for 5 s: everybody",
            ["before", "while slow", "  the slow one", "  the 4 others", "after it"],
        ),
        (
            {"faults": [{"kind": "skew", "nodes": [1], "offset": "-3s", **WINDOW}]},
            "The clock of 1 of 5 machines was 3 s slow for 5 s: everybody",
            ["while wrong", "  the wrong one", "  the 4 others", "after it"],
        ),
        (
            {"faults": [{"kind": "remove", "nodes": [4], "at": "5s"}]},
            "1 of 5 machines was removed: ",
            ["after it"],
        ),
        (
            {"faults": [{"kind": "pause", "nodes": [4], **WINDOW}, {**CUT, "at": "8s"}]},
            "2 things broke within 8 s: ",
            ["before", "while broken", "after that"],
        ),
        (
            {"faults": [CUT], "clients": [{"name": "web"}, {"name": "jobs", "beside": 0}]},
            "2 of 5 machines were cut off for 5 s: ",
            ["while cut", "  web", "  jobs", "after it"],
        ),
        ({"clients": [{"count": 6}], "workload": BLIND}, " updates were lost to others.", ["all "]),
        ({"faults": [CUT], "workload": {"rate": 0}}, "for 5 s: nobody asked anything.", []),
    ],
)
def test_a_trial_is_told_in_twelve_lines(
    monkeypatch: pytest.MonkeyPatch, given: dict[str, Any], said: str, rows: list[str]
) -> None:
    text = printed(monkeypatch, **given)
    lines = text.splitlines()
    assert said in " ".join(lines) and "--out DIR" in lines[-1]
    assert len(lines) <= LINES and max(map(len, lines)) <= WIDTH
    table = [line for line in lines if "%  " in line]
    assert [line[: len(row)] for line, row in zip(table, rows, strict=True)] == rows


def test_a_terminal_without_other_letters_is_told_the_same(monkeypatch: pytest.MonkeyPatch) -> None:
    given: dict[str, Any] = {"policy": "dynamo", "faults": [CUT]}
    whole, plain = (printed(monkeypatch, code, **given) for code in ("utf-8", "ascii"))
    for sign, letter in zip("●◐○–", "#!.-", strict=True):
        whole = whole.replace(sign, letter)
    assert "!" in plain and plain == whole


def test_a_time_in_which_nobody_asked_is_no_outage(monkeypatch: pytest.MonkeyPatch) -> None:
    pause = {"kind": "pause", "nodes": [4], "at": "5s", "for": "5ms"}
    text = printed(monkeypatch, faults=[pause], workload={"rate": 0.2}, duration="60s")
    assert "everybody got an answer" in text and "nobody could" not in text


def test_a_fault_that_never_began_is_noted(monkeypatch: pytest.MonkeyPatch) -> None:
    waits = {"kind": "pause", "on_role": "king", **WINDOW}
    assert "never began; no node took the role 'king'" in " ".join(
        printed(monkeypatch, faults=[waits]).split()
    )


LEADER_CUT = {"shape": "leader-minority", "at": "3s", "for": "6s"}


@pytest.mark.parametrize(
    ("given", "said"),
    [
        ({"policy": "rdbms"}, "the side with 3 machines could not write."),
        (
            {"policy": "redis", "settings": {"down_after": "2s"}},
            "the side with 3 machines could not write, until another machine led.",
        ),
        (
            {"policy": "rdbms", "nodes": 5, "faults": [{"shape": "0|1,2|3,4", **WINDOW}]},
            "machines 1, 2, 3, 4 could not write.",
        ),
        ({"policy": "etcd"}, "nobody could write, until another machine led."),
    ],
)
def test_an_outage_is_said_of_those_who_had_it(
    monkeypatch: pytest.MonkeyPatch, given: dict[str, Any], said: str
) -> None:
    text = printed(monkeypatch, **{"faults": [LEADER_CUT], **given})
    assert f" s {said}" in text


@pytest.mark.parametrize("policy", ["redis", "etcd"])
def test_a_narrow_terminal_has_the_same_rows(monkeypatch: pytest.MonkeyPatch, policy: str) -> None:
    given = {"policy": policy, "faults": [LEADER_CUT]}
    given |= {"settings": {"down_after": "2s"}} if policy == "redis" else {}
    usual = printed(monkeypatch, **given)
    narrow = printed(monkeypatch, width=60, **given)
    assert max(map(len, narrow.splitlines())) <= 60 < max(map(len, usual.splitlines()))
    assert re.findall(r"[\d.,]+", narrow) == re.findall(r"[\d.,]+", usual)
