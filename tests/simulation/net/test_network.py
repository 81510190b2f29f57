"""The network told as stories: what arrives, when, and why not.

Every link takes exactly 1 ms here, so that each arrival can be worked out by hand. Node replicas
are absent: a story sends by itself and writes down what reaches each node, as (when, to, from,
what).
"""

from heapq import heappop
from typing import Any

import pytest
from support.contention import contended

from capray.replica import RESPONSE
from capray.replica.tcp import (
    GIVE_UP_US,
    WINDOW_BYTES,
    abandoned_at,
    connect_retry_at,
    retransmission_at,
    timer_expires_at,
)
from capray.scenario.faults import Fault
from capray.scenario.latency.distributions import Constant
from capray.scenario.links import Link
from capray.scenario.scenario import Scenario
from capray.simulation.events import CLIENT, CONNECTED, DISCONNECTED, FAULT, OUTSIDE_CLIENT, REFUSED
from capray.simulation.net.network import Network
from capray.simulation.trial import Trial

MS, S = 1_000, 1_000_000
NOTICES = {CONNECTED: "connected", DISCONNECTED: "disconnected", REFUSED: "refused"}


class Story:
    """A network, and what arrives. All hosts booted at time 0, from which their kernels' jiffies
    count: 1 s is jiffy 250."""

    def __init__(
        self,
        cut_mode: str = "tcp",
        transport: str = "tcp",
        nodes: int = 3,
        loss: float = 0.0,
        duplication: float = 0.0,
        end: int = 2000 * S,
        policy: str = "abd",
    ) -> None:
        link = Link(latency=Constant(MS), transport=transport, loss=loss, duplication=duplication)  # type: ignore[arg-type]
        self.queue: list[Any] = []
        scenario = Scenario(
            policy=policy, nodes=nodes, link=link, cut_mode=cut_mode, duration_us=end
        )
        self.net = Network(scenario.resolved(), 1, self.queue)
        self.net.sockets.initial_uptimes = dict.fromkeys(range(nodes), 0)
        self.arrived: list[tuple[int, int, int, str]] = []
        self.node_faults: list[tuple[int, int, str]] = []
        self.counter = 0
        self.seen = 0

    def send(self, at: int, src: int, dst: int, what: str, kind: int = 0, size: int = 100) -> None:
        self.go_on(at - 1)
        self.counter += 2
        self.net.send(at, src, self.counter, dst, what, kind, size)

    def run(self, until: int) -> list[tuple[int, int, int, str]]:
        """Let everything happen up to `until`; what arrived since the last call."""
        self.go_on(until)
        news, self.seen = self.arrived[self.seen :], len(self.arrived)
        return news

    def go_on(self, until: int) -> None:
        while self.queue and self.queue[0][0] <= until:
            event = heappop(self.queue)
            if event[1] < 0:
                self.net.handle_event(event)
            elif event[2] == FAULT:
                self.node_faults.append((event[0], event[1], event[5]))
            else:
                due, dst, _, src, _, body, kind = event[:7]
                self.arrived.append((due, dst, src, body if kind >= 0 else NOTICES[kind]))

    def begin(self, at: int, **fault: Any) -> int:
        self.go_on(at - 1)
        return self.net.begin_fault(at, Fault(**fault))

    def end(self, at: int, index: int) -> None:
        self.go_on(at - 1)
        self.net.end_fault(at, index)

    def touched(self, index: int = 0) -> dict[str, int]:
        return self.net.fault_windows[index].touched


# ---- what a cut does to messages -----------------------------------------------------------------
def across_a_cut(cut_mode: str, transport: str) -> tuple[Story, list[tuple[int, str]]]:
    """One message under way when the cut comes at 10 s, one sent into it, one after heal at 12 s."""
    story = Story(cut_mode, transport)
    story.send(10 * S - 300, 0, 1, "under way")
    cut = story.begin(10 * S, shape="0|1,2")
    story.send(11 * S, 0, 1, "into the cut")
    story.end(12 * S, cut)
    story.send(20 * S, 0, 1, "after heal")
    return story, [(at, what) for at, _, _, what in story.run(60 * S)]


@pytest.mark.parametrize("transport", ["tcp", "datagram"])
def test_drop_mode_loses_messages_in_flight_and_those_sent_during_the_partition(
    transport: str,
) -> None:
    story, arrived = across_a_cut("drop", transport)
    assert arrived == [(20 * S + MS, "after heal")]
    assert (
        story.touched() == {"dropped": 2}
        and story.net.dropped == {"cut": 2}
        and story.net.blocked_messages == 2
    )


@pytest.mark.parametrize("transport", ["tcp", "datagram"])
def test_deliver_mode_lets_messages_already_in_flight_arrive(transport: str) -> None:
    story, arrived = across_a_cut("deliver", transport)
    assert arrived == [(10 * S + 700, "under way"), (20 * S + MS, "after heal")]
    assert story.touched() == {"dropped": 1}


@pytest.mark.parametrize("transport", ["tcp", "datagram"])
def test_hold_mode_delivers_everything_right_after_the_partition_heals(transport: str) -> None:
    story, arrived = across_a_cut("hold", transport)
    assert arrived == [
        (12 * S + MS, "under way"),
        (12 * S + MS, "into the cut"),
        (20 * S + MS, "after heal"),
    ]
    assert story.touched() == {"delayed": 2} and story.net.dropped == {}


