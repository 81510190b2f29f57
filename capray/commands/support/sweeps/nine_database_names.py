"""The display names of the nine-database sweep, which an option can make outdated.

experiments/partition_sweep.py defines that sweep. Users edit that script, so no other sweep may
execute it. A test checks that these tables agree with the script.
"""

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
