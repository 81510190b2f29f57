"""The memory, the time and the polls of real trials, which are decided before any server starts."""

import asyncio
import re
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest
from support.mock_sandbox import replace_sandbox

import capray
from capray.addons.databases.cassandra.real_server import Cassandra
from capray.addons.databases.zookeeper.real_server import ZooKeeper
from capray.addons.real_servers import cost
from capray.addons.real_servers.comparison import precision_of
from capray.addons.real_servers.engine import split_into_batches
from capray.addons.real_servers.node import Node
from capray.addons.real_servers.plan import plan_trial, require_supported
from capray.errors import InputError
from capray.scenario.scenario import from_dict


def test_a_cluster_that_does_not_fit_is_refused_with_the_largest_size_that_does(monkeypatch):
    monkeypatch.setattr(cost, "free_bytes", lambda: 8 * 10**9)
    monkeypatch.setattr("capray.addons.real_servers.requirements.require_linux", lambda: None)
    with pytest.raises(InputError, match="nodes: 21 is not accepted") as refusal:
        plan_trial(from_dict({"policy": "cassandra", "nodes": 21}), 0)
    largest = int(re.search(r"at most (\d+) for real Cassandra", str(refusal.value))[1])
    cost.require_memory(Cassandra, largest)
    with pytest.raises(InputError):
        cost.require_memory(Cassandra, largest + 1)


@pytest.mark.parametrize("clusters", [0, 4])
def test_the_clusters_of_a_batch_fit_the_memory_together(monkeypatch, clusters):
    room_mb = 7 * cost.node_memory_mb(Cassandra)
    monkeypatch.setattr(cost, "free_memory_for_nodes_mb", lambda: room_mb)
    jobs = [(seed, from_dict({"policy": "cassandra", "nodes": 3}), seed) for seed in range(4)]
    assert [len(batch) for batch in split_into_batches(jobs, 64, clusters)] == [2, 2]


@pytest.mark.parametrize(("nodes", "precision_ms"), [(3, 200), (9, 300), (21, 700)])
def test_rarer_polls_lower_only_the_precision_of_the_time_to_converge(nodes, precision_ms):
    scenario = from_dict({"policy": "zookeeper", "nodes": nodes, "workload": {"deadline": "200ms"}})
    assert precision_of("convergence_us", scenario) == precision_ms * 1000
    assert precision_of("failover_write_us", scenario) == 200_000


@pytest.mark.extended
@pytest.mark.parametrize("after", [{}, {"after": "20s"}])
def test_a_real_trial_lasts_until_its_simulations_converge(tmp_path, monkeypatch, capsys, after):
    servers = replace_sandbox(tmp_path, monkeypatch)
    # TCP next retransmits about 50 s after this partition has healed.
    variant = capray.Variant(label="z", policy="zookeeper", settings={"tick_time": "500ms"})
    sweep = capray.Sweep(
        name="slow",
        variants=[variant],
        grids=[capray.Grid(nodes=[3], durations=["60s"], shape="leader-minority")],
        base={"workload": {"rate": 2}},
        seeds=1,
        **after,
    )
    [simulated] = capray.run_sweep(sweep, "simulated", engine="local").ordered()
    [real] = capray.run_sweep(sweep, "real", engine="real").ordered()
    assert real["scenario"] == simulated["scenario"]
    [plan] = servers.plans
    observed_us = plan.extended_scenario.load_us - sweep.at_us - 60_000_000
    if after:
        assert observed_us == 20_000_000
    else:
        assert observed_us >= simulated["convergence_us"] > 30_000_000
    assert "The trial on real servers will take about" in capsys.readouterr().err
    capray.run_sweep(sweep, "real", engine="real")
    assert servers.trials == 1
    assert "will take" not in capsys.readouterr().err


@pytest.mark.extended
def test_real_trials_resume_only_with_their_own_length(tmp_path, monkeypatch):
    servers = replace_sandbox(tmp_path, monkeypatch)
    parts = {
        "name": "old",
        "variants": [capray.Variant(label="a", policy="zookeeper")],
        "grids": [capray.Grid(nodes=[3], durations=["1s"])],
        "base": {"workload": {"rate": 1}},
    }
    capray.run_sweep(capray.Sweep(**parts, seeds=1, after="20s"), "real", engine="real")
    with pytest.raises(capray.InputError, match="until_settled is false in the stored results"):
        capray.run_sweep(capray.Sweep(**parts, seeds=2), "real", engine="real")
    capray.run_sweep(capray.Sweep(**parts, seeds=2, after="20s"), "real", engine="real")
    assert [plan.seed for plan in servers.plans] == [0, 1]


