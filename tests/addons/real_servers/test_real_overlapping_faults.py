"""Faults that overlap on one real node have the same meaning as in the simulation.

The tests run the real engine's network actor and nodes in virtual time, with mock processes.
"""

import asyncio
import signal
from pathlib import Path
from tempfile import TemporaryDirectory
from unittest import mock
from unittest.mock import Mock

import msgspec
import pytest
from support.stub_servers import InMemory

import capray
from capray.addons.real_servers.plan import TrialPlan
from capray.scenario.scenario import from_dict

pytest.importorskip("psutil")
from capray.addons.real_servers import network_actor, node
from capray.addons.real_servers.network import bridge

SECOND = 1_000_000


def fault(kind, at_s, for_s, nodes=(0,), **settings):
    times = {"at": f"{at_s}s", "for": f"{for_s}s"}
    return {"kind": kind, "nodes": list(nodes), "settings": settings, **times}


def rolling(**settings):
    return fault("rolling-restart", 1, 0, (), **settings)


class Instant(InMemory):
    """A server without roles that exits and starts at once, as the policy `abd` does."""

    exit_s = 0

    def commands(self):
        return [["server"]]

    async def accepts_clients(self):
        return True

    async def role(self):
        return None


class Slow(Instant):
    """A server that needs 2 s to exit. Node 2 leads first, and hands over to node 1 in 1 s."""

    exit_s = 2

    async def role(self):
        return "leader" if self.node in self.paths["leaders"] else "follower"

    async def on_action(self, action):
        await asyncio.sleep(1)
        if action.to == self.node:
            raise RuntimeError("it already leads")
        self.paths["leaders"].append(1 if action.to < 0 else action.to)  # The old role lingers.


def run_in_virtual_time(raw, database, monkeypatch, extension_us=0):
    """Return the record of a trial of the real engine whose servers are mocks."""
    loop, clock = asyncio.new_event_loop(), [0]
    monkeypatch.setattr(network_actor, "read_cpu_ticks", Mock())  # Only Linux has /proc/stat.
    monkeypatch.setattr(network_actor, "cpu_usage_since", lambda _: 0.0)

    def skip(timeout_s):
        clock[0] += round(timeout_s * SECOND)
        return []

    def call(method, *arguments, nodes=range(3)):
        return [loop.run_until_complete(getattr(cluster[n], method)(*arguments)) for n in nodes]

    loop.time, loop._clock_resolution, loop._selector.select = lambda: clock[0] / SECOND, 1e-6, skip
    servers = Mock(terminate=lambda _: asyncio.sleep(database.exit_s))
    monkeypatch.setattr(node, "ServerProcesses", lambda *_: servers)
    monkeypatch.setattr(node, "enter_new_network", Mock())
    monkeypatch.setattr(network_actor, "Bridge", lambda _: Mock(remove=lambda _: {}))
    monkeypatch.setattr(network_actor, "start_own_session", Mock())
    for owner in (node.Node, network_actor.RealNetworkActor):
        monkeypatch.setattr(owner, "now_us", lambda _: clock[0])
    unused = {"seed": 0, "version": "1", "network": "bridge", "first_leader": 0}
    unused["extension_us"] = extension_us
    plan = TrialPlan(scenario=from_dict(raw), database=database, paths={"leaders": [2]}, **unused)
    folders = [TemporaryDirectory() for _ in range(3)]
    directories = [Path(folder.name) for folder in folders]
    cluster = [node.Node(plan, *place) for place in enumerate(directories)]
    network = network_actor.RealNetworkActor(plan, cluster, directories)
    network._call = call
    network.agenda.delayfunc = lambda us: loop.run_until_complete(asyncio.sleep(us / SECOND))
    record, _ = network.run(0)
    loop.run_until_complete(asyncio.sleep(0))  # This lets the cancelled tasks end.
    loop.close()
    for folder in folders:
        folder.cleanup()
    return record


def scenario(policy, faults, rate=0):
    load = {"workload": {"rate": rate, "deadline": "100ms"}, "duration": "12s", "quiet": "0s"}
    return {"policy": policy, "nodes": 3, "faults": faults, **load}


def seconds(*times_us):
    return tuple(None if us is None else round(us / SECOND) for us in times_us)


def summarize(window):
    """Return a window's kind, nodes, note, start and end, and then the stages of its stops."""
    stages = [seconds(*msgspec.structs.astuple(stop)[2:]) for stop in window.stops or ()]
    return window.kind, window.nodes, window.note, seconds(window.at, window.until), *stages


