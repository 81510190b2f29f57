"""Build a small Cassandra cluster at consistency level SERIAL over a fake link."""

from typing import Any

from capray.policies.cassandra.replica import Cassandra
from capray.policies.cassandra.settings import CassandraSettings
from capray.replica.testing import FakeLink

S = 1_000_000
SERIAL = {"read_consistency": "SERIAL", "write_consistency": "SERIAL"}


def cluster(policy: type[Cassandra] = Cassandra, seed: int = 0, **settings: Any) -> FakeLink:
    """Return a cluster of five nodes that has run for 2 s."""
    link = FakeLink(
        policy,
        5,
        CassandraSettings(**{"partitioner": "key_number", "num_tokens": 1, **SERIAL, **settings}),
        seed=seed,
    )
    link.run_for(2 * S)
    return link
