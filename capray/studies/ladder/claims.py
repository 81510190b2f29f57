"""The promises of the systems' own documentation, by policy and by fault: the expected
table of the ladder.

Decides: which policies and settings, which faults, and what is claimed of each pair, with its source.
May not know: what was measured.

- A claim is the strongest level that the documentation, the paper or a maintainer promises under that
  fault; `none` where nothing is promised; a second one beside it where the first does not imply it.
- It also says whether acknowledged writes may be lost.
- It is a floor: a trial above it is no deviation.
- `eventual` has no deadline. It is claimed where the system's own intervals (hints, gossip,
  resynchronisation) end within the quiet period, which a fault may prolong.

The faults last from 7 s to 15 s of 23 s. Keys are two, and links slow and variable against the requests'
spacing, so that operations contend. Counters and sets are given distinct numbers; two in five updates of
the PN counter and the observed-remove set take something away again.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Any, NamedTuple

from capray.plain_tables import parse_named_entries, table_lines
from capray.scenario.policy_presets import QUORUM, SENTINEL, STORES

SECOND = 1_000_000
AT_US, FOR_US, LOAD_US = 7 * SECOND, 8 * SECOND, 23 * SECOND
NODES = 5
EXP = {"shape": "exponential", "mean_us": 2000}
LINK = {"floor_us": 500, "latency": EXP}
WORKLOAD = {"rate": 10, "keys": 2}
# of what is not a read: removes of elements that were read, or amounts below 0
TAKES_AWAY = {"delete_share": 0.4}


class Claim(NamedTuple):
    """The level promised, who says so, whether acknowledged writes may be lost, and a level
    promised beside the first."""

    level: str
    source: str
    loses: bool = False
    beside: str | None = None

    @property
    def words(self) -> str:
        """What is promised."""
        return self.level if self.beside is None else f"{self.level}, {self.beside}"


class LadderConfig(NamedTuple):
    """One line of the table: a policy with its settings; `claims` by the fault's name, else its
    group, else `""`; what its clients ask beside WORKLOAD."""

    name: str
    policy: str
    settings: dict[str, Any]
    claims: dict[str, Claim]
    workload: dict[str, Any] | None = None

    def claim(self, fault: FaultColumn) -> Claim:
        """What is promised under this fault."""
        return self.claims.get(fault.name) or self.claims.get(fault.group) or self.claims[""]

    def under(self, fault: FaultColumn) -> str:
        """The label of its trials with this fault."""
        return f"{self.name} | {fault.name}"


class FaultColumn(NamedTuple):
    """One column: what goes wrong. `group`: healthy, network, crash, rolling, power, pause, clock
    or drift; `base`: scenario fields."""

    name: str
    group: str
    words: str
    base: dict[str, Any]


# ---- what goes wrong -----------------------------------------------------------------------------
def _faults(*faults: dict[str, Any], **more: Any) -> dict[str, Any]:
    return {"faults": list(faults), **more}


def _cut(shape: str, at_us: int = AT_US, for_us: int = FOR_US, **more: Any) -> dict[str, Any]:
    return {"kind": "partition", "shape": shape, "at_us": at_us, "for_us": for_us, **more}


def _stop(kind: str, seconds: int, *nodes: int, at_us: int = AT_US, **more: Any) -> dict[str, Any]:
    """What happens to these nodes, or else to the leader."""
    return {"kind": kind, "nodes": list(nodes), "at_us": at_us, "for_us": seconds * SECOND, **more}


ALL = tuple(range(NODES))
# ppm: clocks of nodes 0, 2 and 4 run at 0.7 of true speed
DRIFT = [-300_000, 0, -300_000, 0, -300_000]
_FOLLOWERS, _MINORITY, _ALONE = map(_cut, ("majority", "leader-minority", "isolate-leader"))
_FIRST = _cut("isolate-leader", for_us=5 * SECOND)
_NEXT = _cut("isolate-leader", AT_US + 4 * SECOND, 6 * SECOND)
_IN_TURN = [_stop("crash-host", 1, node, at_us=AT_US + 3 * node * SECOND // 2) for node in ALL]
_AHEAD = _stop("skew", 8, 0, offset_us=2 * SECOND)
_BASES = {  # by the names below
    "followers cut": _faults(_FOLLOWERS),
    "leader cut": _faults(_MINORITY),
    "leader alone": _faults(_ALONE),
    "one-way": _faults(_cut("one-way")),
    "bridge": _faults(_cut("bridge")),
    "ring": _faults(_cut("ring")),
    "flapping": _faults(_cut("flapping", period_us=SECOND)),
    # two failovers: Redis's Sentinels set a replica right whole failover time-outs (10 s) later
    "successive cuts": _faults(_FIRST, _NEXT, quiet_us=60 * SECOND),
    "lossy": {"link": {**LINK, "loss": 0.05, "duplication": 0.05}},
    "slow links": {"link": {**LINK, "latency": {**EXP, "mean_us": 30_000}}},
    "crash": _faults(_stop("crash-process", 5)),
    "host crash": _faults(_stop("crash-host", 5)),
    "rolling crash": _faults(*_IN_TURN),
    "power failure": _faults(_stop("crash-host", 2, *ALL)),
    "pause": _faults(_stop("pause", 5)),
    "pause + cut": _faults(_stop("pause", 4), _cut("isolate-leader", for_us=7 * SECOND)),
    "slow": _faults(_stop("slow", 8, 0, 1, factor=20, service_us=50_000)),
    "clock skew": _faults(_AHEAD, _stop("skew", 8, 1, offset_us=-2 * SECOND)),
    "drift + leader alone": {"clock_drift_ppm": DRIFT, **_faults(_ALONE)},
    "leader cut, drop": _faults(_MINORITY, cut_mode="drop"),
    "leader cut, deliver": _faults(_MINORITY, cut_mode="deliver"),
    "leader cut, hold": _faults(_MINORITY, cut_mode="hold"),
    "cut + skew": _faults(_FOLLOWERS, _stop("skew", 8, 0, 1, offset_us=2 * SECOND)),
    "cut + host crash": _faults(_FOLLOWERS, _stop("crash-host", 4, at_us=AT_US + 2 * SECOND)),
}
_WORDS = """
none | healthy | no fault
followers cut | network | two nodes cut off, the leader with the majority
leader cut | network | the leader and one more cut off from the majority
leader alone | network | the leader cut off from all others
one-way | network | two followers are heard by nobody, and hear all
bridge | network | two halves that meet in one node
ring | network | every node reaches a majority, no two the same
flapping | network | two followers cut off for 1 s in each 2 s
successive cuts | network | the leader cut off for 5 s, and the next leader 4 s later
lossy | network | 5 % of all segments lost; where a policy sends datagrams (crdt, abd) 5 % of them lost, 5 % doubled, and they overtake each other
slow links | network | messages take 30 ms in the mean, one in a thousand 200 ms
crash | crash | the leader's process crashes, back after 5 s
host crash | crash | the leader's host crashes, what was not synced is lost, back after 5 s
rolling crash | rolling | every host crashes in its turn, one each 1.5 s, what was not synced is lost, back after 1 s
power failure | power | every host crashes at once, back after 2 s
pause | pause | the leader's process stands still for 5 s
pause + cut | pause | the leader stands still for 4 s and is cut off for 7 s
slow | pause | nodes 0 and 1 take 50 ms for each message
clock skew | clock | node 0's clock 2 s ahead, node 1's 2 s behind
drift + leader alone | drift | three of five clocks at 0.7 of true speed, and the leader cut off
leader cut, drop | network | leader cut, messages in flight and during it dropped
leader cut, deliver | network | leader cut, what was in flight still arrives
leader cut, hold | network | leader cut, everything held until heal
cut + skew | clock | two followers cut off, a clock on each side 2 s ahead
cut + host crash | crash | two followers cut off, then the leader's host crashes for 4 s
"""
FAULTS = tuple(
    FaultColumn(name, group, words, _BASES.get(name, {}))
    for name, group, words in table_lines(_WORDS)
)

# ---- what is promised ----------------------------------------------------------------------------
_SOURCES = """
ONE_COPY: one copy, one server, each commit flushed before it is acknowledged (PostgreSQL 15 manual,
  13 Concurrency Control, 30.1 Reliability)
