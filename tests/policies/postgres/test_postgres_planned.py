"""PostgreSQL's fast shutdown (walsender.c, WalSndDone), and `repmgr standby switchover`."""

from typing import Any

import pytest
from support.contention import contended

from capray.addons.searching.default_claims import Promises
from capray.policies.postgres.replica import Postgres
from capray.record.record import Record
from capray.simulation.trial import simulate

S = 1_000_000
PAUSE = {"kind": "pause", "nodes": [2], "at": "1s"}


def run(*faults: dict[str, Any], policy: str = "postgres", **settings: Any) -> Record:
    """Run a trial of 10 s in which each node's client writes five times per second."""
    scenario = {
        "policy": policy,
        "nodes": 3,
        "settings": {"standbys": [1, 2], **settings} if policy == "postgres" else {},
        "duration": "10s",
        "workload": {"rate": 5, "read_share": 0},
        "faults": [{"at": "2s", **fault} for fault in faults],
    }
    return simulate(contended(scenario), 1)


def primaries(record: Record) -> list[int]:
    return [node for _, node, role in record.roles if role == "leader"]


def missing(record: Record, node: int) -> set[Any]:
    """Return the acknowledged values that `node` has never stored."""
    stored = {version.value for version in record.versions if version.node == node}
    return {op.value for op in record.history if (op.f, op.type) == ("write", "ok")} - stored


def test_fast_shutdown_sends_asynchronous_commits_to_the_standbys() -> None:
    record = run({"kind": "stop"}, synchronous_commit="off")
    assert not missing(record, 1) and not missing(record, 2) and primaries(record) == [0]


def test_fast_shutdown_waits_for_a_silent_standby() -> None:
    record = run(PAUSE, {"kind": "stop"}, wal_sender_timeout="6s")
    assert 6 * S < record.faults[1].stops[0].exited < 8 * S


def test_repmgr_fails_over_from_a_stopped_primary() -> None:
    record = run({"kind": "stop"}, promotion="automatic", reconnect_attempts=1)
    assert primaries(record) == [0, 1] and not missing(record, 1)


def test_failover_among_several_standbys_is_not_claimed_to_be_lossless() -> None:
    promises = Promises(Postgres, {"standbys": [1, 2], "promotion": "automatic"})
    assert promises.claims[""].loses


def test_switchover_and_back_keeps_all_servers_replicating() -> None:
    there = {"kind": "switchover", "settings": {"to": 2}}
    record = run(there, {"kind": "switchover", "at": "6s"}, rejoin="never", synchronous=True)
    assert primaries(record) == [0, 2, 0]
    assert not any(missing(record, node) for node in range(3))


@pytest.mark.parametrize(
    ("fault", "why"),
    [
        (PAUSE, "node 2 does not respond"),
        ({**PAUSE, "kind": "crash-process", "nodes": [1]}, "no candidate streams from the primary"),
    ],
)
def test_switchover_is_refused(fault: dict[str, Any], why: str) -> None:
    record = run(fault, {"kind": "switchover", "settings": {"to": 1}})
    assert record.faults[1].note == why and primaries(record) == [0]


def test_switchover_fails_if_the_candidate_crashes() -> None:
    crash = {"kind": "crash-process", "nodes": [1], "at": "2500ms"}
    record = run({"kind": "switchover"}, crash)
    assert "final checkpoint" in record.faults[0].note and primaries(record) == [0, 0]


@pytest.mark.parametrize(
    ("policy", "options", "last"),
    [
        ("rdbms", {}, 0),
        ("postgres", {"order": "highest-first", "wait": "port"}, 0),
        ("postgres", {"switchover_first": True}, 1),
    ],
)
def test_rolling_restart_finishes_without_loss(
    policy: str, options: dict[str, Any], last: int
) -> None:
    record = run({"kind": "rolling-restart", "settings": options}, policy=policy)
    assert record.faults[0].until and primaries(record) == [0, last]
    assert not missing(record, last)
