"""What a node of a real trial observes and records, with a stub in place of its servers."""

import asyncio
import time

import pytest
from support.stub_servers import InMemory, InMemoryLog

import capray
from capray.addons.real_servers import PrimaryPool, Rejected
from capray.addons.real_servers.plan import TrialPlan, require_supported
from capray.addons.real_servers.replica_log import add_overwritten_writes
from capray.errors import InputError
from capray.record.record import Operation, Record, Version
from capray.scenario.scenario import from_dict

pytest.importorskip("psutil")
from capray.addons.real_servers import server_processes
from capray.addons.real_servers.network_actor import merge_versions
from capray.addons.real_servers.node import Node


@pytest.fixture
def node_of(tmp_path):
    def create(number=0, database=InMemory, **fields):
        scenario = from_dict({"policy": database.policy, "nodes": 3, "duration": "60s", **fields})
        unused = {"paths": {}, "version": "1", "network": "bridge", "first_leader": 0}
        plan = TrialPlan(scenario=scenario, seed=0, database=database, **unused)
        node = Node(plan, number, tmp_path / str(number))
        node.origin_s = time.monotonic()
        return node

    return create


async def send(node, function, value=None):
    await node.request(node.now_us(), function, "k0", value)
    await asyncio.gather(*node.attempts)
    return node.client.history[-1]


def test_a_write_held_only_by_a_dead_former_primary_counts_as_lost(node_of):
    old, new = node_of(0), node_of(1)
    new.origin_s = old.origin_s

    async def fail_over():
        await send(old, "write", 7)
        await old._poll()
        old.database.error = ConnectionRefusedError()
        await old._poll()
        await new._poll()

    asyncio.run(fail_over())
    assert [role for _, _, role in old.roles] == ["leader", "down"]
    # The new primary was promoted first here, so only the role `down` lets it decide.
    observed = {"roles": [(0, 1, "leader"), *old.roles], "versions": old.log.versions}
    trial = {"policy": "redis", "nodes": 2, "seed": 0, "scenario": "", "end": 10**8}
    empty = {"faults": [], "counters": {}, "placement": {"k0": (0, 1)}}
    record = Record(history=old.client.history, **observed, **trial, **empty)
    assert capray.measure(record)["lost_writes"] == 1


@pytest.mark.parametrize(
    ("state", "error"), [("healthy", ""), ("crashed", ""), ("paused", "paused"), ("dead", "gone")]
)
def test_an_unreadable_replica_that_has_not_crashed_makes_the_versions_unknown(
    node_of, state, error
):
    healthy, other = node_of(0), node_of(1)
    other.outage = "connection refused" if state == "crashed" else ""
    other.database.error = OSError("gone") if state == "dead" else None
    if state == "paused":
        other.unpaused.clear()
    results = [asyncio.run(node.finish()) for node in (healthy, other)]
    assert results[1].log_error == error and error in results[1].server_log
    assert merge_versions(results, [], 10**8) == (None if error else [])


def test_every_node_with_a_replica_of_any_key_is_observed(node_of):
    class Ring(InMemory):
        policy = "cassandra"

    nodes = [node_of(n, Ring, nodes=5, settings={"replication_factor": 3}) for n in range(5)]
    assert len(nodes[0].scenario.placement("k0")) == 3
    assert all(asyncio.run(node.finish()).is_log_current for node in nodes)


def test_log_keys_use_append_and_poll_instead_of_write_and_read(node_of):
    node = node_of(database=InMemoryLog)
    operations = [asyncio.run(send(node, *request)) for request in (("write", 7), ("read",))]
    assert [(op.f, op.result) for op in operations] == [("append", 0), ("poll", [[0, 7]])]


def test_a_database_class_without_poll_is_rejected_for_log_keys(monkeypatch):
    monkeypatch.setattr(InMemory, "policy", "kafka")
    with pytest.raises(InputError, match="keys that are logs .*LogDatabase"):
        require_supported(from_dict({"policy": "kafka"}), ["support.stub_servers:InMemory"])


def test_a_server_log_states_the_trial_start_time_and_the_bytes_truncated(node_of, monkeypatch):
    monkeypatch.setattr(server_processes, "MAX_LOG_BYTES", 4)
    node = node_of()
    node.servers.log_path.write_text("first last")

    async def run():
        await node.begin(node.origin_s, "noon")
        return await node.finish()

    assert asyncio.run(run()).server_log.splitlines() == [
        "capray: time 0 of the trial is noon",
        "capray: the first 6 bytes of output are left out",
        "last",
    ]


@pytest.mark.parametrize(("is_connected", "outcome"), [(False, "fail"), (True, "info")])
def test_a_timed_out_write_counts_as_failed_only_if_never_sent(node_of, is_connected, outcome):
    async def connect(host):
        return host if is_connected else await asyncio.Future()

    class Silent(InMemory):
        async def write(self, key, value):
            async with PrimaryPool("a", connect, None, do_nothing, 10**9, 10**9).borrow():
                await asyncio.Future()

    operation = asyncio.run(send(node_of(0, Silent, workload={"deadline": "10ms"}), "write", 7))
    assert (operation.type, operation.error) == (outcome, "timeout")


async def do_nothing(connection):
    return False


def test_primary_discovery_skips_read_only_hosts_and_resumes_after_a_timeout():
    tried = []

    async def connect(host):
        tried.append(host)
        if host != "primary":
            raise TimeoutError if host == "silent" else Rejected("read-only")
        return host

    async def borrow():
        async with pool.borrow() as connection:
            return connection

    hosts = ["replica", "silent", "primary"]
    pool = PrimaryPool(hosts, connect, do_nothing, do_nothing, 10**9, 10**9)
    with pytest.raises(Rejected, match="could not connect"):
        asyncio.run(borrow())
    assert [asyncio.run(borrow()), asyncio.run(borrow())] == ["primary", "primary"]
    assert tried == hosts


def test_an_unobserved_write_counts_as_overwritten_only_by_a_higher_timestamp():
    fields = {"process": 0, "f": "write", "key": "x", "result": None, "invoke": 0, "complete": 1}
    history = [Operation(value=ts, ts=ts, type="ok", **fields) for ts in (20, 10, 30, 40)]
    versions = add_overwritten_writes([Version(5, 0, "x", 30, (30, 0), "apply", ())], history)
    assert [(each.value, each.superseded) for each in versions] == [
        (10, ()),
        (20, (10,)),
        (30, (20,)),
    ]
