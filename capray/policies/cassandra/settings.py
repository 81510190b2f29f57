"""Apache Cassandra 5.0, conf/cassandra.yaml and the CQL table options: the settings of the
`cassandra` policy, with their defaults' sources.

Decides: names, units, defaults of settings, and which are refused for a cluster.
May not know: protocol, messages.
"""

from __future__ import annotations

from typing import Annotated, ClassVar, Literal

from msgspec import Meta
from msgspec.structs import replace

from capray.policies.common.ring import EVERY, block_for, datacenter, requirements
from capray.replica import Settings

# fmt: off
ReadLevel = Literal[
    "ONE", "TWO", "THREE", "QUORUM", "ALL",
    "LOCAL_ONE", "LOCAL_QUORUM", "EACH_QUORUM", "SERIAL", "LOCAL_SERIAL",
]
CommitLevel = Literal[
    "ANY", "ONE", "TWO", "THREE", "QUORUM", "ALL", "LOCAL_ONE", "LOCAL_QUORUM", "EACH_QUORUM",
]
# fmt: on
WriteLevel = Literal["ANY", ReadLevel]
SERIAL_LEVELS = ("SERIAL", "LOCAL_SERIAL")
Count = Annotated[int, Meta(ge=0)]
Time = Annotated[int, Meta(ge=1000)]  # microseconds


