"""Recognize the nine-database sweep and its configurations from a specification alone.

experiments/partition_sweep.py defines that sweep. Users edit that script, so no other sweep may
execute it. A test checks that these tables agree with the script.
"""

import hashlib
import json

import msgspec

from capray.sweep.grid import Sweep, sweep_from_stored_spec
from capray.sweep.storage.manifest import Manifest
from capray.sweep.storage.migration.defaults import spec_as_written

POINT_HASHES = {
    "default": "3fc9e6aab160d0c6",
    "ci": "73742d1593f60274",
    "real": "e1d93e88bfcbac25",
    "wide": "49e3bc4d7cab88af",
    "full": "0a683b55fcbfec34",
}
# The display name of each configuration, by its label.
NAMES = {
    "redis": "Redis Sentinel",
    "kafka, leader confirms": "Kafka acks=1",
    "mongodb, w=1": "MongoDB w:1",
    "mysql, semisync": "MySQL semisync, promoted after 15 s",
    "patroni, primary in minority": "PostgreSQL, Patroni async",
    "cassandra ONE, RF n": "Cassandra ONE, RF={nodes}",
    "kafka, all confirm": "Kafka acks=all",
    "zookeeper, leader in minority": "ZooKeeper",
    "etcd": "etcd",
    "cassandra QUORUM, RF n": "Cassandra QUORUM, RF={nodes}",
    "rdbms, server in minority": "Single server, in the minority",
    "patroni, synchronous": "PostgreSQL, Patroni sync, worst case",
    "mongodb": "MongoDB w:majority",
    "cassandra QUORUM, RF 3": "Cassandra QUORUM, RF=3",
    "patroni, synchronous, standby in majority": "PostgreSQL, Patroni sync",
    "rdbms, server in majority": "Single server, in the majority",
    "zookeeper, leader in majority": "ZooKeeper, leader in the majority",
    "mongodb, linearizable": "MongoDB w:majority, linearizable reads",
    "write-all": "Read-one/write-all (2PC)",
    "cassandra ONE, RF 3": "Cassandra ONE, RF=3",
}
# The labels of the configurations that differ from another only in their partition.
NAMED_AFTER_PARTITION = (
    "patroni, synchronous",
    "patroni, synchronous, standby in majority",
    "rdbms, server in majority",
    "rdbms, server in minority",
    "zookeeper, leader in majority",
    "zookeeper, leader in minority",
)


def has_built_in_points(manifest: Manifest) -> bool:
    """Return whether a stored sweep is the built-in nine-database sweep, judging by its points.

    That sweep has one set of points for each value of the option `--scale`, such as `ci` or `full`,
    and the stored sweep must match one of these sets exactly. Its seeds, display names and notes do
    not matter.
    """
    sweep = sweep_from_stored_spec(spec_as_written(manifest), manifest.get("version", ""))
    return hash_points(sweep) in POINT_HASHES.values()


def hash_points(sweep: Sweep) -> str:
    """Return a hash of the fields that define a sweep's points."""
    variants = [(it.label, it.policy, it.settings, it.shape, it.base) for it in sweep.variants]
    grids = [(it.nodes, it.durations, it.labels, it.base, it.over, it.shape) for it in sweep.grids]
    fields = msgspec.to_builtins([variants, grids, sweep.base, sweep.at_us], str_keys=True)
    return hashlib.blake2b(json.dumps(fields, sort_keys=True).encode(), digest_size=8).hexdigest()
