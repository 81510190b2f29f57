"""The explanation that the report of experiments/validation/ladder.py gives for each configuration."""

# For each configuration, the reason for the level that it reaches and for the faults under which it
# drops to a weaker level. The report shows the text above the configuration's table.
WHY = {
    "one server": (
        "Node 0 executes every operation, one at a time. A fault that isolates or stops node 0 "
        "reduces availability but never consistency."
    ),
    "zookeeper": (
        "A write gets its position in a total order (its zxid) before it is acknowledged. A read "
        "is served by the client's own server and may lag behind that order. ZooKeeper is "
        "therefore sequentially consistent under every fault, but not linearizable. A "
        "partitioned server keeps serving its last state until it has had no leader for "
        "syncLimit x tickTime."
    ),
    "zookeeper sync": (
        "The leader answers a sync from its own queue, without contacting a quorum. That is "
        "sufficient while there is only one leader. A leader that was paused while another "
        "leader was elected answers once more before it notices, so pauses reduce the level to "
        "sequential consistency. In a plain network partition, a sync on the deposed side gets "
        "no response, because the leader is unreachable for its followers or holds back its own "
        "clients until it steps down."
    ),
    "etcd": (
        "A read confirms the leader with a quorum (ReadIndex), and a write commits on a quorum, "
        "so every fault in the table only reduces availability. This result describes the "
        "protocol. Releases before 3.4.42, 3.5.28 and 3.6.9 had two races around pauses and "
        "leader changes in which a linearizable read was stale (etcd-io/etcd issue 20418 and "
        "pull 21375). capray does not model those races."
    ),
    "etcd serializable": (
        "A read is served from the local member's applied log. All clients see the same order, "
        "but they may see it late. A partitioned member serves stale reads for as long as the "
        "partition lasts."
    ),
    "etcd lease reads": (
        "The leader assumes that there is no other leader while its lease is valid. With "
        "check-quorum, an isolated leader steps down only after up to two election timeouts, but "
        "a new leader is elected after one. If the leader is on the minority side, or is paused "
        "or has a slow clock behind a partition, both leaders serve reads for a while, and the "
        "level drops to sequential consistency. Crashes and partitions of followers leave the "
        "history linearizable."
    ),
    "cassandra ONE": (
        "Two or three of the five nodes store each key. A coordinator reads from the replica "
        "that it considers nearest, which is usually the same replica each time, and replicas "
        "keep the value with the highest timestamp. Clients therefore often see the timestamp "
        "order with a delay, which is sequentially consistent although Cassandra does not "
        "promise it. The level drops when a partition or a crash makes a coordinator switch "
        "replicas, because reads then go backwards until the hints are delivered. The level also "
        "drops under clock skew, because an earlier write can override an acknowledged write "
        "with a lower timestamp, so that a client does not read its own write."
    ),
    "cassandra ANY": (
        "ANY behaves like ONE. A hint alone acknowledges a write only if no replica of the key "
        "responds, and few of these faults cause that."
    ),
    "cassandra QUORUM": (
        "With R + W > RF and blocking read repair, each key is linearizable as long as "
        "timestamps follow real time. A clock skew of 2 s reorders acknowledged writes, so that "
        "reads miss them although the cluster stays fully available. If all replicas of a key "
        "lose power at once, they lose the writes that the commit log had not synced, which is "
        "up to 10 s of writes."
    ),
    "cassandra QUORUM, no read repair": (
        "A write may reach only one replica if its coordinator is partitioned. Without read "
        "repair, one quorum then returns that write and the next quorum does not, so reads go "
        "backwards. This happens first in partitions that change the quorums. Acknowledged "
        "writes are still always visible, so no read is stale (REG)."
    ),
    "cassandra SERIAL": (
        "Each operation is a round of Paxos that is ordered by ballots instead of client "
        "timestamps, so clock skew does no harm. Losing unsynced Paxos state on all replicas "
        "does break linearizability. A round takes up to eight consecutive messages. If messages "
        "are slow or lost, compared with the time between two operations on a key, proposers "
        "preempt each other and almost no operation succeeds."
    ),
    "dynamo, merging": (
        "A merging client writes a descendant of all the siblings that it read, so no observed "
        "write is lost and the replicas hold causal histories. A register cannot return "
        "siblings, and any concurrent writes create siblings. The level is therefore at most "
        "causal consistency, even without a fault. The level is weaker if a sloppy quorum reads "
        "from nodes that lack a value that the previous quorum returned."
    ),
    "dynamo, last write wins": (
        "The client keeps only the sibling with the highest timestamp. Of several concurrent "
        "writes that were all acknowledged, one survives and the others are discarded. Because "
        "each read returns one value, the history can be linearizable as long as there is no "
        "partition."
    ),
    "redis": (
        "One primary executes all commands and acknowledges a write before the replicas have it. "
        "Redis is linearizable while the primary stays the same. The Sentinels elect a new "
        "primary if the old primary is partitioned, paused or down for longer than down-after. "
        "Unreplicated writes are then lost, including every write that a partitioned old primary "
        "still acknowledges. A partition of two followers can also cause a failover. Their two "
        "Sentinels are a quorum (2) that can mark the primary as down. When the partition heals, "
        "they may win the other Sentinels' votes before they hear from the primary, because a "
        "voter does not check whether the primary is down. Sequential consistency often survives "
        "the loss, because an order that ignores real time can place the lost writes first. The "
        "table therefore marks lost writes separately (!). Under 'drift + leader alone', some "
        "trials end before the deposed primary has discarded its writes, which then do not count "
        "as lost. A Sentinel converts the old primary at the second INFO after the partition "
        "heals, about 10 s later (in sentinel.c, the role must be stable for 8 s, and INFO is "
        "sent every 10 s). The new primary starts the full resynchronization 4 to 6 s later by "
        "its own clock (repl-diskless-sync-delay is 5, counted in whole seconds), which is up to "
        "8.6 s if that clock runs at 0.7 times the true speed. Real servers with such clocks "
        "would be equally late."
    ),
    "redis, min-replicas 2": (
        "A primary that has heard from fewer than two replicas within max-lag rejects writes. A "
        "split brain then loses only the writes of its first seconds, but it still loses writes."
    ),
    "redis, appendfsync always": (
        "A power failure loses no writes. A failover still loses writes, because replication is "
        "asynchronous."
    ),
    "postgres": "A single PostgreSQL server behaves like `one server`, and it has a write-ahead log.",
    "postgres, asynchronous standby": (
        "The standby is promoted without fencing. In a network partition, two primaries "
        "acknowledge writes, and the writes that the standby had not received are lost."
    ),
    "postgres, synchronous standby": (
        "Every acknowledged write is on the standby, so a failover loses nothing. However, an "
        "old primary that was not fenced keeps serving reads. Those reads include commits that "
        "only the old primary has, because their clients stopped waiting for the standby. No "
        "real-time order explains both sides, but an order that ignores real time does (SEQ). A "
        "read of such a commit does not count as stale (REG), because the commit's outcome is "
        "unknown. A read of a value from before the promotion does count as stale."
    ),
    "postgres, reads at the standby": (
        "The standby replays the log in order but with a delay. A client that reads from the "
        "standby may miss its own writes, especially while the primary is down, but its reads "
        "never go backwards. Clients of the primary see the current value."
    ),
    "crdt, last-write-wins register": (
        "Every node serves requests from its local state and gossips that state. Of two "
        "concurrent writes, the write with the higher timestamp survives, and the other write is "
        "discarded although it was acknowledged. The replicas eventually converge."
    ),
    "crdt, multi-value register": (
        "Every node serves requests locally and keeps concurrent writes as siblings. Writes are "
        "ordered causally, and no acknowledged write is discarded before a client has seen it."
    ),
    "crdt, grow-only counter": (
        "Increments commute and need no order. Causal memory therefore holds under every fault "
        "with full availability, and every total eventually includes every acknowledged "
        "increment. The counter gives up recency: nine reads in ten miss an increment that "
        "another node had acknowledged."
    ),
    "crdt, PN counter": (
        "A PN counter is the difference of two grow-only counters, so increments and decrements "
        "commute. A total may fall because of a decrement, so a falling total alone is no "
        "violation. The checker takes the updates that each read saw from the replicas' own "
        "records, and verifies them against every total."
    ),
    "crdt, observed-remove set": (
        "The set behaves like the counters. A remove cancels the adds that its replica had seen, "
        "and a concurrent add wins. Each element is added only once in this workload, so a "
        "removed element never returns. A read's result does not show which of several removes "
        "the read saw, so a level holds if any choice of those removes satisfies it."
    ),
    "abd": (
        "A read writes the value that it found back to a majority. The register is therefore "
        "linearizable under every fault that leaves a majority."
    ),
    "abd, no write-back": (
        "Every read quorum intersects the quorum of every completed write, so no read is stale "
        "(REG). However, one majority may return a write that is still in progress, or whose "
        "writer was partitioned or crashed, and the next majority may miss that write. Reads "
        "then go backwards."
    ),
    "write-all": (
        "A read uses one replica, and a write uses all replicas. One unreachable replica blocks "
        "all writes, but consistency is never lost."
    ),
    "mongodb": (
        "A write is acknowledged when a majority has it, so no acknowledged write is lost. "
        "However, the primary serves reads from its local state. A partitioned primary returns "
        "writes that will be rolled back, and it keeps serving reads for a moment after a new "
        "primary was elected."
    ),
    "mongodb w=1": (
        "The primary acknowledges writes without waiting for a secondary. Writes that it "
        "accepted while partitioned, or had not journalled when its power failed, are rolled "
        "back. A client that read such a write has seen a value that was never committed."
    ),
    "mongodb linearizable": (
        "After each read, the primary writes a no-op and waits until a majority has it. A "
        "deposed primary cannot reach a majority, so faults only reduce availability."
    ),
    "mysql semisync, failover": (
        "A source without replicas continues asynchronously after its timeout, and nothing "
        "fences it. The writes that the promoted replica lacks are discarded."
    ),
    "mysql group": (
        "A majority orders each write, so no acknowledged write is lost. Reads are local, so a "
        "partitioned primary serves stale reads until it learns that it was expelled."
    ),
    "mysql group BEFORE": (
        "Each read waits for a message that a majority has ordered. A member without a majority "
        "therefore answers no read."
    ),
}
