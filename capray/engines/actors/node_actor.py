"""A node of the simulated cluster as a Ray actor.

Decides: that a policy which never ends is stopped. What a turn holds is in
simulation/host_turn_scheduler.py.
May not know: how orders travel (channels.py), links, other nodes.
"""

from __future__ import annotations

import os
from contextlib import closing, suppress

import ray

from capray.engines.actors.channels import connect_framed_socket
from capray.engines.trial_jobs import relax_gc
from capray.engines.watchdog import Watchdog
from capray.simulation.host_turn_scheduler import run_turn
from capray.simulation.windowed import NodeHost


class NodeActor(NodeHost):
    """A node of the simulated cluster, one hosted node for each trial in flight. A plain class,
    made an actor by `ray.remote`."""

    def __init__(self, title: str = "node") -> None:
        """`title`: what it is called in Ray's dashboard and logs."""
        relax_gc()
        super().__init__()
        self.title = title
        # Turns go to a plain host of the same nodes: every call of an actor class's method passes
        # Ray's tracing, some microseconds long.
        self.host = NodeHost()
        self.host.hosted = self.hosted
        self.turns = 0
        self.watchdog = Watchdog(progress=lambda: self.turns)

    def __repr__(self) -> str:
        return self.title or "node"

    def machine(self) -> str:
        """The Ray id of the machine that this actor is on."""
        return str(ray.get_runtime_context().get_node_id())

    def process_id(self) -> int:
        """The process that this actor is."""
        return os.getpid()

    def attend(self, path: str) -> None:
        """Serve the orders that come over the Unix socket at `path`, until it is closed."""
        with (
            suppress(ConnectionError, EOFError),
            closing(connect_framed_socket(path)) as line,
            self.watchdog,
        ):
            while True:
                line.send(serve_turn(self, line.receive()))

    def serve(self, order: bytes) -> bytes:
        """One turn, as a plain call."""
        with self.watchdog:
            return serve_turn(self, order)


def serve_turn(actor: NodeActor, order: bytes) -> bytes:
    """An actor's answer to its orders of one turn."""
    actor.turns += 1
    return run_turn(actor.host, order)