ZK_LOCAL: ZooKeeper Programmer's Guide 3.8, Consistency Guarantees: sequential consistency, single
  system image; ZooKeeper Internals, Consistency Guarantees: reads can return stale data, so they
  are not linearizable
ZK_SYNC: ZooKeeper Internals 3.8, Consistency Guarantees: sync is not an ordinary quorum operation,
  so a deposed leader that does not yet know answers it; ordered sequential consistency;
  github.com/jepsen-io/jepsen issue 399
ZK_STEADY: ZooKeeper Internals 3.8, Consistency Guarantees: sync, then read, sees the latest value
  while there is one leader
ETCD: etcd documentation 3.5, KV API guarantees: linearizability for all operations by default
ETCD_SERIAL: etcd documentation 3.5, API, RangeRequest.serializable: served locally, may be stale
ETCD_LEASE: etcd-io/raft, ReadOnlyLeaseBased: affected by clock drift, not safe if a clock pauses;
  issue 166: check-quorum lets a cut-off leader lead for up to two election timeouts, while another
  is elected after one
ETCD_LEASE_STEADY: etcd-io/raft, ReadOnlyLeaseBased: linearizable by the leader's lease, with
  check-quorum on, while clocks keep step
C_ONE: Cassandra 5.0 documentation, Dynamo: tunable consistency; R + W <= RF gives eventual
  consistency, the last write wins; hints reach who missed a write
