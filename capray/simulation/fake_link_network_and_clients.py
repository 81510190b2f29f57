"""The network and the clients that `FakeLink` (fake_link.py) puts into a trial.

These subclasses ask the `FakeLink`, here called `link`, for each message's latency and loss, and
report events to its transcript. They are in a separate module because they must be compiled
together with their base classes, whereas `FakeLink` stays plain Python.
"""

from typing import Any

from capray.record.record import Operation
from capray.scenario.scenario import Scenario
from capray.simulation.events import DELIVERY, Delivery, Entry
from capray.simulation.net.lane import Lane
from capray.simulation.net.network import Network
from capray.simulation.nodes.client import Client


class ScriptedNetwork(Network):
    """A network that lets a test decide each message's latency and loss."""

    def __init__(self, scenario: Scenario, seed: int, queue: list[Entry], link: Any) -> None:
        super().__init__(scenario, seed, queue)
        self.link = link
        self.dropping: set[tuple[int, int]] = set()  # Blocked links that drop instead of holding.
        self.invalidate_fast_paths()

    def send(
        self, t: int, src: int, counter: int, dst: int, body: Any, kind: int, size: int
    ) -> None:
        """Send a message with the latency and loss that the test has chosen."""
        body = self.link.through_messagepack(body)
        due = t + int(self.link.latency(src, dst, body))
        message = Delivery(due, dst, DELIVERY, src, counter, body, kind, t, size)
        if self.link.loses(src, dst, body):
            self.drop(message, "loss")
        else:
            self._send_slow_path(message, self.lane_of_message(message))

    def invalidate_fast_paths(self) -> None:
        """Make the network check every message against the faults, for the rest of the test.

        In a normal trial, messages on healthy links skip those checks (the fast path).
        """
        self.slow_path_only = True

    def report_role_exit_or_sync(self, t: int, node: int, name: str) -> None:
        """Add a node's new role to the test's text log, and inform the simulated network."""
        self.link.note(f"{node} becomes {name}")
        super().report_role_exit_or_sync(t, node, name)

    def close(self, t: int, src: int, dst: int, name: str = "") -> None:
        """Close one end of a connection, and note that in the test's text log if it was open."""
        if self.tcp:
            connection = self.sockets.get_connection_and_disable_fast_path(src, dst, name)
            if connection.up[int(src > dst)]:
                suffix = f" ({name})" if name else ""
                self.link.note(f"{src} closes its connection with {dst}{suffix}")
        super().close(t, src, dst, name)

    def restart(self, t: int, node: int) -> None:
        """Restart a node. After a host crash, first notify the peers that its connections ended."""
        if self.tcp and self.hosts_down >> node & 1:
            peers = [(peer, "") for peer in range(self.host_count) if peer != node]
            for peer, name in [*peers, *self.sockets.named_connections_of(node)]:
                connection = self.sockets.get_connection_and_disable_fast_path(node, peer, name)
                side = int(node > peer)
                connection.up[side] = True
                self.sockets.close(t, connection, side)
        super().restart(t, node)

    def drop_or_hold(self, message: Delivery, lane: Lane) -> None:
        """Drop or delay a message on a partitioned link, as the test chose for that link."""
        if message.kind >= 0 and (lane.src, lane.dst) in self.dropping:
            self.drop(message, "cut")
        else:
            super().drop_or_hold(message, lane)

    def drop(self, message: Delivery, why: str) -> None:
        """Drop a message, and note the loss in the test's text log."""
        super().drop(message, why)
        if message.kind >= 0:
            self.link.note(f"{message.src} -x {message.dst} {message.body!r} {why}")


class ScriptedClient(Client):
    """A node's client that passes each response to the test's `FakeLink`."""

    def __init__(self, scenario: Scenario, node: int, link: Any) -> None:
        super().__init__(scenario.workload, node, scenario.nodes, 0)
        self.link = link
        self.ended: dict[int, Operation] = {}  # Completed operations by request id.

    def finish(self, now: int, request: int, outcome: str, result: Any, error: str | None) -> bool:
        """Complete an operation, and report its outcome to the `FakeLink`."""
        in_time = super().finish(now, request, outcome, result, error)
        if in_time:
            self.ended[request] = self.history[-1]
            outcome = self.history[-1].type
        self.link.answered(self.node, request, outcome, result, error)
        return in_time