@pytest.mark.repeats
@pytest.mark.parametrize(
    "faults",
    [
        [fault("crash-process", 1, 3), fault("pause", 2, 5)],
        [fault("pause", 1, 6), fault("crash-process", 2, 2)],
        [fault("pause", 1, 5), fault("crash-process", 2, 1), fault("pause", 4, 4)],
        [fault("pause", 1, 3), fault("pause", 2, 5)],
        [fault("stop", 1, 3), fault("crash-host", 2, 4), fault("stop", 8, 0)],
        [fault("crash-process", 1, 2), fault("stop", 2, 3), fault("pause", 4, 3)],
        [fault("pause", 1, 4), fault("stop", 2, 1)],
        [fault("pause", 1, 8), fault("stop", 2, 1, grace="2s"), fault("pause", 5, 1)],
        [rolling(down="1s", wait="2s")],
        [rolling(down="1s"), fault("crash-process", 2.2, 0, [1])],
    ],
)
def test_real_nodes_run_in_the_same_seconds_as_simulated_nodes(faults, monkeypatch):
    def observe(record):
        served = [op for op in record.history if op.node == 0 and op.type == "ok"]
        inner = {op.complete // SECOND for op in served if 0.2 < op.complete / SECOND % 1 < 0.8}
        return inner, list(map(summarize, record.faults))

    raw = scenario("abd", faults, rate=20)
    assert observe(run_in_virtual_time(raw, Instant, monkeypatch)) == observe(capray.simulate(raw))


def test_a_slow_exit_delays_the_start_unless_the_grace_period_ends_first(monkeypatch):
    faults = [fault("stop", 1, 1), fault("stop", 5, 0.1, grace="1s")]
    record = run_in_virtual_time(scenario("mongodb", faults), Slow, monkeypatch)
    assert list(map(summarize, record.faults)) == [
        ("stop", (0,), "", (1, 3), (1, 3, 3, 3, 3)),
        ("stop", (0,), "the grace period ended with SIGKILL", (5, 6), (5, 6, 6, 6, 6)),
    ]


def test_the_leader_restarts_last_and_its_lingering_role_attracts_no_further_stop(monkeypatch):
    faults = [rolling(switchover_first=True), fault("stop", 10, 0, ["leader"])]
    record = run_in_virtual_time(scenario("mongodb", faults), Slow, monkeypatch)
    assert list(map(summarize, record.faults)) == [
        ("rolling-restart", (0, 1, 2), "", (1, 8)),
        ("stop", (1,), "", (1, 3), (1, 3, 3, 3, 3)),
        ("stop", (0,), "", (3, 5), (3, 5, 5, 5, 5)),
        ("stop", (2,), "", (5, 8), (6, 8, 8, 8, 8)),
        ("stop", (1,), "", (10, None), (10, 12, None, None, None)),
    ]
    assert [window.step_of for window in record.faults[1:4]] == [0, 0, 0]


def test_a_switchover_passes_on_its_target_and_notes_a_refusal(monkeypatch):
    faults = [fault("switchover", at_s, 0, ["leader"], to=0) for at_s in (1, 4)]
    record = run_in_virtual_time(scenario("mongodb", faults), Slow, monkeypatch)
    assert list(map(summarize, record.faults)) == [
        ("switchover", (2,), "", (1, 2)),
        ("switchover", (0,), "it already leads", (4, 5)),
    ]


@pytest.mark.parametrize("final_reads", [True, False])
def test_an_extended_trial_sends_the_requests_of_a_longer_scenario(monkeypatch, final_reads):
    raw = scenario("abd", [], rate=2) | {"final_reads": final_reads}
    real = run_in_virtual_time(raw, Instant, monkeypatch, extension_us=5 * SECOND)
    simulated = capray.simulate(raw | {"duration": "17s"})
    sent, expected = (
        sorted((op.node, op.final, op.f, op.key) for op in it.history) for it in (real, simulated)
    )
    assert sent == expected
    assert any(op.final for op in real.history) == final_reads
    assert (real.scenario, real.extension_us) == (from_dict(raw).digest(), 5 * SECOND)


def test_the_program_nft_replaces_a_library_that_cannot_be_found(monkeypatch):
    run = Mock(return_value="counter packets 7 bytes 420")
    monkeypatch.setattr(bridge, "enter_new_network", Mock())
    monkeypatch.setattr(bridge, "Nftables", Mock(side_effect=OSError))
    monkeypatch.setattr(bridge, "_run_script", run)
    assert bridge.Bridge(3).remove(4) == {"dropped": 7}
    run.assert_called_with(bridge.NFT, "delete table bridge rule4")


def test_a_host_returns_although_the_kernel_has_already_deleted_its_port(monkeypatch):
    commands = []

    def run(self, program, line):
        commands.append(line.split()[1])
        if "delete" in line:
            raise RuntimeError('ip failed: Cannot find device "port0"')

    monkeypatch.setattr(bridge.Bridge, "_run", run)
    monkeypatch.setattr(bridge, "enter_new_network", Mock())
    monkeypatch.setattr(bridge, "Nftables", Mock())
    monkeypatch.setattr(bridge, "call_in_network_of", lambda *_: None)
    links = bridge.Bridge(3)
    links.attach(0, 1)
    links.attach(0, 2)
    assert commands[-2:] == ["delete", "add"]


def test_a_crashing_host_stops_running_before_its_links_are_blocked(monkeypatch):
    steps = []
    block = network_actor.RealNetworkActor.block

    def note_and_block(network, links):
        steps.extend(network.node_actors[0].servers.method_calls)
        return block(network, links)

    monkeypatch.setattr(network_actor.RealNetworkActor, "block", note_and_block)
    run_in_virtual_time(scenario("abd", [fault("crash-host", 1, 2)]), Instant, monkeypatch)
    assert mock.call.send_signal(signal.SIGSTOP) in steps
    assert mock.call.kill() not in steps