C_QUORUM: Cassandra 5.0 documentation, Dynamo: R + W > RF: a read sees the latest acknowledged
  write; Read Repair: blocking gives monotonic quorum reads; both while timestamps follow real time
C_NONE: Cassandra 5.0 documentation, Dynamo: R + W > RF sees the latest acknowledged write; Read
  Repair: none gives up monotonic quorum reads
C_SKEW: Cassandra 5.0 documentation, Dynamo, Data Versioning: last write wins by timestamp, correct
  only while clocks are synchronised
C_LOG: cassandra.yaml 5.0: commitlog_sync periodic acknowledges before the 10 s sync: what all
  replicas hold in memory only is lost with them
C_SERIAL: Cassandra 5.0 documentation, Dynamo and CQL, lightweight transactions: linearizable
  consistency by Paxos (SERIAL)
DYNAMO: DeCandia et al., SOSP 2007, sections 2.3, 4.4: eventual consistency, always writeable;
  conflicting versions are returned, or the last write wins
DYNAMO_MERGE: DeCandia et al., SOSP 2007, sections 2.3, 4.4: all updates reach all replicas
  eventually; vector clocks capture causality between versions; an update seen is never silently
  lost
REDIS: one primary executes one command at a time (Redis documentation, replication: clients that
  speak to the primary only)
REDIS_ASYNC: Redis documentation, High availability with Sentinel: an eventually consistent system
  where the merge function is last failover wins; asynchronous replication, acknowledged writes may
  be lost in a failover and in a partition; sentinel.c 7.0, sentinelVoteLeader: a vote asks nobody
  whether the primary is down, so that Sentinels of a healed minority may win one against a healthy
  primary
REDIS_MEMORY: Redis documentation, persistence: without an append-only file a restart loses what the
  last snapshot lacks
REDIS_AOF: Redis documentation, persistence: appendfsync always is durable; replication is
  asynchronous all the same, so that a failover loses writes
PG_ASYNC: PostgreSQL 15 manual, 27.2.5, 27.3: asynchronous standby: transactions not yet received
  are lost at failover; without fencing two primaries serve
PG_SYNC: PostgreSQL 15 manual, 27.2.8, 27.3: what was acknowledged is on the standby; an old primary
  must be kept out (STONITH), else it goes on answering reads
PG_NO_FAILOVER: one primary serves; the standby is not promoted while it hears it (PostgreSQL 15
  manual, 27.3)
