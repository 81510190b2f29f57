"""Connections with names: each is dialled, cut, closed and lost by itself."""

import os
from typing import Any

import pytest
from support.connection_policy import Caller, TextMessage, call_on_node
from support.contention import contended

from capray.replica.testing import FakeLink

MS, S = 1_000, 1_000_000


@pytest.fixture
def link() -> FakeLink:
    """Two nodes, 1 ms apart, with a connection "feed" beside the usual one, since 2 ms."""
    link = FakeLink(Caller, nodes=2, latency_us=MS)
    call_on_node(link, 0, 1, "connect_named", "feed")
    link.run(5 * MS)
    assert link.replica(1).heard == [(MS, "connected", 0, "feed")]
    assert link.replica(0).heard == [(2 * MS, "connected", 1, "feed")]
    for node in (0, 1):
        link.replica(node).heard.clear()
    return link


from capray import simulate
from capray.policies.rdbms.replica import Rdbms
from capray.replica import Replica, Request
from capray.simulation.trial import Trial
from capray.simulation.windowed import simulate_in_windows


def test_a_named_connection_is_opened_by_its_first_send() -> None:
    link = FakeLink(Caller, nodes=2, latency_us=MS)
    call_on_node(link, 1, 0, "send_named", "bus", TextMessage("hello"))
    call_on_node(link, 1, 0, "send", TextMessage("on the usual one"))
    link.run(9 * MS)
    assert link.replica(0).heard == [
        (MS, "connected", 1, "bus"),
        (MS, "on the usual one"),
        (3 * MS, "hello"),
    ]


