"""The summary that `capray run` prints, for faults of every kind."""

import io
import re
from typing import Any

import pytest

from capray.commands.terminal.run_output.single_trial_table import LINES, WIDTH
from capray.commands.terminal.run_output.trial_summary import print_trial_summary
from capray.measures.measure import measure
from capray.scenario.scenario import from_dict
from capray.simulation.trial import simulate

WINDOW = {"at": "5s", "for": "5s"}
BLIND = {"rate": 4, "keys": 1, "read_share": 0, "update_share": 1, "updates": "blind"}
ONE_NODE_AFFECTED = ["During the fault", "  affected (1 node)", "  others (4 nodes)", "After"]
CUT = {"shape": "0,1|2,3,4", **WINDOW}


def printed(
    monkeypatch: pytest.MonkeyPatch, encoding: str = "utf-8", width: int = WIDTH, **given: Any
) -> str:
    """What a person is told of a trial."""
    scenario = from_dict(
        {"policy": "etcd", "duration": "15s", "workload": {"rate": 8, "keys": 5}, **given}
    )
    record = simulate(scenario, 0)
    answer = {"policy": record.policy, "nodes": record.nodes, "measurement": measure(record)}
    out = io.TextIOWrapper(io.BytesIO(), encoding=encoding)
    monkeypatch.setattr("sys.stdout", out)
    monkeypatch.setenv("COLUMNS", str(width))
    print_trial_summary(answer, record, scenario=scenario)
    out.seek(0)
    return out.read()


@pytest.mark.repeats
@pytest.mark.slow
@pytest.mark.parametrize(
    ("given", "said", "rows"),
    [
        ({}, "etcd stayed consistent in a trial without faults, and 100%", ["Whole trial"]),
        (
            {"policy": "cassandra", "faults": [CUT]},
            "Cassandra ONE, RF=3 returned stale data in ",
            ["During the partition", "  minority (2 nodes)", "  majority (3", "After it healed"],
        ),
        (
            {"faults": [{"kind": "crash-process", "nodes": ["leader"], **WINDOW}]},
            " (the leader), from 5 s to 10 s",
            ["Before the fault", *ONE_NODE_AFFECTED],
        ),
        (
            {"faults": [{"kind": "link", "nodes": [4], "delay": "70ms", **WINDOW}]},
            "link degradation on node 4 (took 70 ms longer)",
            ["Before the fault", *ONE_NODE_AFFECTED],
        ),
        (
            {"faults": [{"kind": "skew", "nodes": [1], "offset": "-3s", **WINDOW}]},
            "clock skew on node 1 (3 s slow)",
            ONE_NODE_AFFECTED,
        ),
        (
            {"faults": [{"kind": "remove", "nodes": [4], "at": "5s"}]},
            "after a node removal",
            ["After the fault"],
        ),
        (
            {"faults": [{"kind": "pause", "nodes": [4], **WINDOW}, {**CUT, "at": "8s"}]},
            "during 2 faults",
            ["Before the faults", "During the faults", "  at running nodes", "After the faults"],
        ),
        (
            {"faults": [CUT], "clients": [{"name": "web"}, {"name": "jobs", "beside": 0}]},
            "8 requests/s per client",
            ["Before the partition", "During the partition", "  web", "  jobs", "After it healed"],
        ),
        (
            {"clients": [{"count": 6}], "workload": BLIND},
            " updates to concurrent writers",
            ["Whole"],
        ),
        (
            {"faults": [CUT], "workload": {"rate": 0}},
            "received no requests during a 5 s network partition.",
            [],
        ),
    ],
)
def test_the_summary_of_a_trial_fits_on_one_screen(
    monkeypatch: pytest.MonkeyPatch, given: dict[str, Any], said: str, rows: list[str]
) -> None:
    text = printed(monkeypatch, **given)
    lines = text.splitlines()
    assert said in " ".join(lines) and "--out DIR" in lines[-1]
    assert len(lines) <= LINES and max(map(len, lines)) <= WIDTH
    table = [line for line in lines if "%  " in line]
    assert [line[: len(row)] for line, row in zip(table, rows, strict=True)] == rows