PG_STANDBY: PostgreSQL 15 manual, 27.4.1: data on a standby takes time to arrive, so reads there may
  be older than on the primary, also than a client's own writes; it replays the primary's log in
  order
CRDT: Shapiro et al., SSS 2011: strong eventual consistency, which promises convergence and no
  session; the later of two concurrent writes wins
CRDT_CAUSAL: Shapiro et al., SSS 2011: strong eventual consistency; Almeida et al., JPDC 2018,
  section 6: delta-intervals in order keep causal consistency, as whole states do; a client stays at
  its replica, whose state only grows
CRDT_SUM: Shapiro et al., SSS 2011: strong eventual consistency; Almeida et al., JPDC 2018, section
  6: delta-intervals in order keep causal consistency, as whole states do; a client stays at its
  replica, whose state only grows; concurrent updates commute, so that none that was acknowledged is
  lost (INRIA RR-7506, specifications 6 and 15)
ABD: Attiya, Bar-Noy, Dolev, JACM 1995; Lynch and Shvartsman, FTCS 1997: atomic register
ABD_REGULAR: Lamport, On interprocess communication, 1986: a regular register's reads may go
  backwards while a write is under way; Attiya, Bar-Noy, Dolev, JACM 1995: it is the reader's second
  round that makes the register atomic
MONGO: MongoDB manual 8.0, Read Concern "linearizable": with write concern "majority", threads read
  and write a single document as if one thread did, in real time
MONGO_LOCAL: MongoDB manual 8.0, Read Concern "local": no guarantee that the data has been written
  to a majority, and it may be rolled back; Write Concern: what "majority" has acknowledged is not
MONGO_ALONE: MongoDB manual 8.0, Write Concern: with w: 1 data can be rolled back if the primary
  steps down before it has replicated
MONGO_STEADY: MongoDB manual 8.0, Read Preference: while there is one primary, it takes all reads
  and writes
ROWA: Bernstein, Hadzilacos and Goodman 1987, 8.2: write all, read one, under two-phase commit:
  one-copy serializable, for single operations linearizable
