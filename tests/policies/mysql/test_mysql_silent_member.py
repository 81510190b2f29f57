"""How a silent member delays a replication group (xcom_base.cc and xcom_transport.cc)."""

from collections import Counter
from itertools import pairwise

import pytest
from support.contention import contended
from support.mysql_cluster import (
    S,
    cluster,
    group_cluster,
    seconds_until,
    send_request,
    write_seconds,
)
from support.steady_writes import longest_gap_s, run

from capray import simulate
from capray.policies.mysql.xcom_silent_member_delay import Slots
from capray.policies.omnipaxos.messages import Entry
from capray.replica.testing import FakeLink

MS = 1_000


def latencies_s(link: FakeLink, node: int, f: str, count: int, apart_us: int) -> list[float]:
    """Send requests for different keys at regular intervals, and return their latencies."""
    sent = {}
    for number in range(count):
        sent[link.request(node, f, f"key {number}", number)] = link.now
        link.run_for(apart_us)
    return [(link.wait(request).at - at) / S for request, at in sent.items()]


def stalls(link: FakeLink, seconds: int) -> list[float]:
    """Write ten times a second, and return the start of each outage of about one second."""
    took = latencies_s(link, 0, "write", 10 * seconds, 100 * MS)
    acknowledged = sorted(number / 10 + latency for number, latency in enumerate(took))
    return [round(at, 1) for at, following in pairwise(acknowledged) if following - at > 0.9]


# ---- the silent member's slots -------------------------------------------------------------------
@pytest.mark.parametrize(("single_leader", "seconds"), [(False, 0.2), (True, 0)])
def test_an_unreachable_secondary_slows_commits_unless_paxos_single_leader_is_on(
    single_leader: bool, seconds: float
) -> None:
    link = group_cluster(paxos_single_leader=single_leader)
    link.cut("2|0,1")
    link.run_for(2 * S)
    assert write_seconds(link, 2) == seconds
    link.heal()
    link.run_for(2 * S)
    assert write_seconds(link, 3) == 0


def test_filling_paxos_slots_is_slower_until_the_first_member_is_presumed_dead() -> None:
    link = group_cluster(consistency="BEFORE")
    send_request(link, 0, "write", 2)
    link.cut("0|1,2")
    link.run_for(2500 * MS)
    assert latencies_s(link, 1, "read", 1, 0) == [pytest.approx(0.1 + 0.141 + 0.2, abs=0.01)]
    link.run_for(1500 * MS)
    assert latencies_s(link, 1, "read", 1, 0) == [pytest.approx(0.1 + 0.141, abs=0.01)]


@pytest.mark.parametrize(("apart_us", "in_first_wait"), [(MS, 10), (0, 30)])
def test_only_ten_paxos_rounds_finish_per_timeout_but_simultaneous_commits_share_a_slot(
    apart_us: int, in_first_wait: int
) -> None:
    link = group_cluster()
    link.cut("2|0,1")
    link.run_for(2 * S)
    took = latencies_s(link, 0, "write", 30, apart_us)
    assert sum(latency < 0.3 for latency in took) == in_first_wait


def test_commits_are_batched_into_a_single_paxos_slot_if_all_ten_proposers_are_busy() -> None:
    link = group_cluster()
    link.cut("2|0,1")
    link.run_for(2 * S)
    took = latencies_s(link, 0, "write", 50, MS)
    acknowledged = Counter(round(number / 1000 + latency, 1) for number, latency in enumerate(took))
    assert list(acknowledged.values()) == [10, 10, 30]


@pytest.mark.parametrize(("median_s", "least_s", "most_s"), [(1, 12.3, 14.8), (25, 24.3, 29.3)])
def test_the_paxos_slot_timeout_follows_the_median_latency_up_to_four_seconds(
    median_s: int, least_s: float, most_s: float
) -> None:
    """The first wait is 0.1 s plus five to six medians, and a median over 4 s counts as 2 s."""
    link = group_cluster()
    slots = link.replica(0).server.channel.slots
    slots.times_us[0].extend([median_s * S] * 10)
    assert all(least_s < slots._timeout_us(0, waits=2) / S < most_s for _ in range(20))


def test_a_pending_commit_of_an_expelled_primary_is_dropped() -> None:
    link = group_cluster(member_expel_timeout="0s")
    slots_of_first_view = link.replica(1).server.channel.slots
    link.cut("0|1,2")
    seconds_until(link, 1, "leader")
    slots_of_first_view.release([Entry(node=0, request=1, reads=False, key="x", value=2)])
    link.run_for(2 * S)
    assert link.values("x") == [1, 1, 1]


def test_a_thousand_concurrent_writes_with_consistency_before_finish_within_a_second() -> None:
    link = cluster("group", group_replication_consistency="BEFORE", max_connections=2000)
    link.cut("2|0,1")
    link.run_for(2 * S)
    assert max(latencies_s(link, 0, "write", 1000, 0)) < 1


