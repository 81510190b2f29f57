"""What a Cassandra node does by which clock, and what waits for its disk, on which no other test
looks."""

from typing import Any

import pytest
from support.contention import contended

from capray.policies.cassandra.messages import Mutation, Prepare, Promise
from capray.policies.cassandra.replica import Cassandra
from capray.policies.cassandra.settings import CassandraSettings
from capray.record.record import Record
from capray.replica import SEND
from capray.replica.testing import FakeLink
from capray.simulation.trial import simulate

S = 1_000_000
SYNC_US = 8_000


def batch_cluster() -> FakeLink:
    """Four nodes with disks of 8 ms; k0 is on nodes 0, 1 and 2."""
    settings = CassandraSettings(partitioner="key_number", num_tokens=1, commitlog_sync="batch")
    link = FakeLink(Cassandra, 4, settings, sync_us=SYNC_US)
    link.run_for(S)
    return link


def test_with_a_batch_commit_log_a_value_is_not_readable_before_the_sync() -> None:
    """Keyspace.applyInternal: "write the mutation to the commitlog and memtables", in this order;
    CommitLog.add: "syncing disk if necessary"."""
    link = batch_cluster()
    write = link.request(0, "write", "k0", "v")
    link.run_for(SYNC_US - 1_000)
    early = [link.request(node, "read", "k0") for node in (0, 3)]
    link.run_for(600)
    assert write not in link.replies
    assert [link.replies[read].result for read in early] == [None, None]
    for node in range(4):
        link.crash(node, host=True)
    link.run_for(S)
    for node in range(4):
        link.restart(node)
    link.run_for(20 * S)
    assert link.values("k0") == [None] * 4


def test_a_duplicate_mutation_is_acknowledged_only_after_its_commit_log_sync() -> None:
    """CommitLog.add appends every mutation, and waits for its sync."""
    link = batch_cluster()
    sent = len(link.log)
    replica = link.replica(1)
    for number in (7, 8):
        replica.on_message(0, Mutation(number, "k0", (S, "v", 0), link.now))
        link.trial.nodes[1].apply_effects(link.now, replica.effects)
        link.run_for(SYNC_US // 2)
    assert not [line for line in link.log[sent:] if "Ack(id=8)" in line]
    link.run_for(SYNC_US - 1)
    assert not [line for line in link.log[sent:] if "Ack(id=8)" in line]
    link.run_for(SYNC_US)
    assert [line for line in link.log[sent:] if "Ack(id=8)" in line]


def test_with_a_batch_commit_log_a_paxos_promise_is_synced_before_being_sent() -> None:
    """SystemKeyspace.savePaxosWritePromise: a write of system.paxos, as any other."""
    link = batch_cluster()
    replica = link.replica(2)
    replica.on_message(0, Prepare(1, "k0", (link.now, 1), link.now))
    kinds = [effect[0] for effect in replica.effects]
    assert [type(effect[2]) for effect in replica.effects if effect[0] == SEND] == [Promise]
    assert replica.effects[kinds.index(SEND) - 1][2] is True  # persisted, synced


def skewed(offset: str, **settings: Any) -> Record:
    """Links of 60 ms, and a clock that is set while requests are under way."""
    skew = {"kind": "skew", "nodes": [0], "offset": offset, "at": "5s", "for": "2s"}
    scenario = {
        "policy": "cassandra",
        "nodes": 3,
        "duration": "8s",
        "settings": {"read_consistency": "ALL", "write_consistency": "ALL", **settings},
        "link": {"latency": {"shape": "constant", "value": "60ms"}},
        "workload": {"rate": 60},
        "faults": [skew],
    }
    return simulate(contended(scenario), 4)


@pytest.mark.repeats
@pytest.mark.parametrize("offset", ["9s", "-9s"])
def test_clock_skew_does_not_expire_requests_in_flight(offset: str) -> None:
    """RequestCallbacks.expire: "long start = preciseTime.now()", a monotonic clock."""
    record = skewed(offset, internode_timeout="false")
    assert {op.type for op in record.history} == {"ok"}