def test_a_connection_attempt_is_retried_if_a_partition_drops_the_reply() -> None:
    link = FakeLink(Caller, nodes=2, latency_us=MS)
    call_on_node(link, 0, 1, "connect_named", "feed")
    link.run(MS + MS // 2)  # node 1 has answered
    link.cut([[0], [1]])
    link.run(5 * MS)
    link.crash(1)
    link.run(9 * MS)
    link.heal()
    link.run(S)
    assert [about for _, *about in link.replica(0).heard if about[-1]] == [
        ["disconnected", 1, "feed"]
    ]


def test_closing_a_named_connection_leaves_other_connections_open(link: FakeLink) -> None:
    call_on_node(link, 1, 0, "close_named", "feed")
    call_on_node(link, 1, 0, "send", TextMessage("still here"))
    link.run(9 * MS)
    assert sorted(link.replica(0).heard) == [
        (6 * MS, "disconnected", 1, "feed"),
        (6 * MS, "still here"),
    ]


def test_data_held_on_a_connection_does_not_block_other_connections(link: FakeLink) -> None:
    link.cut([[0], [1]])
    call_on_node(link, 0, 1, "send_named", "feed", TextMessage("held"))
    link.run(S)
    call_on_node(link, 0, 1, "close_named", "feed")  # The closed socket still sends what it held.
    call_on_node(link, 0, 1, "send", TextMessage("held too"))
    link.heal()
    link.run(2 * S)
    texts = [one[1:] for one in link.replica(1).heard]
    assert sorted(texts, key=str) == [("disconnected", 0, "feed"), ("held too",), ("held",)]
    assert texts.index(("held",)) < texts.index(("disconnected", 0, "feed"))


def test_a_process_crash_closes_all_connections_and_refuses_new_connections(link: FakeLink) -> None:
    link.crash(1)
    link.run(10 * MS)
    call_on_node(link, 0, 1, "connect_named", "feed")
    link.run(20 * MS)
    assert sorted(link.replica(0).heard) == [
        (6 * MS, "disconnected", 1, ""),
        (6 * MS, "disconnected", 1, "feed"),
        (12 * MS, "disconnected", 1, "feed"),
    ]


class Feeder(Caller):
    """Sends a word a second on a connection of its own, and dials it again when it is lost."""

    def on_start(self) -> None:
        self.tick()

    def on_restart(self, journal: list[Any]) -> None:
        self.tick()

    def tick(self) -> None:
        for peer in range(self.nodes):
            if peer != self.node:
                self.send_named(peer, f"feed of {self.node}", TextMessage(str(self.now)))
        self.later(300 * MS, self.tick)

    def on_request(self, request: Request) -> None:
        self.reply(request.id, "ok")

    def on_message(self, src: int, message: Any) -> None:
        self.applied(f"k{src}", message.text, (self.now,))


@pytest.mark.parametrize("link", ["lan", "wan-3dc"])
@pytest.mark.parametrize("placement", ["beside", "outside"])
def test_named_connections_give_the_same_digest_on_sequential_and_windowed_engines(
    link: str, placement: str
) -> None:
    scenario = contended(
        {
            "policy": f"{__name__}:Feeder",
            "nodes": 4,
            "duration": "30s",
            "link": link,
            "workload": {"rate": 0, "client_placement": placement},
            "trace": ["0s", "30s"],
            "faults": [
                {"shape": "0|1,2,3", "at": "3s", "for": "4s"},
                {"kind": "crash-process", "nodes": [1], "at": "9s", "for": "2s"},
                {"kind": "crash-host", "nodes": [2], "at": "13s", "for": "5s"},
                {"shape": "one-way", "at": "15s", "for": "6s"},
            ],
        }
    )
    record = simulate(scenario, 4)
    assert record.digest() == simulate_in_windows(scenario, 4).digest()
    assert all(fault.touched for fault in record.faults)


def test_an_abandoned_connection_attempt_produces_no_event() -> None:
    link = FakeLink(Caller, nodes=2, latency_us=MS)
    for effect in ("close", "connect", "close", "connect"):
        call_on_node(link, 0, 1, effect)
    link.run(S)
    assert [one[1] for one in link.replica(0).heard] == ["connected"]


def test_concurrent_requests_all_reach_a_restarted_server() -> None:
    link = FakeLink(Rdbms, 3)
    link.run(S)
    link.crash(0)
    link.run(2 * S)
    link.restart(0)
    link.run(5 * S)
    asked = [link.request(1, "read", key) for key in ("a", "b", "c")]
    assert [link.wait(one).outcome for one in asked] == ["ok"] * 3


class Source(Replica):
    """Node 0 feeds node 1 once a second on a connection that node 1 dials; a new one begins with all."""

    name = "source"
    MESSAGES = (TextMessage,)

    def on_start(self) -> None:
        self.got: list[str] = []
        if self.node:
            self.connect_named(0, "feed")
        else:
            self.later(S, self.feed)

    def on_restart(self, journal: list[Any]) -> None:
        self.on_start()

    def feed(self) -> None:
        self.send_named(1, "feed", TextMessage("more"))
        self.later(S, self.feed)

    def on_connected(self, peer: int, name: str = "") -> None:
        if not self.node:
            self.send_named(1, "feed", TextMessage("all"))

    def on_disconnected(self, peer: int, name: str = "") -> None:
        """The new connection says so, too."""

    def on_message(self, src: int, message: Any) -> None:
        self.got.append(message.text)


def test_data_sent_on_a_stale_connection_after_a_pause_is_lost() -> None:
    """Its peer's host died and came back meanwhile: the old socket is answered with a reset."""
    faults = [
        {"kind": "pause", "nodes": [0], "at": "2500ms", "for": "3s"},
        {"kind": "crash-host", "nodes": [1], "at": "3s", "for": "1s"},
    ]
    load = {"rate": 0}
    raw = {"policy": f"{__name__}:Source", "nodes": 2, "duration": "8s", "workload": load}
    trial = Trial(contended({**raw, "faults": faults}), 1)
    trial.advance(8 * S)
    assert trial.nodes[1].replica.got[:2] == ["all", "more"]


@pytest.mark.extended
@pytest.mark.parametrize("seed", [0, 3, 7] if os.environ.get("CAPRAY_FULL") else [3])
def test_retransmissions_inside_a_lookahead_window_keep_the_sequential_digest(seed: int) -> None:
    """A client's closed socket sends again at once where the path is open: before what others send
    later in that window."""
    cut = {"shape": "leader|rest", "at": "609ms", "for": "6s", "period": "939ms"}
    raw = {
        "policy": "patroni",
        "nodes": 3,
        "duration": "8s",
        "quiet": "1s",
        "workload": {"rate": 80},
        "link": {"floor": "60ms", "latency": {"shape": "exponential", "mean": "9ms"}},
        "faults": [cut],
    }
    scenario = contended(raw)
    assert simulate(scenario, seed).digest() == simulate_in_windows(scenario, seed).digest()