def test_hold_mode_delivers_closes_and_connection_attempts_when_the_partition_heals() -> None:
    story = Story("hold")
    story.net.close(S - MS // 2, 0, 1)  # the cut meets the news of it on the way
    cut = story.begin(S, shape="0|1,2")
    story.net.close(2 * S, 0, 2)
    story.net.connect(3 * S, 0, 2)
    assert story.run(9 * S) == []
    story.end(9 * S, cut)
    assert story.run(60 * S) == [
        (9 * S + MS, 1, 0, "disconnected"),
        (9 * S + MS, 2, 0, "disconnected"),
        (9 * S + MS + 1, 2, 0, "connected"),
        (9 * S + 2 * MS + 1, 0, 2, "connected"),
    ]


def test_hold_mode_delivers_a_client_message_sent_before_the_connection_closed() -> None:
    story = Story("hold")
    cut = story.begin(S, shape="0|1,2")
    story.send(2 * S, 0, 1, "a server's")
    story.send(2 * S, 0, 1, "a client's", kind=CLIENT | RESPONSE)
    story.net.close(3 * S, 0, 1)
    story.end(9 * S, cut)
    assert [(at, what) for at, _, _, what in story.run(60 * S)] == [
        (9 * S + MS, "disconnected"),
        (9 * S + MS, "a client's"),
    ]


def test_tcp_mode_delivers_everything_at_the_first_retransmission_after_the_heal() -> None:
    """Sent at 10 s - 300 us and unanswered since, by its next segment after the first time-out:
    tried again .2, .4, .8, 1.6 and 3.2 s later, each try some ms late; that is the first after
    heal."""
    story, arrived = across_a_cut("tcp", "tcp")
    again = 13_344 * MS + MS
    assert arrived == [(again, "under way"), (again, "into the cut"), (20 * S + MS, "after heal")]
    assert story.touched() == {"delayed": 2} and story.net.dropped == {}


@pytest.mark.parametrize(
    "heal_ms, again_ms",
    [
        (100, 208),
        (208, 208),
        (209, 416),
        (700, 856),
        (1500, 1688),
        (2000, 3352),
        (5000, 6680),
        (12601, 13336),
        (30000, 54296),
    ],
)
def test_the_retransmission_timeout_doubles_after_a_loss_probe(heal_ms: int, again_ms: int) -> None:
    """RFC 6298, 5.5: "The host MUST set RTO <- RTO * 2"; before it, RFC 8985, 7.1: a lone segment
    is probed once. So on the wire of a Linux 6.18 (250 Hz): .208, .416, .84, 1.67, 3.3 to 3.5, 6.7
    to 6.9, 13.4 to 13.5, 26.5 to 27.5 and 55 s after the sending."""
    story = Story()
    cut = story.begin(S, shape="halves")
    story.send(S, 0, 1, "m")
    story.end(S + heal_ms * MS, cut)
    assert story.run(100 * S) == [(S + again_ms * MS + MS, 1, 0, "m")]


def test_the_first_segment_gets_no_loss_probe_if_more_segments_are_in_flight() -> None:
    """tcp_output.c, tcp_schedule_loss_probe: the probe is of the last segment; the first waits for
    its time-out, .2, then .4, .8, ... s."""
    story = Story()
    cut = story.begin(S, shape="halves")
    story.send(S, 0, 1, "m")
    story.send(S + 199 * MS, 0, 1, "n")
    story.end(S + 209 * MS, cut)
    assert story.run(100 * S) == [(S + 632 * MS + MS, 1, 0, "m"), (S + 632 * MS + MS, 1, 0, "n")]


@pytest.mark.parametrize(
    "pause_ms, late_ms",
    [
        (4, 4),
        (248, 4),
        (252, 32),
        (2012, 32),
        (2016, 256),
        (16_124, 256),
        (16_128, 2048),
        (120_000, 2048),
    ],
)
def test_a_kernel_timer_fires_late_by_at_most_the_timer_wheel_granularity(
    pause_ms: int, late_ms: int
) -> None:
    """kernel/time/timer.c, its table for HZ 250: level 1 from 252 ms, "Granularity 32 ms", level 2
    from 2016 ms 256 ms, level 3 from 16128 ms 2048 ms; "a timer does not fire early"."""
    starts = [start + boot for start in range(0, 4 * S, 37_003) for boot in (0, 5_001)]
    late = [
        timer_expires_at(start, pause_ms * MS, 5_001) - start - pause_ms * MS for start in starts
    ]
    assert min(late) > 0 and 0.8 * late_ms * MS < max(late) <= late_ms * MS


def test_hosts_booted_at_different_times_retransmit_at_different_times() -> None:
    scenario = Scenario(policy="abd", nodes=3, duration_us=S).resolved()
    boots = [
        Network(scenario, seed, []).sockets._host_uptime_at_start(host)
        for seed in (1, 2)
        for host in range(3)
    ]
    assert len(set(boots)) == 6
    one = contended({"policy": "abd", "nodes": 3, "link": {"one_kernel": True}})
    assert [
        len({Network(one, seed, []).sockets._host_uptime_at_start(host) for host in range(3)})
        for seed in (1, 2)
    ] == [
        1,
        1,
    ], "namespaces of one machine"
    assert [node.replica.kernel_phase for node in Trial(scenario, 1).nodes] == boots[:3]
    assert (
        len({retransmission_at(S, 50 * S, boot=boot) for boot in boots})
        > 1
        < len({connect_retry_at(S, 50 * S, boot) for boot in boots})
    )


def test_messages_sent_after_the_heal_queue_behind_the_pending_retransmission() -> None:
    story = Story()
    cut = story.begin(S, shape="0|1,2")
    for i in range(3):
        story.send(S + i, 0, 1, f"cut {i}")
    story.end(8 * S, cut)
    story.send(9 * S, 0, 1, "healed, but behind")
    story.send(9 * S, 2, 1, "another connection")
    story.send(15 * S, 0, 1, "after")
    again = S + 13_080 * MS + MS
    assert story.run(60 * S) == [
        (9 * S + MS, 1, 2, "another connection"),
        (again, 1, 0, "cut 0"),
        (again, 1, 0, "cut 1"),
        (again, 1, 0, "cut 2"),
        (again, 1, 0, "healed, but behind"),
        (15 * S + MS, 1, 0, "after"),
    ]
    assert story.touched() == {"delayed": 4}


def test_a_second_partition_before_the_retransmission_delays_the_message_further() -> None:
    story = Story()
    first = story.begin(S, shape="0|1,2")
    story.send(S, 0, 1, "m")
    story.end(1_700 * MS, first)  # next try 1.856 s
    second = story.begin(1_800 * MS, shape="0|1,2")
    story.end(3 * S, second)  # next try 4.352 s
    assert story.run(60 * S) == [(4_352 * MS + MS, 1, 0, "m")]
    assert story.touched(0) == {"delayed": 1}


def test_overlapping_partitions_block_a_link_until_the_last_partition_heals() -> None:
    story = Story("hold")
    first, second = story.begin(S, shape="0|1,2"), story.begin(2 * S, shape="0,2|1")
    story.send(2 * S + 1, 0, 1, "m")
    story.end(3 * S, first)
    assert story.run(4 * S - 1) == []
    story.end(4 * S, second)
    assert story.run(5 * S) == [(4 * S + MS, 1, 0, "m")]
    # the newest fault that stops it is the one that counts
    assert (story.touched(0), story.touched(1)) == ({}, {"delayed": 1})


def test_order_is_kept_on_tcp_and_not_on_datagrams() -> None:
    def arrivals(transport: str) -> list[str]:
        story = Story("drop", transport)
        link = Link(latency=Constant(MS), by_class={"write": Constant(5 * MS)}, transport=transport)  # type: ignore[arg-type]
        story.net = Network(
            Scenario(policy="abd", nodes=3, link=link, duration_us=S).resolved(), 1, story.queue
        )
        story.send(10, 0, 1, "slow", kind=0)
        story.send(11, 0, 1, "fast", kind=1)
        return [what for _, _, _, what in story.run(S)]

    assert arrivals("tcp") == ["slow", "fast"] and arrivals("datagram") == ["fast", "slow"]


def test_traffic_from_outside_clients_is_not_blocked_by_a_partition() -> None:
    story = Story()
    story.begin(S, shape="0|1,2")
    story.send(2 * S, 0, 1, "client's", kind=OUTSIDE_CLIENT)
    story.send(2 * S, 0, 1, "server's")
    assert story.run(3 * S) == [(2 * S + MS, 1, 0, "client's")]


def test_a_partition_that_blocked_no_message_is_marked_as_having_no_effect() -> None:
    story = Story()
    cut = story.begin(S, shape="0|1,2")
    story.send(2 * S, 1, 2, "inside")
    story.end(3 * S, cut)
    story.run(4 * S)
    assert story.net.fault_windows[cut].touched_nothing and story.arrived == [
        (2 * S + MS, 2, 1, "inside")
    ]


# ---- one-way cuts --------------------------------------------------------------------------------
def test_an_asymmetric_partition_blocks_only_outgoing_messages() -> None:
    story = Story("drop")
    story.begin(S, shape="one-way")  # 3 nodes, led by 0: node 1 reaches nobody
    for src, dst in ((0, 1), (1, 0), (1, 2), (2, 1)):
        story.send(2 * S, src, dst, f"{src}{dst}")
    assert [what for _, _, _, what in story.run(3 * S)] == ["01", "21"]


@pytest.mark.parametrize("size, after", [(WINDOW_BYTES, 10 * MS), (1, 200 * MS)])
def test_a_tcp_sender_without_acks_stalls_at_a_full_window_or_its_first_timeout(
    size: int, after: int
) -> None:
    """RFC 5681, 3.1: "upon a timeout cwnd MUST be set to no more than the loss window, LW, which
    equals 1 full-sized segment": nothing new goes out then."""
    story = Story()
    cut = story.begin(S, shape="one-way")  # acknowledgements of 0 -> 1 travel 1 -> 0, which is cut
    story.send(2 * S, 0, 1, "fits", size=size)
    if size == 1:
        story.send(2 * S + after - 1, 0, 1, "in time", size=1)
    story.send(2 * S + after, 0, 1, "too much", size=1)
    assert [what for *_, what in story.run(5 * S)] == ["fits", "in time"][: 1 + (size == 1)]
    story.end(6 * S + 1, cut)
    story.send(10 * S, 0, 1, "acknowledged again", size=WINDOW_BYTES)
    again = retransmission_at(2 * S + after, 6 * S + 1, alone=True)
    assert 8 * S < again < 9 * S
    assert story.run(20 * S) == [
        (again + MS, 1, 0, "too much"),
        (10 * S + MS, 1, 0, "acknowledged again"),
    ]
    assert story.touched() == {"delayed": 1}


def test_healing_an_unrelated_partition_does_not_reopen_a_full_tcp_window() -> None:
    story = Story()
    story.begin(S, shape="one-way")
    other = story.begin(S, shape="0,1|2")
    story.send(2 * S, 0, 1, "fits", size=WINDOW_BYTES)
    story.send(2 * S, 0, 1, "too much", size=1)
    story.end(3 * S, other)
    assert [what for *_, what in story.run(100 * S)] == ["fits"]


def test_unacknowledged_data_from_a_healed_partition_does_not_fill_the_tcp_window() -> None:
    story = Story()
    cut = story.begin(S, shape="one-way")
    story.send(2 * S, 0, 1, "first", size=WINDOW_BYTES)
    story.end(3 * S, cut)
    story.begin(4 * S, shape="one-way")
    story.send(5 * S, 0, 1, "second", size=WINDOW_BYTES)
    assert [what for *_, what in story.run(6 * S)] == ["first", "second"]


# ---- connections ---------------------------------------------------------------------------------
def test_closing_delivers_the_closers_held_data_and_loses_the_peers() -> None:
    story = Story()
    cut = story.begin(S, shape="0|1,2")
    story.send(2 * S, 0, 1, "one way")
    story.send(2 * S, 1, 0, "other way")
    story.net.close(3 * S, 0, 1)
    story.end(4 * S, cut)
    arrived = story.run(60 * S)
    assert [what for *_, what in arrived] == ["one way", "disconnected"]
    assert story.net.dropped == {"closed": 1}
    # The FIN waits behind the data, which is retransmitted at 2.2, 2.4, 2.8, 3.7 and 5.3 s.
    assert arrived[0][:3] == (5344 * MS + MS, 1, 0)


@pytest.mark.parametrize("closed_at", [5 * S, 22 * S], ids=["during the cut", "after the heal"])
def test_the_fin_of_a_crashed_process_arrives_after_its_held_data(closed_at: int) -> None:
    story = Story(policy="mysql")
    cut = story.begin(S, shape="0|1,2")
    story.send(S, 0, 1, "held")
    if closed_at > 21 * S:
        story.end(21 * S, cut)
    story.begin(closed_at, kind="crash-process", nodes=(0,))
    if closed_at < 21 * S:
        story.end(21 * S, cut)
    arrived = [(at, what) for at, dst, _, what in story.run(100 * S) if dst == 1]
    assert [what for _, what in arrived] == ["held", "disconnected"]
    assert all(26 * S < at < 29 * S for at, _ in arrived)  # the seventh retransmission


def test_a_clients_closed_socket_stops_retransmitting_after_102_seconds() -> None:
    """tcp_orphan_retries 8, tcp_model_timeout(): (2^9 - 1) x 200 ms."""
    # their next tries: 188 s and 107 s after the sending
    for rto_us, last_ms in ((180 * MS, 94_256), (200 * MS, 53_296)):
        last = last_ms * MS
        story = Story()
        story.net.rto_us = rto_us
        cut = story.begin(S, shape="0|1,2")
        story.send(2 * S, 0, 1, "held", CLIENT)
        story.net.close(3 * S, 0, 1)
        story.end(2 * S + last, cut)
        assert (2 * S + last + MS, 1, 0, "held") in story.run(500 * S)
        story = Story()
        story.net.rto_us = rto_us
        cut = story.begin(S, shape="0|1,2")
        story.send(2 * S, 0, 1, "held", CLIENT)
        story.net.close(3 * S, 0, 1)
        story.end(2 * S + last + 1, cut)
        assert "held" not in [what for *_, what in story.run(500 * S)] and story.net.dropped == {
            "closed": 1
        }


def test_data_on_a_closed_client_socket_is_lost_if_the_server_or_client_host_crashes() -> None:
    def held() -> Story:
        story = Story()
        story.begin(S, shape="0|1,2")
        story.send(2 * S, 0, 1, "held", CLIENT)
        story.net.close(3 * S, 0, 1)
        return story

    for kind, node in (("crash-process", 1), ("crash-host", 0)):
        story = held()
        story.begin(4 * S, kind=kind, nodes=(node,))
        story.end(5 * S, 0)
        assert "held" not in [what for *_, what in story.run(100 * S)] and story.net.dropped == {
            "closed": 1
        }
    story = held()
    story.begin(4 * S, kind="crash-process", nodes=(0,))  # a system outlives its processes
    story.end(5 * S, 0)
    assert "held" in [what for _, to, _, what in story.run(100 * S) if to == 1]


def test_a_client_connection_survives_peer_reconnects_but_not_a_server_crash() -> None:
    """What is under way on it goes on at its own tries (2.2, 2.4, 2.8, 3.6, 5.3 s), whoever closes
    the pair's connection, and whether there is a new one."""

    def sent() -> Story:
        story = Story()
        story.begin(S, shape="0|1,2")
        story.send(1500 * MS, 0, 1, "a peer's")
        story.send(2 * S, 0, 1, "a client's", CLIENT)
        return story

    again = 5_344 * MS + MS
    for closing, peers in (((0, 1), []), ((1, 0), [])):
        story = sent()
        story.net.close(3 * S, *closing)
        story.net.connect(3 * S + 1, *closing)
        story.end(3700 * MS, 0)
        arrived = story.run(100 * S)
        assert [at for at, *_, what in arrived if what == "a client's"] == [again], arrived
        assert peers == [what for *_, what in arrived if what == "a peer's"] and "connected" in [
            what for *_, what in arrived
        ]
    story = sent()
    story.begin(3 * S, kind="crash-process", nodes=(1,))
    story.end(3500 * MS, 1)
    story.net.connect(3500 * MS + 1, 1, 0)
    story.end(3700 * MS, 0)
    assert "a client's" not in [what for *_, what in story.run(100 * S)]


def test_client_messages_do_not_queue_behind_server_to_server_retransmissions() -> None:
    story = Story()
    cut = story.begin(S, shape="0|1,2")
    story.send(2 * S, 0, 1, "the pair's")
    story.end(10 * S, cut)  # next try: some 14.6 s
    story.send(11 * S, 0, 1, "a client's", CLIENT)
    story.send(11 * S, 0, 1, "behind it")
    first, *others = story.run(60 * S)
    assert (
        first == (11 * S + MS, 1, 0, "a client's")
        and [what for *_, what in others] == ["the pair's", "behind it"]
        and others[0][0] > 14 * S
    )


def test_a_server_does_not_reconnect_to_a_client_to_send_a_response() -> None:
    story = Story()
    story.net.close(S, 0, 1)
    story.run(2 * S)
    story.send(3 * S, 1, 0, "answer", RESPONSE + CLIENT)
    assert story.run(100 * S) == [] and story.net.dropped == {"closed": 1}
    story.send(200 * S, 1, 0, "a peer's answer", RESPONSE)
    assert [what for *_, what in story.run(300 * S)] == [
        "connected",
        "connected",
        "a peer's answer",
    ]


def test_a_new_connection_does_not_wait_for_the_closed_connections_retransmission() -> None:
    story = Story()
    cut = story.begin(S, shape="0|1,2")
    story.send(S, 0, 1, "old")
    story.end(31 * S, cut)  # next try of the old: 55 s
    story.run(32 * S)
    story.net.close(32 * S, 0, 1)
    story.send(32 * S + 1, 0, 1, "new")
    arrived = story.run(100 * S)
    # The FIN waits behind the old data, so the new connection is the first that the peer sees.
    assert [what for *_, what in arrived] == ["connected", "connected", "new"]
    assert arrived[-1][0] < 33 * S and story.net.dropped == {"closed": 1}


def test_data_sent_while_the_peers_fin_is_in_flight_is_lost_without_a_reconnect() -> None:
    story = Story()
    story.net.close(S, 0, 1)
    story.send(S + MS // 2, 1, 0, "too late")
    assert story.run(100 * S) == [(S + MS, 1, 0, "disconnected")] and story.net.dropped == {
        "closed": 1
    }


def test_sending_on_a_closed_connection_reconnects_and_queues_the_message() -> None:
    story = Story()
    story.net.close(S, 0, 1)
    story.run(2 * S)
    story.send(3 * S, 0, 1, "m")
    there = 3 * S + MS + 1  # after the message that made it dial would have come
    assert story.run(4 * S) == [
        (there, 1, 0, "connected"),
        (there + MS, 0, 1, "connected"),
        (there + 2 * MS, 1, 0, "m"),
    ]
    story.send(5 * S, 1, 0, "back")
    assert story.run(6 * S) == [(5 * S + MS, 0, 1, "back")]
    assert not any(
        lane.connection for lane in story.net.all_lanes()
    )  # an ordinary connection again


@pytest.mark.parametrize(
    "heal_ms, dial_ms",
    [
        (500, 1016),
        (1017, 2040),
        (2040, 2040),
        (2041, 3064),
        (4500, 5112),
        (5113, 7128),
        (8000, 11_288),
        (11_289, 19_480),
        (100_000, 134_168),
        (135_000, 199_704),
        (200_000, 265_240),
    ],
)
def test_syn_retries_are_1_second_apart_five_times_and_then_back_off_exponentially(
    heal_ms: int, dial_ms: int
) -> None:
    story = Story()
    story.net.close(S - 10 * MS, 0, 1)
    cut = story.begin(S, shape="0|1,2")
    story.net.connect(S, 0, 1)
    story.end(S + heal_ms * MS, cut)
    story.run(S + dial_ms * MS - 1)
    assert [what for *_, what in story.arrived] == ["disconnected"]
    assert story.run(1000 * S) == [
        (S + dial_ms * MS + MS, 1, 0, "connected"),
        (S + dial_ms * MS + 2 * MS, 0, 1, "connected"),
    ]


def test_a_connection_attempt_needs_both_directions_of_the_link() -> None:
    story = Story()
    story.net.close(MS, 0, 1)
    story.run(S - 1)
    cut = story.begin(S, shape="one-way")
    story.net.connect(2 * S, 0, 1)
    assert story.run(50 * S) == []
    story.end(50 * S, cut)
    assert [what for *_, what in story.run(100 * S)] == ["connected", "connected"]


def test_closing_cancels_a_pending_connection_attempt() -> None:
    story = Story()
    story.net.close(MS, 0, 1)
    story.run(S - 1)
    cut = story.begin(S, shape="0|1,2")
    story.send(2 * S, 0, 1, "queued")
    story.net.close(3 * S, 0, 1)
    story.end(4 * S, cut)
    assert story.run(100 * S) == [] and story.net.dropped == {"closed": 1}


def test_closing_during_a_partition_leaves_the_peer_half_open_until_a_reset() -> None:
    story = Story("drop")  # no retransmission of the FIN here
    cut = story.begin(S, shape="0|1,2")
    story.net.close(2 * S, 0, 1)
    story.end(3 * S, cut)
    assert story.run(4 * S) == []
    story.send(5 * S, 1, 0, "into the half-open connection")
    assert story.run(6 * S) == [(5 * S + 2 * MS, 1, 0, "disconnected")]
    assert story.net.dropped == {"closed": 1}
    story.send(7 * S, 1, 0, "dials")
    assert [what for *_, what in story.run(8 * S)] == ["connected", "connected", "dials"]


def test_a_partition_that_blocks_the_fin_leaves_the_peer_half_open() -> None:
    story = Story()
    story.net.close(S, 0, 1)
    cut = story.begin(S + MS // 2, shape="0|1,2")
    story.send(2 * S, 1, 0, "on what it takes for open")
    story.end(3 * S, cut)
    assert [what for *_, what in story.run(100 * S)] == ["disconnected"] and story.net.dropped == {
        "closed": 1
    }


def test_after_heal_a_half_open_connection_is_reset_by_the_next_retransmission() -> None:
    """RFC 5681, 3.1: after a time-out the window is one segment, so that what is written after heal
    waits behind what is unanswered."""
    story = Story()
    cut = story.begin(S, shape="0|1,2")
    story.send(2 * S, 1, 0, "old")
    story.net.crash(3 * S, 0, True, cut)  # its sockets are gone, and nobody hears of it
    story.net.restart(4 * S, 0)
    story.end(9 * S, cut)
    story.send(9 * S + MS, 1, 0, "new")
    again = retransmission_at(2 * S, 9 * S, story.net.rto_us, alone=True)
    assert again > 10 * S
    assert story.run(100 * S) == [(again + 2 * MS, 1, 0, "disconnected")]
    assert story.net.dropped == {"closed": 2}


def test_tcp_gives_up_retransmitting_after_924_6_seconds() -> None:
    story = Story()
    story.begin(S, shape="0|1,2")
    story.send(2 * S, 0, 1, "m")
    story.send(3 * S, 0, 1, "n")
    assert story.run(2 * S + GIVE_UP_US - 1) == []
    assert story.run(2 * S + GIVE_UP_US) == [(2 * S + 924_600 * MS, 0, 1, "disconnected")]
    assert story.net.dropped == {"closed": 2}


def test_a_heal_after_the_last_retransmission_does_not_save_the_connection() -> None:
    story = Story()
    cut = story.begin(S, shape="0|1,2")
    story.send(S, 0, 1, "m")
    story.end(S + 900 * S, cut)  # the 15th and last try was at 804.6 s
    assert story.run(1500 * S)[:1] == [(S + GIVE_UP_US, 0, 1, "disconnected")]


@pytest.mark.parametrize("alone", [True, False])
def test_a_30_second_tcp_user_timeout_fires_as_measured_on_linux_6_18(alone: bool) -> None:
    """Sniffed: 30.24 to 30.46 s after the sending, whether a second segment followed or not; never
    before its time, whenever the host booted."""
    ends = [abandoned_at(0, 30 * S, 200_200, boot * 7 * MS, alone) for boot in range(400)]
    assert (
        30 * S + 200_200 <= min(ends)
        and 30.2 * S < min(ends) < 30.26 * S
        and 30.44 * S < max(ends) < 30.48 * S
    )


def test_tcp_user_timeout_fires_without_waiting_for_the_next_retransmission() -> None:
    """Retransmissions .2, .6, 1.4, 3, 6.2 s after the sending: the next would come at 13 s. A
    time-out of 8 s ends at 8.2 s and a grain."""
    assert 8.2 * S <= abandoned_at(0, 8 * S, 200 * MS) <= 8.2 * S + 300 * MS
    assert [retransmission_at(0, at * S) // S for at in (7, 9)] == [13, 13]


def test_the_retransmission_timeout_is_rounded_up_to_204_ms_before_doubling() -> None:
    """Linux keeps it in jiffies of 4 ms. `ss` on a Linux 6.18: rto 204, 408, ... 6528 ms; sent into
    a cut of 10 s, read 13.2 s after the sending."""
    back = [retransmission_at(0, 10 * S, 200_200, boot * 7 * MS) for boot in range(400)]
    assert 13 * S < min(back) < 13.2 * S < max(back) < 13.4 * S  # 12.96 to 13.22 from 200.2 ms


@pytest.mark.parametrize("alone, ends_ms", [(True, 508), (False, 512)])
def test_the_timeout_after_a_loss_probe_is_as_long_as_the_first_timeout(
    alone: bool, ends_ms: int
) -> None:
    """Of .3 s from 204 ms on (jiffy 51): lone, the next timer is of 200 ms, to 408, and the last of
    96, to 508; else one of 300 ms, 75 jiffies, which ends at a multiple of 8 of them."""
    assert abandoned_at(0, 300 * MS, 200 * MS, alone=alone) == ends_ms * MS


def with_user_timeout(seconds: int) -> Story:
    story = Story()
    story.net.sockets.user_timeout = seconds * S
    return story


def test_tcp_user_timeout_disconnects_the_sender_and_drops_its_queued_data() -> None:
    story = with_user_timeout(30)
    story.begin(S, shape="0|1,2")
    story.send(2 * S, 0, 1, "m")
    story.send(3 * S, 0, 1, "n")
    ended = abandoned_at(2 * S, 30 * S, 200 * MS, alone=True)
    assert story.run(ended - 1) == []
    assert story.run(100 * S) == [(ended, 0, 1, "disconnected")]
    assert story.net.dropped == {"closed": 2}


@pytest.mark.parametrize(
    "timeout, news", [(30, (32.2, 0, 1, "disconnected")), (60, (52, 1, 0, "m"))]
)
def test_tcp_user_timeout_fires_despite_a_heal_if_no_retransmission_is_due_earlier(
    timeout: int, news: tuple[float, int, int, str]
) -> None:
    """Retransmissions come 25.6 and 51.2 s after the first time-out: healed 29 s after the sending,
    a time-out of 30 s ends the connection before the next."""
    story = with_user_timeout(timeout)
    cut = story.begin(S, shape="0|1,2")
    story.send(2 * S, 0, 1, "m")
    story.end(31 * S, cut)
    ((at, *what),) = story.run(200 * S)
    assert (news[0] * S <= at < (news[0] + 4) * S, *what) == (True, *news[1:])


def test_tcp_user_timeout_counts_from_the_first_unacknowledged_segment() -> None:
    story = with_user_timeout(30)
    story.begin(S, shape="one-way")  # acknowledgements of 0 -> 1 travel 1 -> 0, which is cut
    story.send(2 * S, 0, 1, "arrives")
    story.send(20 * S, 0, 1, "does not")
    ended = abandoned_at(2 * S, 30 * S, 200 * MS, alone=True)
    assert story.run(100 * S) == [(2 * S + MS, 1, 0, "arrives"), (ended, 0, 1, "disconnected")]


# ---- crashes -------------------------------------------------------------------------------------
def test_peers_of_a_crashed_process_notice_at_once() -> None:
    story = Story()
    story.begin(S, kind="crash-process", nodes=(1,))
    assert story.run(2 * S) == [(S + MS, 0, 1, "disconnected"), (S + MS, 2, 1, "disconnected")]
    assert story.node_faults == [(S, 1, "crash-process")]


def test_a_crashed_host_is_unresponsive_until_its_restart_and_then_sends_a_reset() -> None:
    story = Story()
    crash = story.begin(S, kind="crash-host", nodes=(1,))
    story.send(2 * S, 0, 1, "m")
    assert story.run(10 * S) == []
    story.end(10 * S, crash)
    again = 15_360 * MS
    assert story.run(20 * S) == [(again + 2 * MS, 0, 1, "disconnected")]
    assert story.touched(crash) == {"delayed": 1} and story.net.dropped == {"closed": 1}


def test_a_host_crash_loses_data_buffered_during_a_partition() -> None:
    story = Story()
    cut = story.begin(S, shape="0|1,2")
    story.send(2 * S, 0, 1, "still in its buffer")
    story.begin(3 * S, kind="crash-host", nodes=(0,))
    story.end(4 * S, cut)
    assert story.run(100 * S) == [] and story.net.dropped == {"closed": 1}


def test_a_reconnect_from_a_restarted_host_drops_pending_retransmissions() -> None:
    story = Story()
    crash = story.begin(S, kind="crash-host", nodes=(1,))
    story.send(2 * S, 0, 1, "to its former life")
    story.end(10 * S, crash)  # next try of the segment: 15.4 s
    story.net.connect(10 * S + MS, 1, 0)
    assert [what for *_, what in story.run(100 * S)] == [
        "connected",
        "connected",
    ] and story.net.dropped == {"closed": 1}


def test_a_process_crash_loses_incoming_messages_but_not_those_already_sent() -> None:
    story = Story()
    story.send(S - 300, 0, 1, "to")
    story.send(S - 300, 1, 2, "from")
    crash = story.begin(S, kind="crash-process", nodes=(1,))
    assert [(dst, what) for _, dst, _, what in story.run(2 * S)] == [
        (2, "from"),
        (0, "disconnected"),
        (2, "disconnected"),
    ]
    assert story.touched(crash) == {"dropped": 1} and story.net.dropped == {"crashed": 1}


def test_connecting_to_a_crashed_process_is_refused() -> None:
    story = Story()
    crash = story.begin(S, kind="crash-process", nodes=(1,))
    story.run(2 * S)
    story.send(3 * S, 0, 1, "m")
    assert story.run(4 * S) == [(3 * S + 2 * MS, 0, 1, "refused")]
    story.end(5 * S, crash)
    story.net.connect(6 * S, 0, 1)
    assert [what for *_, what in story.run(7 * S)] == ["connected", "connected"]


def test_a_partitioned_peer_learns_of_a_process_crash_after_the_heal() -> None:
    story = Story()
    cut = story.begin(S, shape="0|1,2")
    story.begin(2 * S, kind="crash-process", nodes=(1,))
    assert [(dst, what) for _, dst, _, what in story.run(5 * S)] == [(2, "disconnected")]
    story.end(5 * S, cut)
    assert [(dst, what) for _, dst, _, what in story.run(30 * S)] == [(0, "disconnected")]


# ---- loss and duplication ------------------------------------------------------------------------
def test_datagrams_are_lost_and_duplicated_at_the_configured_rates() -> None:
    story = Story("drop", "datagram", loss=0.1, duplication=0.2)
    for i in range(4000):
        story.send(S + i * MS, 0, 1, str(i))
    arrived = story.run(100 * S)
    lost, doubled = story.net.dropped["loss"], len(arrived) - len({what for *_, what in arrived})
    assert 330 < lost < 470 and 0.18 < doubled / (4000 - lost) < 0.22
    assert len({what for *_, what in arrived}) == 4000 - lost


def test_a_lost_tcp_segment_causes_head_of_line_blocking() -> None:
    story = Story(loss=0.1)
    for i in range(1000):
        story.send(S + i * MS, 0, 1, str(i))
    arrived = story.run(100 * S)
    assert [what for *_, what in arrived] == [str(i) for i in range(1000)]  # all, and in order
    assert (
        sum(at > S + i * MS + MS for i, (at, *_) in enumerate(arrived)) > 500
        and story.net.dropped == {}
    )


def test_each_further_loss_of_a_segment_doubles_the_retransmission_timeout() -> None:
    story = Story(loss=0.5)
    for i in range(60):
        story.send((1 + 30 * i) * S, 0, 1, "m")
    late = {(due - MS) % (30 * S) - S for due, *_ in story.run(2000 * S)}
    assert (
        {0, 200 * MS, 600 * MS, 1400 * MS}
        <= late
        <= {200 * MS * (2**losses - 1) for losses in range(8)}
    )


def test_the_delay_under_extreme_packet_loss_is_bounded() -> None:
    story = Story(loss=0.9)
    story.send(S, 0, 1, "m")
    assert story.run(4000 * S)[0][0] < S + 2 * GIVE_UP_US


# ---- the agenda ----------------------------------------------------------------------------------
def test_a_flapping_partition_alternates_between_blocked_and_healed() -> None:
    story = Story("drop")
    flap = story.begin(10 * S, shape="flapping", period_us=2 * S)
    for second in range(10, 18):
        story.send(second * S + 500 * MS, 1, 0, str(second))
    story.end(18 * S, flap)
    story.send(30 * S, 1, 0, "30")
    story.run(40 * S)
    assert [what for *_, what in story.arrived] == ["12", "13", "16", "17", "30"]


def test_repeated_partitions_do_not_accumulate_events_in_the_queue() -> None:
    """Each stopped message leaves word for a quarter of an hour later, when it would be given up."""
    story = Story("tcp", end=2000 * S)
    for second in range(1, 40):
        fault = story.begin(second * S, shape="0|1,2")
        story.send(second * S + 1, 1, 0, str(second))
        story.end(second * S + 100 * MS, fault)
        assert sum(event[1] < 0 for event in story.queue) <= 2
    assert len(story.run(60 * S)) == 39


def test_a_triggered_fault_starts_a_lookahead_interval_after_its_trigger() -> None:
    queue: list[Any] = []
    fault = Fault(shape="isolate-leader", at_us=5 * S, for_us=S, on_role="leader")
    scenario = Scenario(
        policy="abd", nodes=3, link=Link(latency=Constant(MS)), faults=(fault,), duration_us=30 * S
    ).resolved()
    story = Story()
    story.queue, story.net = queue, Network(scenario, 1, queue)
    story.run(S)
    story.net.report_role_exit_or_sync(S, 1, "leader")  # not armed yet
    story.run(6 * S)
    assert story.net.fault_windows == []
    story.net.report_role_exit_or_sync(7 * S, 1, "follower")
    story.net.report_role_exit_or_sync(7 * S, 2, "leader")
    story.net.report_role_exit_or_sync(7 * S + 1, 1, "leader")  # leads when it happens
    story.run(20 * S)
    (window,) = story.net.fault_windows
    assert (window.at, window.until, window.groups) == (7 * S + MS, 8 * S + MS, ((1,), (0, 2)))


def test_a_leader_fault_without_a_known_leader_uses_node_0_and_adds_a_note() -> None:
    story = Story()
    story.begin(S, shape="isolate-leader")
    story.begin(S, shape="halves")
    assert [window.note for window in story.net.fault_windows] == [
        "no leader announced: node 0 taken",
        "",
    ]


def test_the_trace_records_whether_each_message_arrived_or_was_dropped() -> None:
    queue: list[Any] = []
    scenario = Scenario(
        policy="abd",
        nodes=3,
        link=Link(latency=Constant(MS)),
        cut_mode="drop",
        trace_us=(2 * S, 3 * S),
        duration_us=30 * S,
    ).resolved()
    story = Story()
    story.queue, story.net = queue, Network(scenario, 1, queue)
    story.send(S, 0, 1, "before the traced window")
    story.send(2 * S, 0, 1, "m")
    story.begin(2 * S + 500, shape="0|1,2")
    story.send(2 * S + 600, 1, 2, "n", kind=1)
    story.run(20 * S)
    assert [
        (e.sent, e.src, e.dst, e.kind, e.arrived, e.dropped) for e in story.net.traced_messages()
    ] == [
        (2 * S, 0, 1, "write", None, "cut"),
        (2 * S + 600, 1, 2, "ack", 2 * S + 1600, None),
    ]