def test_an_expulsion_takes_two_paxos_slot_timeouts(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Slots, "_timeout_us", lambda *_: 2_900 * MS)
    link = group_cluster(member_expel_timeout="0s")
    send_request(link, 0, "write", 2)
    link.cut("0|1,2")
    assert 5 + 6 <= seconds_until(link, 1, "leader") <= 5 + 6 + 1.1


@pytest.mark.repeats
@pytest.mark.parametrize(("rate", "is_late"), [(5, False), (30, True)])
def test_with_consistency_before_a_busy_group_fails_over_much_later(
    rate: int, is_late: bool
) -> None:
    """Real groups took 6.7 s at 5 and at 10 requests per second, and over 60 s at 20."""
    settings = {
        "replication": "group",
        "routing": "local",
        "max_connections": 1000,
        "group_replication_consistency": "BEFORE",
        "group_replication_member_expel_timeout": "0s",
    }
    raw = {"policy": "mysql", "nodes": 3, "duration": "21s", "workload": {"rate": rate}}
    faults = [{"shape": "0|1,2", "at": "1s", "for": "20s"}]
    record = simulate(contended({**raw, "settings": settings, "faults": faults}), 0)
    promoted_at = [at for at, node, role in record.roles if (node, role) == (1, "leader")]
    assert promoted_at == ([] if is_late else [pytest.approx(7.5 * S, abs=S)])


def test_two_unreachable_members_are_expelled_together() -> None:
    link = group_cluster(nodes=5, member_expel_timeout="0s")
    send_request(link, 0, "write", 2)
    link.cut("0,1|2,3,4")
    while link.replica(2).server.channel.view.number == 0:
        link.run_for(10 * MS)
    link.run_for(50 * MS)
    assert link.replica(2).server.channel.nodes == [2, 3, 4]


# ---- blocking attempts to reconnect --------------------------------------------------------------
def test_attempts_to_reconnect_stall_commits_ten_seconds_after_the_send_buffer_is_full() -> None:
    """Ten commits of 880 bytes per second fill the buffer of 60,000 bytes in 6.8 s."""
    link = group_cluster(paxos_single_leader=True, member_expel_timeout="1h")
    assert stalls(link, 5) == []
    link.cut("2|0,1")
    starts = stalls(link, 28)
    assert 15.8 <= starts[0] <= 17.8
    assert [b - a for a, b in pairwise(starts)] == pytest.approx([1.1, 2.1, 3.1, 4.1], abs=0.15)
    link.heal()
    assert stalls(link, 12) == []


def test_no_member_reconnects_to_an_expelled_member_if_no_send_was_waiting() -> None:
    link = group_cluster(member_expel_timeout="0s")
    link.crash(2, host=True)
    link.run_for(8 * S)
    assert link.replica(0).server.channel.nodes == [0, 1]
    assert stalls(link, 12) == []


@pytest.mark.parametrize("host", [True, False], ids=["no response", "refused"])
def test_reconnecting_to_an_expelled_member_stalls_commits_only_if_its_host_is_down(
    host: bool,
) -> None:
    link = group_cluster(member_expel_timeout="0s")
    link.crash(2, host=host)
    latencies_s(link, 0, "write", 50, 0)  # These commits fill the send buffer.
    link.run_for(8 * S)
    assert link.replica(0).server.channel.nodes == [0, 1]
    assert bool(stalls(link, 12)) == host


@pytest.mark.repeats
@pytest.mark.parametrize(("rate", "stops"), [(2, False), (10, True)])
def test_a_member_that_rejoins_after_a_crash_stops_a_busy_group(rate: int, stops: bool) -> None:
    """Real groups stopped for 5.7 and 10.8 s at 30 writes per second, and not at half that rate."""
    crash = {"kind": "crash-process", "nodes": [0], "at": "1s", "for": "23s"}
    record = run("mysql", "40s", crash, settings={"replication": "group"}, workload={"rate": rate})
    assert (longest_gap_s(record, 25) > 3) == stops


@pytest.mark.repeats
@pytest.mark.parametrize(
    ("link_s", "back_s", "blocks"), [(2, 33, False), (12, 33, True), (12, 17, False)]
)
def test_a_group_that_long_had_no_majority_stays_blocked_while_a_member_is_silent(
    link_s: int, back_s: int, blocks: bool
) -> None:
    """In three of four real trials, a group stayed blocked for over 30 s after such a link was back."""
    silent = {"kind": "pause", "nodes": [2], "at": "1s", "for": f"{back_s}s"}
    link = {"links": ["1>0"], "at": "3s", "for": f"{link_s}s"}
    group = {"replication": "group", "group_replication_member_expel_timeout": "60s"}
    record = run("mysql", "34s", silent, link, settings=group, workload={"rate": 2})
    assert (longest_gap_s(record, 22) > 10) == blocks
