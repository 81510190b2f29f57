"""The faults of the ladder study, and the explanation that its page gives for each configuration.

The configurations and their claims are in `capray.guarantees.documented`.

The faults last from 7 s to 15 s of 23 s. Keys are two, and links slow and variable against the requests'
spacing, so that operations contend. Counters and sets are given distinct numbers; two in five updates of
the PN counter and the observed-remove set take something away again.
"""

from __future__ import annotations

from typing import Any

from capray.guarantees.documented import RUNGS, FaultColumn
from capray.plain_tables import parse_named_entries, table_lines

SECOND = 1_000_000
AT_US, FOR_US, LOAD_US = 7 * SECOND, 8 * SECOND, 23 * SECOND
NODES = 5
EXP = {"shape": "exponential", "mean_us": 2000}
LINK = {"floor_us": 500, "latency": EXP}
WORKLOAD = {"rate": 10, "keys": 2}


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

# ---- why each configuration behaves as it does ---------------------------------------------------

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
mysql semisync, failover: A source without replicas continues asynchronously after its timeout, and
  nothing fences it. The writes that the promoted replica lacks are discarded.
mysql group: A majority orders each write, so no acknowledged write is lost. Reads are local, so a
  partitioned primary serves stale reads until it learns that it was expelled.
mysql group BEFORE: Each read waits for a message that a majority has ordered. A member without a
  majority therefore answers no read.
"""
WHY = dict(parse_named_entries(_WHY))


_NOT_IN_CI = {
    *("cassandra ANY", "dynamo, last write wins", "redis, min-replicas 2", "postgres"),
    *("redis, appendfsync always", "postgres, asynchronous standby"),
    *("mongodb", "mongodb w=1", "mongodb linearizable"),
    *("mysql semisync, failover", "mysql group", "mysql group BEFORE"),
    *("postgres, reads at the standby", "crdt, multi-value register", "abd, no write-back"),
}
CI_RUNGS = tuple(rung.name for rung in RUNGS if rung.name not in _NOT_IN_CI)
CI_FAULTS = (
    *("none", "leader cut", "bridge", "pause + cut", "clock skew"),
    *("power failure", "drift + leader alone"),
)
