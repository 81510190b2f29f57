"""Replace the seed of every random stream in a running trial.

`capray why` uses this to fork a trial and count how often the forks still reproduce a failure.
Values that were already sampled are kept, namely the latencies of messages in flight, running
timers, and the time of each client's next request.
"""

from capray.replica.random_streams import Stream
from capray.scenario.latency.distributions import inverse_cdf_table
from capray.simulation.nodes.machine import sync_times
from capray.simulation.nodes.node import Node
from capray.simulation.trial import Trial

SEED_LIMIT = 1 << 63
FORK_FIRST_WRITE = 1 << 32  # Write counters restart here, so that written values stay unique.


def reseed_trial(trial: Trial, luck: int) -> None:
    """Reseed all random streams of a running trial, so that it continues differently from here.

    Each value of `luck` gives a different continuation.
    """
    seed = Stream(trial.seed, "luck", luck).bits() % SEED_LIMIT
    network = trial.network
    network.reseed(seed)
    for pair, degradations in network.degradations.items():
        for degradation in degradations:
            _reseed_stream(degradation.stream, Stream(seed, "worse", *pair, degradation.index))
    for index, active in network.active_faults.items():
        _reseed_stream(active.stream, Stream(seed, "fault", index))
    for node in trial.nodes:
        _reseed_node(node, seed)


def _reseed_node(node: Node, seed: int) -> None:
    """Reseed the random streams of a node's replica, disk and client."""
    client = node.client
    _reseed_stream(node.stream, Stream(seed, "replica", node.id))
    node.disk.sync_times = sync_times(inverse_cdf_table(node.scenario.storage), seed, node.id)
    _reseed_stream(client.stream, Stream(seed, "client", node.id))
    if client.level_stream is not client.stream:
        _reseed_stream(client.level_stream, Stream(seed, "level", node.id))
    client.writes = FORK_FIRST_WRITE
    node.requests = client.generate_requests()


def _reseed_stream(stream: Stream, other: Stream) -> None:
    """Copy the state of `other` into `stream`, in place, because other objects refer to it."""
    stream.state = other.state
    stream.given = 0
    stream.ahead = []
