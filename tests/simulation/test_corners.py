"""Where faults meet: two of a kind at once, one as another ends, and what a process does not know yet."""

from typing import Any

import pytest
from support.connection_policy import Caller, TextMessage, call_on_node
from support.contention import contended

from capray.replica.testing import FakeLink
from capray.simulation.trial import Trial

MS, S = 1_000, 1_000_000
EVERY = 300 * MS


class Talker(Caller):
    """Sends a word every 300 ms to each peer, on their usual connection."""

    def on_start(self) -> None:
        self.tick()

    def on_restart(self, journal: list[Any]) -> None:
        self.tick()

    def tick(self) -> None:
        for peer in range(self.nodes):
            if peer != self.node:
                self.send(peer, TextMessage(f"at {self.now // MS} ms"))
        self.later(EVERY, self.tick)


class Monologue(Talker):
    """Only node 0 says anything."""

    def tick(self) -> None:
        if not self.node:
            super().tick()


class Leaver(Monologue):
    """Node 2 closes its connection with node 0, then node 1 does, to which node 0 goes on talking."""

    def on_start(self) -> None:
        if self.node:
            self.later((2_650 if self.node == 1 else 1_000) * MS, self.close, 0)
        super().on_start()

    def send(self, dst: int, message: Any) -> None:
        if dst == 1:
            super().send(dst, message)


class Question(TextMessage, frozen=True):
    client = True


class Asker(Monologue):
    """As a client's machine does, whose connection is another."""

    MESSAGES = (TextMessage, Question)

    def tick(self) -> None:
        if not self.node:
            self.send_all((1,), Question("?"))
            self.later(EVERY, self.tick)


class NamedAsker(Asker):
    """The same, on a connection of that client's own."""

    def tick(self) -> None:
        if not self.node:
            self.send_named(1, "own", Question("?"))
            self.later(EVERY, self.tick)


class Dialler(Talker):
    """Closes its connections, and dials anew."""

    def tick(self) -> None:
        if not self.node:
            self.close(1)
            self.connect(1)
            self.later(EVERY, self.tick)


class Closer(Caller):
    """Node 0 closes its connection once; node 1 dials when it is back."""

    def on_start(self) -> None:
        if not self.node:
            self.later(2_700 * MS, self.close, 1)

    def on_restart(self, journal: list[Any]) -> None:
        self.connect(0)


class Joiner(Talker):
    member_changes = ("add",)

    def on_join(self, wiped: bool) -> None:
        self.tick()


class Impatient(Talker):
    @classmethod
    def user_timeout_us(cls, settings: Any) -> int:
        return 5 * S


class Writer(Caller):
    """Writes what it is asked to."""

    def on_request(self, request: Any) -> None:
        self.persist(request.value)


def trial(policy: type[Caller], *faults: dict[str, Any], nodes: int = 2, **more: Any) -> Trial:
    """With the policy's own traffic alone."""
    raw = {"policy": f"{__name__}:{policy.__name__}", "nodes": nodes, "duration": "30s", **more}
    return Trial(contended({**raw, "workload": {"rate": 0}, "faults": list(faults)}), 1)


def lasting(kind: str, first: float, last: float, **more: Any) -> dict[str, Any]:
    return {"kind": kind, "nodes": [0], "at": f"{first}s", "for": f"{last - first:g}s", **more}


def news(trial: Trial, node: int) -> list[tuple[float, str]]:
    """What a node has heard of its connections, at which second."""
    heard: Any = trial.nodes[node].replica
    return [(at / S, what) for at, what, *about in heard.heard if about]


def words_at(trial: Trial, node: int) -> list[int]:
    """When a node has heard words, since its process runs."""
    heard: Any = trial.nodes[node].replica
    return [at for at, *what in heard.heard if len(what) == 1]


@pytest.mark.parametrize("other", [(2, 5), (3, 5), (0.5, 4.5)])
def test_a_disk_stays_full_until_the_last_overlapping_fault_ends(
    other: tuple[float, float],
) -> None:
    run = trial(Writer, lasting("disk-full", 1, 3), lasting("disk-full", *other))
    run.advance(4 * S)
    run.nodes[0].call(4 * S, "write", "x", 1)
    run.advance(4 * S + MS)
    assert not run.nodes[0].up
    run.advance(6 * S)
    assert run.nodes[0].up


def test_a_pause_may_begin_as_a_crash_ends() -> None:
    run = trial(Talker, lasting("crash-process", 1, 3), lasting("pause", 3, 5))
    run.advance(4 * S)
    assert run.nodes[0].up and run.nodes[0].paused


@pytest.mark.parametrize("policy", [Talker, Dialler])
def test_a_process_that_crashes_as_its_pause_ends_does_not_reconnect(policy: type[Caller]) -> None:
    run = trial(policy, lasting("pause", 2, 3), lasting("crash-process", 3, 5))
    run.advance(4 * S)
    assert news(run, 1)[-1][1] == "disconnected"


def test_a_joining_node_gets_no_disconnect_event() -> None:
    run = trial(Joiner, {"kind": "add", "nodes": [2], "at": "1s"}, nodes=3)
    run.advance(5 * S)
    assert {what for _, what in news(run, 2)} == {"connected"}