class CassandraSettings(Settings, frozen=True):
    """Cassandra's settings, by the field's own names; times in microseconds.

    read_consistency: replicas that must answer a read; SERIAL, LOCAL_SERIAL: a Paxos read; default
        of cqlsh: ONE
    write_consistency: replicas that must acknowledge a write; ANY: a stored hint is enough; SERIAL,
        LOCAL_SERIAL: a lightweight transaction. Conditional writes and locks use LOCAL_SERIAL if
        it is set here, and otherwise SERIAL; cqlsh: ONE
    commit_consistency: replicas that must have applied a lightweight transaction before its client
        is answered, where write_consistency is SERIAL or LOCAL_SERIAL (else it is that level);
        cqlsh: ONE
    replication_factor: replicas of each key, in each data centre; 0: 3, or all its nodes if fewer
    strategy: SimpleStrategy: the next nodes clockwise; NetworkTopologyStrategy: the factor in every
        data centre, racks apart
    datacenters: data centres, node i in number i mod this; only `network_topology` tells them
        apart; 0: a link's regions, one where it has none (as the cloud providers' snitches name a
        data centre by the region that a node runs in: Ec2Snitch)
    racks: racks of each data centre, dealt round; 5.0's cassandra-rackdc.properties: 1
    coordinator_only: how many of the last nodes own no range (join_ring=false), so that their
        clients' coordinator is no replica; 0
    partitioner: murmur3: Murmur3Partitioner, 5.0's default; key_number: k0, k1, ... in successive
        ranges, as if picked one for each range
    timestamps: who stamps a write, always by the coordinator's node's clock: the driver beside it,
        in microseconds (drivers' default since protocol 3), or the coordinator, in milliseconds x
        1000 (ClientState.getTimestamp, 5.0), which can tie two coordinators' writes of one
        millisecond

    hinted_handoff: keep writes for silent replicas; cassandra.yaml hinted_handoff_enabled: true
        (5.0)
    max_hint_window: no hints for a replica down for longer; max_hint_window: 3h (5.0)
    hint_window_persistent: the window also counts from the opening of the oldest file of hints
        kept; hint_window_persistent_enabled: true (since 4.1)
    hints_flush_period: hint buffers to files; hints_flush_period: 10000ms (5.0)
    hinted_handoff_throttle_bytes: bytes/s of hints to one node, from all others together;
        hinted_handoff_throttle: 1024KiB (5.0); 0: none
    gc_grace: age after which tombstones and hints go; table option gc_grace_seconds: 864000 (5.0)

    read_repair: on a digest mismatch, write the merged row back and wait; table option read_repair:
        BLOCKING (since 4.0)
    speculative_retry: ask one more replica after this percentile of recent reads; table option: 99p
        (5.0)
    reads_sent_to: needed: as many replicas as the level needs (Cassandra); all: full reads at all,
        the first that suffice answer (Dynamo, PBS)
    read_request_timeout: ReadTimeout after; read_request_timeout: 5000ms (5.0)
    write_request_timeout: WriteTimeout after; write_request_timeout: 2000ms (5.0)
    cas_contention_timeout: SERIAL gives up after; cas_contention_timeout: 1000ms (5.0; 1800ms where
        cassandra.yaml has no such line)
    internode_timeout: receivers drop requests that expired on the way; internode_timeout: true
        (since 4.0)
    internode_tcp_connect_timeout: an attempt to connect to a node is given up after;
        internode_tcp_connect_timeout: 2000ms (since 4.0)
    internode_tcp_user_timeout: how long what was sent to a node may stay unacknowledged before the
        connection is thrown out and dialled anew (TCP_USER_TIMEOUT, where conviction has not done
        so before); internode_tcp_user_timeout: 30000ms (since 4.0); 0: the system's own 924.6 s

    endpoint_snitch: order below the dynamic snitch: the ring's (SimpleSnitch, 5.0's default), or
        itself, then its rack, then its data centre, first
    dynamic_snitch: order replicas by measured latency; dynamic_snitch: true (5.0)
    dynamic_snitch_update_interval: dynamic_snitch_update_interval: 100ms (5.0)
    dynamic_snitch_reset_interval: forget all latencies; dynamic_snitch_reset_interval: 600000ms
        (5.0)
    dynamic_snitch_badness_percent: leave the static order if worse by this, percent;
        dynamic_snitch_badness_threshold: 1.0 since 4.0 (0.1 before)
    clock_tick: grain of the clock that latencies are measured by; approximate_time_precision_ms: 2
        (MonotonicClock.SampledClock)
    stage_latency: mean of what two servers' thread pools add to a remote read AS THE DYNAMIC SNITCH
        MEASURES IT, exponential beyond its half; it delays nothing (service_us does). 5.0.4 servers
        that had been up for an hour or more had timed others' answers as 800us does (JMX): a peer
        that answers within the millisecond ties with the coordinator's own replica, or comes before
        it, so that reads are sent into a cut. Five busy ones on two cores were slower (2ms), and
        read themselves more often; 0: the network's time alone
    local_stage_latency: the same for a read of the coordinator's own replica, which waits for no
        thread pool: 5.0.4 servers, asked over JMX, had timed more than nine in ten of theirs below
        2 ms, five in six below 1 ms
    first_read_latency: mean of what the first read that a process makes of each peer takes longer,
        again only as the dynamic snitch measures it: the connection is not dialled before, nor
        the code compiled; of fresh 5.0.4 servers seven such had taken 3, 5, 6, 6, 40, 111 and 124
        ms (JMX). The peer is then not read again while another replica answers sooner, until the
        snitch's reset: the order hangs on the first reads, and hardly on how slow they were. 0:
        peers were read before
    driver_own_reads: reads of its own system tables (system.local, system.peers) that a client's
        driver has a coordinator do when it connects, timed 1 ms each by the dynamic snitch: of 36
        coordinators of 5.0.4 asked over JMX in the seconds between their snitch's reset and the
        first request each had timed 3, with a median of 1 ms in 33, 0 in 2, 2 in 1. So a replica
        elsewhere that answers within the millisecond is preferred to the coordinator's own until
        that one is read again; 0: none
    past_reads: reads of 5 ms in each coordinator's latency histogram from before the trial, which
        speculative retry goes by; 0: a fresh cluster
    past_read_timeouts: the same for reads that timed out in an earlier cut, by node; each draws 0
        to twice as many (cuts differ in length); weighing more than 1 % they end speculation;
        empty: none
    past_age: how long before the trial those were: the histogram halves their weight each minute;
        above 0 the dynamic snitch's reset too may fall at any time

    phi_convict_threshold: a peer is down when phi exceeds it; phi_convict_threshold: 8 (5.0; 5 to
        16)
    gossip_interval: a round of gossip each; Gossiper.intervalInMillis: 1000 (5.0)
    fd_initial_value: first interval of a window; cassandra.fd_initial_value_ms: 2000 (5.0)
    fd_max_interval: longer intervals are not kept; 2 s is meant, but 5.0.4 was seen to keep the
        gaps of cuts (its default is nanoseconds taken for milliseconds), so each cut delays the
        next conviction: 2e9 ms
    ring_delay: how long a change of members is gossiped before ranges move;
        cassandra.ring_delay_ms: 30000 (5.0)
    seeds: how many nodes, evenly spread, are seeds; the recorded runs had 2 of 5

    commitlog_sync: periodic: acknowledge, sync later; batch: sync first; commitlog_sync: periodic
        (5.0)
    commitlog_sync_period: commitlog_sync_period: 10000ms (5.0)
    anti_entropy_interval: each node repairs its ranges (nodetool repair -pr, Merkle trees) so
        often; 0: never, as Cassandra does unless told
    """

    usual: ClassVar = {
        "write_consistency read_consistency": (
            "LOCAL_QUORUM LOCAL_QUORUM",
            "QUORUM QUORUM",
            "EACH_QUORUM LOCAL_QUORUM",
            "LOCAL_ONE LOCAL_ONE",
            "ONE ONE",
            "ONE QUORUM",
            "QUORUM ONE",
            "ALL ONE",
        ),
        "replication_factor": ("3", "5"),
        "strategy": ("network_topology",),
        "endpoint_snitch": ("gossiping_property_file",),
    }

    read_consistency: ReadLevel = "ONE"
    write_consistency: WriteLevel = "ONE"
    commit_consistency: CommitLevel = "ONE"
    replication_factor: Count = 0
    strategy: Literal["simple", "network_topology"] = "simple"
    datacenters: Count = 0
    racks: Annotated[int, Meta(ge=1)] = 1
    coordinator_only: Count = 0
    partitioner: Literal["murmur3", "key_number"] = "murmur3"
    timestamps: Literal["client", "coordinator"] = "client"

    hinted_handoff: bool = True
    max_hint_window_us: Count = 10_800_000_000
    hint_window_persistent: bool = True
    hints_flush_period_us: Time = 10_000_000
    hinted_handoff_throttle_bytes: Count = 1_048_576
    gc_grace_us: Count = 864_000_000_000

    read_repair: Literal["blocking", "none"] = "blocking"
    speculative_retry: Literal["99p", "always", "never"] = "99p"
    reads_sent_to: Literal["needed", "all"] = "needed"
    read_request_timeout_us: Time = 5_000_000
    write_request_timeout_us: Time = 2_000_000
    cas_contention_timeout_us: Time = 1_000_000
    internode_timeout: bool = True
    internode_tcp_connect_timeout_us: Time = 2_000_000
    internode_tcp_user_timeout_us: Count = 30_000_000

    endpoint_snitch: Literal["simple", "gossiping_property_file"] = "simple"
    dynamic_snitch: bool = True
    dynamic_snitch_update_interval_us: Time = 100_000
    dynamic_snitch_reset_interval_us: Time = 600_000_000
    dynamic_snitch_badness_percent: Count = 100
    clock_tick_us: Annotated[int, Meta(ge=1)] = 2_000
    stage_latency_us: Count = 800
    local_stage_latency_us: Count = 500
    first_read_latency_us: Count = 0
    driver_own_reads: Count = 3
    past_reads: Count = 0
    past_read_timeouts: tuple[int, ...] = ()
    past_age_us: Count = 0

    phi_convict_threshold: Annotated[int, Meta(ge=5, le=16)] = 8
    gossip_interval_us: Time = 1_000_000
    fd_initial_value_us: Time = 2_000_000
    fd_max_interval_us: Time = 2_000_000_000_000
    ring_delay_us: Count = 30_000_000
    seeds: Annotated[int, Meta(ge=1)] = 2

    commitlog_sync: Literal["periodic", "batch"] = "periodic"
    commitlog_sync_period_us: Time = 10_000_000
    anti_entropy_interval_us: Count = 0

    def in_regions(self, regions: int) -> CassandraSettings:
        """A data centre in each region, where their number was left open."""
        if self.datacenters:
            return self
        return replace(self, datacenters=regions if regions and self.strategy != "simple" else 1)

    @property
    def centres(self) -> int:
        """How many data centres there are: one, unless the settings say more."""
        return self.datacenters or 1

    def ring_nodes(self, nodes: int) -> int:
        """How many of the cluster's nodes own a range: all but the last `coordinator_only`."""
        return nodes - self.coordinator_only

    def sizes(self, nodes: int) -> tuple[int, ...]:
        """Nodes on the ring in each data centre that placement tells apart."""
        ring = self.ring_nodes(nodes)
        if self.strategy == "simple":
            return (ring,)
        return tuple(
            sum(datacenter(n, self.centres) == dc for n in range(ring))
            for dc in range(self.centres)
        )

    def factors(self, nodes: int) -> tuple[int, ...]:
        """Replicas of a key in each data centre; one entry with SimpleStrategy."""
        return tuple(self.replication_factor or min(3, size) for size in self.sizes(nodes))

    def problems(self, nodes: int) -> list[str]:
        """Settings that contradict each other, a factor above the number of nodes, a level above
        the factor."""
        contradiction = self._contradiction(nodes)
        if contradiction:
            return [contradiction]
        factors, problems = self.factors(nodes), []
        for field in ("read_consistency", "write_consistency", "commit_consistency"):
            level = getattr(self, field)
            for dc, count in requirements(level, factors, 0):
                have = sum(factors) if dc == EVERY else factors[dc]
                if count > have:
                    problems.append(
                        f"{field}: {level} is not accepted with {have} replicas of a key; "
                        f"it needs {block_for(level, factors)}"
                    )
        return problems

    def _contradiction(self, nodes: int) -> str:
        """The first setting that contradicts another one, or the number of nodes; "": none."""
        on_ring, past = self.ring_nodes(nodes), self.past_read_timeouts
        if on_ring < 1:
            return (
                f"coordinator_only: {self.coordinator_only} is not accepted with {nodes} nodes; "
                "at least one node must own the ring"
            )
        if self.strategy == "network_topology" and self.datacenters > on_ring:
            return (
                f"datacenters: {self.datacenters} is not accepted; "
                f"it takes at most the {on_ring} nodes on the ring"
            )
        if self.read_consistency in SERIAL_LEVELS and self.write_consistency not in SERIAL_LEVELS:
            return (
                f"read_consistency: {self.read_consistency} is not accepted with write_consistency "
                f"{self.write_consistency}; a Paxos read does not see plain writes in flight, so "
                "it takes SERIAL or LOCAL_SERIAL for both"
            )
        if len(past) not in (0, nodes) or min(past, default=0) < 0:
            return (
                f"past_read_timeouts: {list(past)} is not accepted with {nodes} nodes; "
                "it takes a count from 0 for each node, or none"
            )
        smallest = min(self.sizes(nodes))
        if self.replication_factor > smallest:
            where = (
                ""
                if self.strategy == "simple"
                else f" in the smallest of {self.centres} data centres"
            )
            return (
                f"replication_factor: {self.replication_factor} is not accepted with {smallest} "
                f"nodes{where}; it takes 1 to {smallest}, or 0"
            )
        return ""