"""
SOURCES = dict(parse_named_entries(_SOURCES))

# What each line is promised: a level (two where the first does not imply the second), `!` where
# acknowledged writes may be lost, and the source, by its name above. What is promised under some
# faults only begins with their names, or their groups'.
_PROMISES = """
one server | linearizable ONE_COPY
zookeeper | sequential ZK_LOCAL
zookeeper sync | sequential ZK_SYNC | healthy: linearizable ZK_STEADY
etcd | linearizable ETCD
etcd serializable | sequential ETCD_SERIAL
etcd lease reads | linearizable ETCD_LEASE_STEADY | network, pause, clock, drift: sequential ETCD_LEASE
cassandra ONE | eventual C_ONE | clock, drift: eventual! C_SKEW | power, rolling, crash: eventual! C_LOG
cassandra ANY | eventual C_ONE | clock, drift: eventual! C_SKEW | power, rolling, crash: eventual! C_LOG
cassandra QUORUM | linearizable C_QUORUM | clock, drift: none! C_SKEW | cut + host crash, power, rolling: none! C_LOG
cassandra QUORUM, no read repair | regular C_NONE | clock, drift: none! C_SKEW | cut + host crash, power, rolling: none! C_LOG
cassandra SERIAL | linearizable C_SERIAL | cut + host crash, power, rolling: none! C_LOG
dynamo, merging | eventual DYNAMO_MERGE
dynamo, last write wins | eventual! DYNAMO
redis | eventual! REDIS_ASYNC | healthy, clock, lossy, flapping: linearizable REDIS | power: eventual! REDIS_MEMORY
redis, min-replicas 2 | eventual! REDIS_ASYNC | healthy, clock: linearizable REDIS | power: eventual! REDIS_MEMORY
redis, appendfsync always | eventual! REDIS_AOF | healthy, clock: linearizable REDIS | power: linearizable REDIS_AOF
postgres | linearizable ONE_COPY
postgres, asynchronous standby | none! PG_ASYNC | healthy, clock, power, lossy, followers cut, one-way, flapping: linearizable PG_NO_FAILOVER
postgres, synchronous standby | none PG_SYNC | healthy, clock, power, lossy, followers cut, one-way, flapping: linearizable PG_NO_FAILOVER
postgres, reads at the standby | monotonic-reads PG_STANDBY
crdt, last-write-wins register | eventual! CRDT
crdt, multi-value register | causal-consistency and eventual CRDT_CAUSAL
crdt, grow-only counter | causal and eventual CRDT_SUM
crdt, PN counter | causal and eventual CRDT_SUM
crdt, observed-remove set | causal and eventual CRDT_SUM
abd | linearizable ABD
abd, no write-back | regular ABD_REGULAR
write-all | linearizable ROWA
mongodb | eventual MONGO_LOCAL | healthy: linearizable MONGO_STEADY
mongodb w=1 | eventual! MONGO_ALONE | healthy: linearizable MONGO_STEADY
mongodb linearizable | linearizable MONGO
"""
_TICK = {"tick_time": "500ms"}
# MongoDB's times at a fifth, so that a failover fits into a fault
_HASTY = {"election_timeout": "2s", "heartbeat_timeout": "2s", "heartbeat_interval": "400ms"}
_HASTY |= {"heartbeat_frequency": "2s", "connect_timeout": "4s"}
_IN_TOUCH = {"min_replicas_to_write": 2, "min_replicas_max_lag": "2s"}
_STORES: dict[str, tuple[str, dict[str, Any]]] = {  # each line's policy and settings
    **STORES,
    "zookeeper": ("zookeeper", {"sessions": "shared", **_TICK}),
    "zookeeper sync": ("zookeeper", {"read_mode": "sync", **_TICK}),
    "cassandra ANY": ("cassandra", {"write_consistency": "ANY"}),
    "cassandra QUORUM, no read repair": ("cassandra", {**QUORUM, "read_repair": "none"}),
    "redis, min-replicas 2": ("redis", {**SENTINEL, **_IN_TOUCH}),
    "redis, appendfsync always": ("redis", {**SENTINEL, "appendonly": "always"}),
    "postgres": ("postgres", {}),
    # where followers are cut off, these are nodes 1 and 2: the standby, 3, hears its primary, 0
    "postgres, reads at the standby": ("postgres", {"standby": 3, "standby_reads": True}),
    "crdt, last-write-wins register": ("crdt", {}),
    "crdt, multi-value register": ("crdt", {"type": "mv-register"}),
    "crdt, grow-only counter": ("crdt", {"type": "g-counter"}),
    "crdt, PN counter": ("crdt", {"type": "pn-counter"}),
    "crdt, observed-remove set": ("crdt", {"type": "or-set"}),
    "abd, no write-back": ("abd", {"write_back": False}),
    "mongodb": ("mongodb", _HASTY),
    "mongodb w=1": ("mongodb", {**_HASTY, "w": 1}),
    "mongodb linearizable": ("mongodb", {**_HASTY, "read_concern": "linearizable"}),
}
# Why each line looks as it does: what a reader who knows the system expects to see, and where it
# drops. The page shows it with the line.
_WHY = """
one server: Node 0 answers everything, one operation at a time. What cuts others off from it, or
  stops it, costs answers and never consistency.
zookeeper: A write has its place in one order (zxid) before it is acknowledged; a read is the own
  server's and may lag behind that order. So every fault leaves sequential consistency, and none
  leaves more: a server that is cut off serves what it last heard until it has been without its
  leader for syncLimit x tickTime.
zookeeper sync: The leader answers a sync from its own queue, without asking a quorum. That is
  enough while there is one leader; a leader that stood still while another was elected answers once
  more before it notices, so the pauses drop to sequential. Under a plain cut the sync of the
  deposed side gets no answer: the leader is silent to its followers, or its own clients are held
  back until it steps down.
