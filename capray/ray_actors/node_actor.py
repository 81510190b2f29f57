"""The node actor, which runs one node of the simulated cluster in a Ray process of its own.

The actor holds that node's replica, disk and client for every trial in flight. In each turn it
receives the messages that arrive in the next window of virtual time, runs the node through the
window, and returns the messages that the node sent (`simulation/host_turn_scheduler.py`). The actor
knows nothing about other nodes or links. A watchdog stops a policy that loops forever. With the
option `nodes_per_actor`, one actor runs several nodes.
"""

from __future__ import annotations

import os
from contextlib import closing, suppress
from typing import Any

import ray

from capray.ray_actors.channels import connect_framed_socket
from capray.ray_actors.cluster.worker_code import require_source_digest
from capray.ray_actors.jobs.trial_jobs import reduce_gc_frequency
from capray.ray_actors.jobs.watchdog import Watchdog
from capray.record.record import Operation
from capray.scenario.scenario import Scenario
from capray.simulation.host_turn_scheduler import run_turn_on_node_host
from capray.simulation.windowed import NodeHost


class NodeActor:
    """A process that runs one node of the simulated cluster. `ray.remote` makes it an actor.

    Many trials run at once, and the actor keeps a separate instance of its node for each trial.
    """

    def __init__(self, title: str = "node") -> None:
        """Create a node actor that appears as `title` in Ray's dashboard and logs."""
        reduce_gc_frequency()
        self.title = title
        # The actor does not inherit from NodeHost, because Ray cannot call compiled methods, and
        # wraps every other method for tracing, which costs several microseconds per call.
        self.host = NodeHost()
        self.hosted = self.host.hosted
        self.turns = 0
        self.watchdog = Watchdog(progress=lambda: self.turns)

    def __repr__(self) -> str:
        return self.title or "node"

    def ray_node_id(self) -> str:
        """Return Ray's id of the machine that runs this actor."""
        return str(ray.get_runtime_context().get_node_id())

    def process_id(self) -> int:
        """Return the id of this actor's operating system process."""
        return os.getpid()

    def require_source_digest(self, digest: str) -> None:
        """Raise InputError unless this actor runs the code of capray that has `digest`."""
        require_source_digest(digest)

    def serve_turns_over_socket(self, path: str) -> None:
        """Run batches of work from the network actor until it closes the Unix socket at `path`."""
        with (
            suppress(ConnectionError, EOFError),
            closing(connect_framed_socket(path)) as connection,
            self.watchdog,
        ):
            while True:
                connection.send(serve_turn(self, connection.receive()))

    def serve_turn_from_ray_call(self, order: bytes) -> bytes:
        """Run one batch of work from the network actor, and return the encoded results."""
        with self.watchdog:
            return serve_turn(self, order)

    # ---- The steps of an interactive trial, which `NodeHost` describes in full -------------------
    def open(self, trials: list[tuple[int, int, Scenario, int]]) -> None:
        """Create a simulated node for each (trial id, node, scenario, seed) in `trials`."""
        self.host.open(trials)

    def run_windows(self, orders: bytes) -> bytes:
        """Advance the nodes in `orders` by one window of virtual time, and return what they sent."""
        return self.host.run_windows(orders)

    def call(
        self, slot: int, node: int, at: int, f: str, key: str, value: Any
    ) -> tuple[int, bytes]:
        """Submit a client's request to a node, and return its id and what the node sent."""
        return self.host.call(slot, node, at, f, key, value)

    def get_operation_if_completed(self, slot: int, node: int, request: int) -> Operation | None:
        """Return the history entry of a node's latest request, or None while it is pending."""
        return self.host.get_operation_if_completed(slot, node, request)

    def peek(self, slot: int, node: int, key: str) -> Any:
        """Return the current value of `key` on a node."""
        return self.host.peek(slot, node, key)

    def encode_node_record_so_far(self, slot: int, node: int, end: int) -> bytes:
        """Return a node's encoded history and counters up to the time `end`."""
        return self.host.encode_node_record_so_far(slot, node, end)

    def finish(self, slot: int, node: int) -> bytes:
        """Remove a node whose trial has ended, and return its encoded history and counters."""
        return self.host.finish(slot, node)


def serve_turn(actor: NodeActor, order: bytes) -> bytes:
    """Run one batch of work from the network actor on `actor`, and return the encoded results.

    The results contain the messages that the nodes sent, and the records of the nodes whose trial
    has ended.
    """
    actor.turns += 1
    return run_turn_on_node_host(actor.host, order)