@pytest.mark.parametrize("reads", [0, 7])
def test_a_coordinator_serves_its_past_reads_in_the_announced_time(monkeypatch, reads):
    scenario = from_dict({"policy": "cassandra", "nodes": 3, "settings": {"past_reads": reads}})
    database = require_supported(scenario)(1, 3, scenario.policy_settings, {})
    database._execute = AsyncMock(return_value=[])
    monkeypatch.setattr(asyncio, "sleep", AsyncMock())
    asyncio.run(database.warm_up(["a", "b", "c"]))
    sent = [call.args[1:] for call in database._execute.await_args_list]
    assert sent == [("ALL", key) for key in "abcabca"[:reads]]
    slept_s = sum(call.args[0] for call in asyncio.sleep.await_args_list)
    assert slept_s == pytest.approx(database.warm_up_time_us() / 1e6)


def test_a_coordinator_keeps_reading_like_the_workload_until_the_warm_up_ends(monkeypatch):
    settings = {"past_reads": 1, "read_consistency": "QUORUM"}
    scenario = from_dict({"policy": "cassandra", "nodes": 3, "settings": settings})
    database = Cassandra(1, 3, scenario.policy_settings, {})
    database.reads_per_second = 4
    database._execute = AsyncMock(side_effect=[[], TimeoutError, *[[]] * 100])
    sleep, pauses_s = asyncio.sleep, []
    monkeypatch.setattr(asyncio, "sleep", lambda seconds: sleep(0, pauses_s.append(seconds)))

    async def count_reads():
        for _ in range(30):
            await sleep(0)
        return database._execute.await_count

    async def warm_up():
        await database.warm_up(["a"])
        assert await count_reads() > 3
        database.end_warm_up()
        assert await count_reads() == await count_reads()

    asyncio.run(warm_up())
    assert {call.args[1] for call in database._execute.await_args_list[1:]} == {"QUORUM"}
    assert pauses_s[-1] == 0.25


@pytest.mark.parametrize(("fault_us", "end_us"), [(100, 100), (900, 500)])
def test_the_warm_up_ends_with_the_first_request_or_fault(fault_us, end_us):
    scenario = SimpleNamespace(requests=[], faults=[SimpleNamespace(at_us=fault_us)])
    node = Mock(scenario=scenario, workload=[(500,), (700,)], _sleep_until=AsyncMock())
    asyncio.run(Node._end_warm_up(node))
    node._sleep_until.assert_awaited_once_with(end_us)
    node.database.end_warm_up.assert_called_once()


def test_a_zookeeper_client_keeps_its_pace_of_reconnecting_in_a_long_outage(monkeypatch):
    retry = pytest.importorskip("kazoo.retry")
    monkeypatch.setattr("kazoo.client.KazooClient.start_async", lambda _: None)
    settings = from_dict({"policy": "zookeeper"}).policy_settings
    attempts = ZooKeeper(0, 3, settings, {})._sessions[0]._conn_retry
    pauses_s = []
    attempts.sleep_func = pauses_s.append
    attempts.interrupt = None

    def connect():
        if len(pauses_s) < 500:
            raise retry.ForceRetryError

    attempts(connect)
    assert min(pauses_s) >= 0.1
    assert max(pauses_s) <= 0.3


def test_zookeepers_whole_log_is_read_with_few_requests_in_flight():
    in_flight = []

    def respond(value):
        in_flight.append(value)
        assert len(in_flight) <= 8

        def get():
            in_flight.clear()
            return value

        return SimpleNamespace(rawlink=lambda notify: notify(None), get=get)

    database = ZooKeeper(0, 3, from_dict({"policy": "zookeeper"}).policy_settings, {})
    stat = SimpleNamespace(numChildren=100, czxid=2 << 32)
    database._session = lambda: SimpleNamespace(
        exists_async=lambda _: respond(stat),
        get_async=lambda path: respond((f'["k", "{int(path[-10:])}"]', stat)),
    )
    assert asyncio.run(database.read_log(3)) == [("k", str(it), 2) for it in range(3, 100)]


def test_a_node_has_sampled_the_simulated_requests_before_the_trial_begins(tmp_path):
    scenario = from_dict({"policy": "zookeeper", "nodes": 3, "duration": "3s"})
    plan = SimpleNamespace(
        extended_scenario=scenario,
        seed=4,
        database_on=lambda node: ZooKeeper(node, 3, scenario.policy_settings, {}),
    )
    sent = [op for op in capray.simulate(scenario, 4).history if op.node == 1 and not op.final]
    assert sent
    assert Node(plan, 1, tmp_path / "node").workload == [
        (op.invoke, op.f, op.key, op.value) for op in sent
    ]