def test_a_peer_unaware_of_a_reconnect_sends_on_and_closes_the_old_connection() -> None:
    """What the peer sends meanwhile goes to the old connection; and that is what it closes."""
    link = FakeLink(Caller, nodes=2, latency_us=MS)
    call_on_node(link, 0, 1, "close")
    call_on_node(link, 0, 1, "connect")
    link.run(MS // 2)
    call_on_node(link, 1, 0, "send", TextMessage("into the old one"))
    call_on_node(link, 1, 0, "close")
    link.run(9 * MS)
    call_on_node(link, 1, 0, "send", TextMessage("into the new one"))
    link.run(S)
    assert [what for _, what, *_ in link.replica(1).heard] == ["connected"]
    assert [what for _, what, *_ in link.replica(0).heard] == ["connected", "into the new one"]


def test_data_sent_at_the_instant_a_restarted_host_reconnects_is_lost() -> None:
    """Its peer, which sends at that instant, takes the connection of before the crash for open."""
    run = trial(Talker, lasting("crash-host", 1, 2.1))
    run.advance(3 * S)
    assert words_at(run, 0)[0] > 2_100 * MS + EVERY


def test_a_crash_during_a_reconnect_also_closes_the_new_connection() -> None:
    link = FakeLink(Caller, nodes=2, latency_us=MS)
    call_on_node(link, 0, 1, "close")
    call_on_node(link, 0, 1, "connect")
    link.run(MS // 2)
    link.crash(1)
    link.run(S)
    assert link.replica(0).heard[-1][1] == "disconnected"


def test_a_connection_attempt_with_a_queued_message_is_refused_only_once() -> None:
    link = FakeLink(Caller, nodes=2, latency_us=MS)
    link.crash(1)
    link.run_for(9 * MS)
    link.replica(0).heard.clear()
    call_on_node(link, 0, 1, "send_named", "own", TextMessage("hello"))
    link.run_for(9 * MS)
    assert [what for _, what, *_ in link.replica(0).heard] == ["disconnected"]


def test_a_connection_attempt_still_fails_if_a_partition_delays_the_refusal() -> None:
    link = FakeLink(Caller, nodes=2, latency_us=100 * MS)
    link.crash(1)
    link.run_for(S)
    link.replica(0).heard.clear()
    call_on_node(link, 0, 1, "connect_named", "own")
    link.run_for(150 * MS)
    link.cut("0|1")
    link.run_for(3 * S)
    link.heal()
    link.run_for(60 * S)
    assert [what for _, what, *_ in link.replica(0).heard] == ["disconnected"]


def test_sending_to_a_peer_that_closed_reconnects_despite_another_closed_connection() -> None:
    """What is sent to a peer that has closed its end dials anew, and arrives."""
    run = trial(Leaver, nodes=3)
    run.advance(5 * S)
    assert words_at(run, 1)[-1] > 4_500 * MS


@pytest.mark.parametrize("policy", [Talker, Monologue])
@pytest.mark.parametrize("service", ["0ms", "1ms"])
def test_a_resumed_process_loses_messages_sent_on_a_dead_connection(
    service: str, policy: type[Caller]
) -> None:
    """Until it hears of that. Its peer's process has died and come back meanwhile."""
    died = lasting("crash-process", 3, 4, nodes=[1])
    run = trial(policy, lasting("pause", 2.5, 5), died, service=service)
    run.advance(6 * S)
    words = words_at(run, 1)
    assert [at for at in words if at < 5 * S + EVERY] == [] and words


def test_a_resumed_client_uses_a_separate_connection_and_loses_no_messages() -> None:
    run = trial(Asker, lasting("pause", 2.5, 5), lasting("crash-process", 3, 4, nodes=[1]))
    run.advance(6 * S)
    assert words_at(run, 1)[0] < 5 * S + EVERY


def test_a_resumed_client_loses_messages_sent_on_a_dead_named_connection() -> None:
    run = trial(NamedAsker, lasting("pause", 2.5, 5), lasting("crash-process", 3, 4, nodes=[1]))
    run.advance(6 * S)
    assert words_at(run, 1)[0] >= 5 * S + EVERY


def test_a_close_by_a_resumed_process_affects_only_the_dead_connection() -> None:
    run = trial(Closer, lasting("pause", 2.5, 5), lasting("crash-process", 3, 4, nodes=[1]))
    run.advance(9 * S)
    assert news(run, 1)[-1][1] == "connected"


def test_a_process_restarted_after_a_pause_does_not_inherit_stale_connections() -> None:
    died = lasting("crash-process", 3, 4, nodes=[1])
    run = trial(
        Monologue,
        lasting("pause", 2.5, 5),
        died,
        lasting("crash-process", 5.0005, 6),
        service="1ms",
    )
    run.advance(9 * S)
    assert words_at(run, 1)


def test_a_tcp_reset_is_blocked_by_an_asymmetric_partition_in_its_direction() -> None:
    cut = {"links": ["1>0"], "at": "1950ms", "for": "8s"}
    run = trial(Talker, cut, lasting("crash-process", 2, 3, nodes=[1]))
    run.advance(10 * S)
    assert news(run, 0) == []
    run.advance(20 * S)
    assert news(run, 0)


def test_a_peer_crash_behind_a_partition_does_not_change_the_connection_timeout() -> None:
    cut = {"shape": "0|1", "at": "1s", "for": "20s"}
    for more in (), (lasting("crash-process", 5, 6, nodes=[1]),):
        run = trial(Impatient, cut, *more)
        run.advance(20 * S)
        assert [(round(at), what) for at, what in news(run, 0)][:1] == [(6, "disconnected")]


def test_a_paused_process_handles_no_messages_until_resumed() -> None:
    run = trial(Caller, lasting("pause", 1, 2), service="50ms")
    run.advance(S - 1)
    for number in range(20):
        run.nodes[1].replica.send(0, TextMessage(str(number)))
    run.nodes[1].apply_effects(S - MS, run.nodes[1].replica.effects)
    run.advance(9 * S)
    heard: Any = run.nodes[0].replica
    times = [at for at, _ in heard.heard]
    assert len(times) == 20 and times[0] >= 2 * S and times[-1] - times[0] == 19 * 50 * MS
