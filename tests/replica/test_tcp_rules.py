"""TCP's first retransmission timeout, and the data that a closed connection still delivers."""

import random
from collections import Counter
from typing import Any, ClassVar

import msgspec
import pytest
from support.contention import contended

from capray.replica import Message, Replica, Stream
from capray.replica.tcp import first_timeout_us
from capray.scenario.latency.distributions import Constant
from capray.scenario.links import Link
from capray.simulation.trial import simulate

S, MS = 1_000_000, 1_000
Event = tuple[int, int, str, int]  # the time, the node, what happened, and a message's send time


class Stamp(Message, frozen=True):
    sent: int


class Scripted(Replica):
    """Two nodes that send and close at given times, and log everything that they do and see."""

    name = "scripted"
    MESSAGES = (Stamp,)
    script: ClassVar[list[tuple[int, int, str]]] = []
    events: ClassVar[list[Event]] = []

    def on_start(self) -> None:
        for step, (at, node, what) in enumerate(self.script):
            if node == self.node and at > self.now:
                self.later(at - self.now, self.act, what, step)

    def on_restart(self, journal: list[Any]) -> None:
        self.on_start()

    def on_request(self, request: Any) -> None:
        self.reply(request.id, "fail", None, "no data")

    def act(self, what: str, step: int) -> None:
        self.events.append((self.now, self.node, what, 0))
        if what == "send":
            self.send(1 - self.node, Stamp(self.now))
        else:
            self.close(1 - self.node)

    def on_message(self, src: int, message: Stamp) -> None:
        self.events.append((self.now, self.node, "received", message.sent))

    def on_connected(self, peer: int, name: str = "") -> None:
        self.events.append((self.now, self.node, "connected", 0))

    def on_disconnected(self, peer: int, name: str = "") -> None:
        self.events.append((self.now, self.node, "disconnected", 0))


def run(
    script: list[tuple[int, int, str]], faults: list[Any], latency_us: int = MS, seed: int = 0
) -> list[Event]:
    Scripted.script, Scripted.events = script, []
    fields = {"nodes": 2, "duration": "130s", "workload": {"rate": 0}, "faults": faults}
    link = msgspec.to_builtins(Link(latency=Constant(latency_us)))
    simulate(contended({"policy": f"{__name__}:Scripted", "link": link, **fields}), seed)
    return Scripted.events


def partition(length: str) -> list[Any]:
    return [{"shape": "0|1", "at": "1s", "for": length}]


@pytest.mark.parametrize(("round_trip_us", "timeout_ms"), [(0, 204), (450, 204), (30 * MS, 232)])
def test_the_first_retransmission_timeout_includes_the_round_trip_time(
    round_trip_us: int, timeout_ms: int
) -> None:
    assert first_timeout_us(round_trip_us) == timeout_ms * MS


def test_delayed_acknowledgements_raise_the_timeout_as_measured() -> None:
    stream = Stream(0, "test")
    counts = Counter(first_timeout_us(450, stream) // MS for _ in range(2000))
    assert [counts[ms] / 2000 for ms in (204, 208, 212)] == pytest.approx(
        [0.68, 0.24, 0.08], abs=0.04
    )


def test_a_distant_peer_gets_its_retransmission_after_the_longer_timeout() -> None:
    """The round trip of 40 ms makes the timeout 240 ms, and the timer fires one jiffy late."""
    events = run([(S + MS, 0, "send")], partition("10ms"), latency_us=20 * MS)
    arrived = next(at for at, _, what, _ in events if what == "received")
    assert 240 * MS <= arrived - 20 * MS - S <= 248 * MS


def test_the_seventh_retransmission_falls_on_either_side_of_28_seconds_by_seed() -> None:
    script = [(S + step * 50 * MS, 0, "send") for step in range(1, 4)]
    trials = [run(script, partition("20s"), seed=seed) for seed in range(30)]
    times = [next(at for at, _, what, _ in events if what == "received") - S for events in trials]
    assert 127 * 204 * MS < min(times) < 27 * S and 28 * S < max(times) < 31 * S


@pytest.mark.parametrize(
    ("length", "seen"), [("10s", ["received", "disconnected"]), ("70s", ["disconnected"])]
)
def test_a_closed_socket_retransmits_its_data_for_102_seconds(length: str, seen: list[str]) -> None:
    """After a partition of 70 s, the next retransmission would come after about 106 s."""
    events = run([(2 * S, 0, "send"), (3 * S, 0, "close")], partition(length))
    assert [what for _, node, what, _ in events if node == 1] == seen


@pytest.mark.extended
def test_data_of_a_closed_connection_never_arrives_after_a_reconnect() -> None:
    delivered_after_close = 0
    for seed in range(300):
        draw = random.Random(seed)
        script = [
            (draw.randrange(1, 8 * S), draw.randrange(2), draw.choice(["send", "send", "close"]))
            for _ in range(12)
        ]
        kind = draw.choice(["crash-process", "crash-host"])
        at, node = f"{draw.randrange(1000, 6000)}ms", draw.randrange(2)
        fault = {"kind": kind, "nodes": [node], "at": at, "for": "300ms"}
        events = run(script, [*partition(f"{draw.randrange(500, 4000)}ms"), fault], seed=seed)
        for index, (_, receiver, what, sent) in enumerate(events):
            if what != "received":
                continue
            steps = [(node == receiver, what) for at, node, what, _ in events[:index] if at > sent]
            if (False, "close") in steps:
                delivered_after_close += 1
                assert (True, "connected") not in steps[steps.index((False, "close")) :], seed
    assert delivered_after_close > 10