etcd: Reads confirm the leader with a quorum (ReadIndex), writes commit by one: nothing but
  availability is lost under any fault of the table. That is the protocol: the releases before
  3.4.42, 3.5.28 and 3.6.9 had two races around pauses and changes of the leader in which a
  linearizable read was stale (etcd-io/etcd issue 20418 and pull 21375), which are not modelled.
etcd serializable: Reads are the own member's applied log: one order for all, seen late, also by a
  member that is cut off for as long as it is.
etcd lease reads: The leader trusts that nobody else leads while its lease runs. With check-quorum a
  leader that was cut off steps down only after up to two election timeouts, a new one is elected
  after one: wherever the leader is on the wrong side of a cut, or slept or ran slow behind one,
  both answer for a while and it drops to sequential. Crashes and cuts of followers leave it
  linearizable.
cassandra ONE: Two or three of five nodes hold a key. Whoever asks is answered by the replica that
  its coordinator takes for nearest, as a rule the same one each time, and replicas keep the highest
  timestamp: so one often sees the order of the timestamps, late, which is sequential, though nobody
  promises it. It drops as soon as a coordinator has to turn to another replica (cuts, crashes:
  reads go backwards until the hints have come), and with clocks apart: an acknowledged write with
  an older timestamp is overwritten by the past, so that its own client does not read it.
cassandra ANY: As ONE: a hint alone acknowledges a write only where no replica of the key answers,
  which few of these faults bring about.
cassandra QUORUM: R + W > RF and blocking read repair: linearizable key by key as long as timestamps
  follow real time. Clocks 2 s apart reorder acknowledged writes, with reads that miss them, at full
  availability. When all replicas of a key lose power at once, what the commit log had not synced
  (up to 10 s) goes with them.
cassandra QUORUM, no read repair: Without read repair a write that reached only one replica (its
  coordinator was cut off) is read by one quorum and not by the next: reads go backwards, first
  under cuts in which quorums change. What was acknowledged is still seen: no read is stale (REG).
cassandra SERIAL: Each operation is a round of Paxos by ballot, not by the clients' timestamps:
  skewed clocks do not hurt it. Unsynced Paxos state lost on all replicas does. A round is up to
  eight messages one after another: where they are slow or lost against the time between two
  operations on a key, proposers outbid each other and hardly anything is answered.
dynamo, merging: A client that merges writes the descendant of all siblings it read: nothing seen is
  lost, and replicas hold causal histories. Siblings are no register's answer, and writes that
  merely overlap leave them too: causal consistency at most, healthy or not, and less where a sloppy
  quorum answers from nodes that lack what the last one had.
dynamo, last write wins: As before, but the client keeps the sibling with the largest timestamp: of
  concurrent writes, all acknowledged, one is left, and the others were for nothing. With one value
  a read it can look linearizable as long as nothing is cut.
redis: One primary executes all commands and acknowledges before its replicas have them. Whenever
  the Sentinels elect another (leader cut, paused or crashed for longer than down-after) what was
  not yet replicated is lost, and under a cut all that the old primary goes on acknowledging. A cut
  of two followers may end so, too: their Sentinels are quorum (2) enough to call the primary down,
  and on heal may find the votes of the others before they hear from it; a vote does not ask whether
  it is down. While the primary stays it is linearizable. An order that may ignore real time can put
  the lost branch before the other, so that sequential often survives the loss: hence the loss is
  counted apart (!). Under 'drift + leader alone' some trials end before the deposed primary has
  dropped its branch, which is then not counted as lost: a Sentinel converts it at the second INFO
  after heal, 10 s on (sentinel.c: the role stable for 8 s, INFO every 10 s), and its new primary
  begins the full resynchronisation 4 to 6 s later by its own clock (repl-diskless-sync-delay 5, in
  whole seconds), which is up to 8.6 s where that runs at 0.7: real servers so timed would be as
  late.
redis, min-replicas 2: A primary that hears of fewer than two replicas within max-lag refuses
  writes: the split brain loses some seconds of them instead of all, but not none.
redis, appendfsync always: Losing power costs nothing any more; a failover does, as replication is
  asynchronous all the same.
