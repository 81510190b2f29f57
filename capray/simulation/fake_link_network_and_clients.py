"""The network and the clients of a trial that a test drives by hand (fake_link.py).

Decides: nothing of its own. The test, `link`, says how long a message takes, whether it is lost, and
what a cut does to it; and it is told what is lost, closed and answered. All else is as in any trial.
May not know: policies. These classes are compiled with those that they inherit from; `link` is not.
"""

from __future__ import annotations

from typing import Any

from capray.record.record import Operation
from capray.scenario.scenario import Scenario
from capray.simulation.events import DELIVERY, Delivery, Entry
from capray.simulation.net.lane import Lane
from capray.simulation.net.network import Network
from capray.simulation.nodes.client import Client


class ScriptedNetwork(Network):
    """A network that asks a test about each message."""

    def __init__(self, scenario: Scenario, seed: int, queue: list[Entry], link: Any) -> None:
        super().__init__(scenario, seed, queue)
        self.link = link
        self.dropping: set[tuple[int, int]] = set()  # links whose cut drops messages
        self.look_again()

    def post(
        self, t: int, src: int, counter: int, dst: int, body: Any, kind: int, size: int
    ) -> None:
        """Judge a message sent at `t`."""
        body = self.link.through_messagepack(body)
        due = t + int(self.link.latency(src, dst, body))
        message = Delivery(due, dst, DELIVERY, src, counter, body, kind, t, size)
        if self.link.loses(src, dst, body):
            self.drop(message, "loss")
        else:
            self._careful(message, self.lane_under(message))

    def look_again(self) -> None:
        """No message takes the short way, whatever has changed."""
        self.all_careful = True

    def announce(self, t: int, node: int, name: str) -> None:
        """A node has a new role."""
        self.link.note(f"{node} becomes {name}")
        super().announce(t, node, name)

    def close(self, t: int, src: int, dst: int, name: str = "") -> None:
        """A node closes its end of a connection."""
        if self.tcp and self.sockets.changing(src, dst, name).up[int(src > dst)]:
            self.link.note(f"{src} closes its connection with {dst}{name and f' ({name})'}")
        super().close(t, src, dst, name)

    def restart(self, t: int, node: int) -> None:
        """A process or a host is back. A host first ends the connections that it had."""
        if self.tcp and self.dead >> node & 1:
            peers = [(peer, "") for peer in range(self.n) if peer != node]
            for peer, name in [*peers, *self.sockets.names_of(node)]:
                connection, side = self.sockets.changing(node, peer, name), int(node > peer)
                connection.up[side] = True
                self.sockets.close(t, connection, side)
        super().restart(t, node)

    def stop(self, message: Delivery, lane: Lane) -> None:
        """A message meets a cut or a dead host."""
        if message.kind >= 0 and (lane.src, lane.dst) in self.dropping:
            self.drop(message, "cut")
        else:
            super().stop(message, lane)

    def drop(self, message: Delivery, why: str) -> None:
        """A message is lost."""
        super().drop(message, why)
        if message.kind >= 0:
            self.link.note(f"{message.src} -x {message.dst} {message.body!r} {why}")


class ScriptedClient(Client):
    """A node's client, which tells a test of each answer."""

    def __init__(self, scenario: Scenario, node: int, link: Any) -> None:
        super().__init__(scenario.workload, node, scenario.nodes, 0)
        self.link = link
        self.ended: dict[int, Operation] = {}  # by request

    def finish(self, now: int, request: int, outcome: str, result: Any, error: str | None) -> bool:
        """The store answered, refused, or lost the request in a crash."""
        in_time = super().finish(now, request, outcome, result, error)
        if in_time:
            self.ended[request] = self.history[-1]
            outcome = self.history[-1].type
        self.link.answered(self.node, request, outcome, result, error)
        return in_time
