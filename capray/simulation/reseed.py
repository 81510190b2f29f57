"""Other luck: a trial under way goes on with random numbers that it would not have drawn.

Decides: which streams there are, and that each begins anew.
May not know: what is asked of such a trial (capray/why/).

What was drawn before stays: messages on their way, timers that run, and when each client next asks.
"""

from __future__ import annotations

from capray.replica.random_streams import Stream
from capray.scenario.latency.distributions import inverse_cdf_table
from capray.simulation.nodes.machine import sync_times
from capray.simulation.nodes.node import Node
from capray.simulation.trial import Trial

SEEDS = 1 << 63
FAR = 1 << 32  # written values go on from here: no client comes so far, and all stay distinct


def reseed_trial(trial: Trial, luck: int) -> None:
    """Give every stream of a trial another seed, from now on; each `luck` gives others."""
    seed = Stream(trial.seed, "luck", luck).bits() % SEEDS
    network = trial.network
    network.renew(seed)
    for pair, several in network.worse.items():
        for worse in several:
            _renew(worse.stream, Stream(seed, "worse", *pair, worse.index))
    for index, active in network.active.items():
        _renew(active.stream, Stream(seed, "fault", index))
    for node in trial.nodes:
        _renew_node(node, seed)


def _renew_node(node: Node, seed: int) -> None:
    """A node's replica, disk and client have other luck."""
    client = node.client
    _renew(node.stream, Stream(seed, "replica", node.id))
    node.disk.times = sync_times(inverse_cdf_table(node.scenario.storage), seed, node.id)
    _renew(client.stream, Stream(seed, "client", node.id))
    if client.choices is not client.stream:
        _renew(client.choices, Stream(seed, "level", node.id))
    client.writes = FAR
    node.requests = client.requests()


def _renew(stream: Stream, other: Stream) -> None:
    """Have a stream, which others may hold, go on as another."""
    stream.state, stream.given, stream.ahead = other.state, 0, []