postgres: One server: as `one server`, with a write-ahead log.
postgres, asynchronous standby: Promotion without fencing: behind a cut two primaries acknowledge,
  and what the standby had not received is lost.
postgres, synchronous standby: What is acknowledged is on the standby, so a failover loses nothing;
  but an old primary that was not fenced goes on answering reads, also of commits whose wait a
  client gave up, which only it has. No order in real time explains both sides; one that ignores it
  does (SEQ). A read of such a commit is not called stale, its outcome being unknown (REG); one of
  what stood there before the promotion is.
postgres, reads at the standby: The standby replays the log in order, later: a client that reads
  there may not find its own writes yet (most of all while the primary is down) and never reads
  backwards; clients of the primary see the present.
crdt, last-write-wins register: Every node answers from what it holds and gossips. Concurrent
  writes: the larger stamp stays, the other was acknowledged for nothing. In the end all agree.
crdt, multi-value register: As before, with concurrent writes kept as siblings: their order is
  causal, nothing acknowledged is dropped unseen.
crdt, grow-only counter: Increments commute: no order is needed, so causal memory holds under every
  fault at full availability, and every acknowledged increment is in every total in the end. What is
  missing is recency: nine reads of ten lack an increment that some other node had acknowledged.
crdt, PN counter: Two grow-only counters, one of them taken away: amounts of both signs commute,
  too. A total may now fall because an amount below 0 came, so a falling total alone breaks nothing:
  what each read had seen is the replicas' own word, verified against every total.
crdt, observed-remove set: As the counters. A remove takes the adds away that its replica had seen,
  and a concurrent add wins; each element is added once here, so that what is gone stays gone. Which
  of several removes a read had seen its answer does not say: a level holds if some way to have seen
  them keeps it.
abd: Reads write back what they found to a majority: linearizable under every fault that leaves one.
abd, no write-back: Every read still meets every completed write in some node of its majority, so
  none is stale (REG); but a write under way, or one whose writer was cut off or crashed, may be
  read by one majority and not by the next: reads go backwards.
write-all: Reads one copy, writes all: one copy that cannot be written stops all writes, and nothing
  else is lost.
mongodb: A write is confirmed when a majority has it, so none is lost. But the primary answers reads
  alone, with all that it has: one that is cut off shows writes that will be rolled back, and goes on
  answering for a moment after another was elected.
mongodb w=1: The primary confirms alone. What it took while it was cut off, or had not journalled
  when its power failed, is gone, and who has read it has read what never was.
mongodb linearizable: After each read the primary writes a no-op and waits until a majority has it.
  One that was replaced gets no such majority: only answers are lost.
"""
WHY = dict(parse_named_entries(_WHY))
_ASKED = dict.fromkeys(("crdt, PN counter", "crdt, observed-remove set"), TAKES_AWAY)


def _claims(promises: Iterable[str]) -> Iterator[tuple[str, Claim]]:
    """The promises of a line, by the faults that they are for."""
    for promise in promises:
        faults, _, text = promise.rpartition(": ")
        said, source = text.rsplit(" ", 1)
        level, _, beside = said.removesuffix("!").partition(" and ")
        claim = Claim(level, SOURCES[source], said.endswith("!"), beside or None)
        yield from ((fault, claim) for fault in faults.split(", "))


RUNGS = tuple(
    LadderConfig(name, *_STORES[name], dict(_claims(promises)), _ASKED.get(name))
    for name, *promises in table_lines(_PROMISES)
)
_NOT_IN_CI = {
    *("cassandra ANY", "dynamo, last write wins", "redis, min-replicas 2", "postgres"),
    *("redis, appendfsync always", "postgres, asynchronous standby"),
    *("mongodb", "mongodb w=1", "mongodb linearizable"),
    *("postgres, reads at the standby", "crdt, multi-value register", "abd, no write-back"),
}
CI_RUNGS = tuple(rung.name for rung in RUNGS if rung.name not in _NOT_IN_CI)
CI_FAULTS = (
    *("none", "leader cut", "bridge", "pause + cut", "clock skew"),
    *("power failure", "drift + leader alone"),
)
