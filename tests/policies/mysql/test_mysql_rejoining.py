"""When a crashed member of a replication group gets its snapshot, and when it is ONLINE again."""

import pytest

from capray import measure, simulate
from capray.policies.mysql.outgoing_connections import Retry
from capray.replica import SECOND
from capray.scenario.scenario import from_dict

CRASH_AT_S = 3
START_S = 1.5


def crash(kind: str, node: int, length_s: float, at_s: float = CRASH_AT_S) -> dict[str, object]:
    return {"kind": f"crash-{kind}", "nodes": [node], "at": f"{at_s}s", "for": f"{length_s}s"}


def rejoin(*faults: dict[str, object], seed: int = 0, rate: float = 6) -> dict[str, float]:
    """Return when the first fault's node last took each role, in seconds since that fault."""
    scenario = {
        "policy": "mysql",
        "nodes": 3,
        "workload": {"keys": 3, "rate": rate, "read_share": 0.25},
        "settings": {"replication": "group"},
        "start_time": f"{START_S}s",
        "faults": faults,
    }
    record = simulate(from_dict(scenario), seed)
    crashed = record.faults[0].nodes[0]
    return {role: at / SECOND - CRASH_AT_S for at, node, role in record.roles if node == crashed}


def test_the_pauses_grow_by_one_second_up_to_ten_seconds() -> None:
    times_s, retry = [], Retry(0)
    for _ in range(12):
        retry = retry.following()
        times_s.append(retry.at / SECOND)
    assert times_s == [0.1, 1.2, 3.3, 6.4, 10.5, 15.6, 21.7, 28.8, 36.9, 46, 56, 66]


@pytest.mark.parametrize(
    ("fault", "real_s"),
    [
        pytest.param(crash("process", 0, 32), 46.07, id="the next attempt and one more pause"),
        pytest.param(crash("host", 0, 15), 27.8, id="a retransmission meets the restarted host"),
        pytest.param(crash("host", 0, 42), 47.77, id="the idle connection was closed"),
        pytest.param(crash("host", 0, 74), 78.09, id="the same, with the longest pauses"),
        pytest.param(crash("host", 2, 45), 48.8, id="the quicker survivor sends the snapshot"),
    ],
)
@pytest.mark.parametrize("seed", range(2))
def test_a_crashed_member_gets_its_snapshot_when_the_real_one_did(
    fault: dict[str, object], real_s: float, seed: int
) -> None:
    """The times are from the logs of MySQL 8.4.2. The members check once a second."""
    assert rejoin(fault, seed=seed)["recovering"] == pytest.approx(real_s, abs=1.5)


@pytest.mark.parametrize(("rate", "least_s", "most_s"), [(6, 41, 46), (0.2, 52, 57)])
def test_an_open_connection_lasts_until_its_buffer_is_full_or_tcp_retransmits(
    rate: float, least_s: float, most_s: float
) -> None:
    """At the higher rate, a real connection was closed 12 s after the member was added at 30 s."""
    assert least_s < rejoin(crash("host", 0, 28), rate=rate)["recovering"] < most_s


def test_a_member_is_online_only_after_the_busy_primary_has_reconnected_too() -> None:
    """The real member got its snapshot after 48.8 s, and was ONLINE 3 to 5 s later."""
    times_s = rejoin(crash("host", 2, 45))
    assert times_s["follower"] - times_s["recovering"] > 3


@pytest.mark.parametrize("seed", range(4))
def test_a_server_that_restarts_before_its_expulsion_asks_only_every_five_seconds(
    seed: int,
) -> None:
    """The request at 22.3 s follows the attempt to connect at 21.7 s, as on real servers."""
    times_s = rejoin(crash("process", 0, 7.3 - START_S), seed=seed, rate=1)
    assert times_s["recovering"] == pytest.approx(36.9, abs=0.1)


def test_a_second_crash_after_the_survivors_have_reconnected_restarts_their_pauses() -> None:
    times_s = rejoin(crash("process", 0, 32), crash("process", 0, 25, at_s=CRASH_AT_S + 40), rate=1)
    assert times_s["recovering"] == pytest.approx(40 + 36.9, abs=0.1)


def test_a_member_that_has_given_up_leaves_no_limit_unconfirmed() -> None:
    settings = {"replication": "group", "group_replication_autorejoin_tries": 0, "sync_binlog": 0}
    scenario = {"policy": "mysql", "nodes": 3, "settings": settings, "workload": {"rate": 2}}
    faults = [{"shape": "isolate-leader", "at": "2s", "for": "25s"}]
    row = measure(simulate({**scenario, "faults": faults}, 0))
    assert "had given up joining the group" in row["unsettled"]
    assert not row.get("unsettled_outage")
    assert not row.get("unsettled_loss")
