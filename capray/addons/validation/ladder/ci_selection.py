"""The configurations and the faults that experiments/validation/ladder.py runs at the scale ci."""

NOT_IN_CI = {
    *("cassandra ANY", "dynamo, last write wins", "redis, min-replicas 2", "postgres"),
    *("redis, appendfsync always", "postgres, asynchronous standby"),
    *("mongodb", "mongodb w=1", "mongodb linearizable"),
    *("mysql semisync, failover", "mysql group", "mysql group BEFORE"),
    *("postgres, reads at the standby", "crdt, multi-value register", "abd, no write-back"),
}
CI_FAULTS = (
    *("none", "leader cut", "bridge", "pause + cut", "clock skew"),
    *("power failure", "drift + leader alone"),
)