@pytest.mark.extended
def test_ascii_terminal_gets_the_same_summary_with_ascii_symbols(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    given: dict[str, Any] = {"policy": "dynamo", "faults": [CUT]}
    whole, plain = (printed(monkeypatch, code, **given) for code in ("utf-8", "ascii"))
    for sign, letter in zip("●◐○–", "#!.-", strict=True):
        whole = whole.replace(sign, letter)
    assert "!" in plain and plain == whole


def test_period_without_requests_is_not_reported_as_an_outage(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    pause = {"kind": "pause", "nodes": [4], "at": "5s", "for": "5ms"}
    text = printed(monkeypatch, faults=[pause], workload={"rate": 0.2}, duration="60s")
    assert "100% of requests succeeded" in " ".join(text.split()) and "outage" not in text


def test_a_fault_that_never_began_is_noted(monkeypatch: pytest.MonkeyPatch) -> None:
    waits = {"kind": "pause", "on_role": "king", **WINDOW}
    assert "never started, because no node took the role 'king'" in " ".join(
        printed(monkeypatch, faults=[waits]).split()
    )


LEADER_CUT = {"shape": "leader-minority", "at": "3s", "for": "6s"}


@pytest.mark.repeats
@pytest.mark.parametrize(
    ("given", "said"),
    [
        ({"policy": "rdbms"}, "on the majority side"),
        (
            {"policy": "redis", "settings": {"down_after": "2s"}, "duration": "30s"},
            "on the majority side, ended by a failover",
        ),
        (
            {"policy": "rdbms", "nodes": 5, "faults": [{"shape": "0|1,2|3,4", **WINDOW}]},
            "on nodes 1-4",
        ),
        (
            {"faults": [{"shape": "0|1|2|3|4", **WINDOW}], "policy": "abd"},
            "on every node",
        ),
    ],
)
def test_write_outage_line_names_the_affected_side(
    monkeypatch: pytest.MonkeyPatch, given: dict[str, Any], said: str
) -> None:
    text = printed(monkeypatch, **{"faults": [LEADER_CUT], **given})
    assert re.search(rf"^Write outage +[\d.]+ s {said}$", text, re.MULTILINE)


@pytest.mark.extended
@pytest.mark.parametrize("policy", ["redis", "etcd"])
def test_narrow_terminal_shows_the_same_numbers_within_its_width(
    monkeypatch: pytest.MonkeyPatch, policy: str
) -> None:
    given = {"policy": policy, "faults": [LEADER_CUT]}
    given |= {"settings": {"down_after": "2s"}} if policy == "redis" else {}
    usual = printed(monkeypatch, **given)
    narrow = printed(monkeypatch, width=60, **given)
    assert max(map(len, narrow.splitlines())) <= 60 < max(map(len, usual.splitlines()))
    assert re.findall(r"\d[\d.,]*", narrow) == re.findall(r"\d[\d.,]*", usual)


def test_rejected_requests_are_counted_apart_from_timeouts(monkeypatch: pytest.MonkeyPatch) -> None:
    """A crashed process refuses connections, and a partition lets requests time out."""

    def failures(policy: str, fault: dict) -> tuple[int, ...]:
        text = printed(monkeypatch, policy=policy, faults=[fault], duration="10s")
        return tuple(map(int, re.findall(r"(\d+) rejected and (\d+) timed out", text)[0]))

    rejected, timed_out = failures("redis", {"kind": "crash-process", "at": "3s", "for": "4s"})
    assert rejected > 5 * timed_out
    rejected, timed_out = failures("etcd", LEADER_CUT)
    assert timed_out > 5 * rejected
