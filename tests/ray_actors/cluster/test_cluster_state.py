"""A sweep reports the CPUs in use, what it waits for, and each machine that dies."""

from types import SimpleNamespace

import pytest

from capray.ray_actors.cluster import cluster_state


@pytest.fixture
def cluster(monkeypatch):
    it = SimpleNamespace(nodes=[], now=0.0)
    fake_ray = SimpleNamespace(nodes=lambda: it.nodes, available_resources=lambda: {"CPU": 1})
    monkeypatch.setattr(cluster_state, "ray", fake_ray)
    monkeypatch.setattr(cluster_state, "time", SimpleNamespace(monotonic=lambda: it.now))
    monkeypatch.setattr(cluster_state, "_ask_ray", cluster_state._ask_ray.__wrapped__)
    return it


def node(name, cpus):
    address = f"{name}.example"
    return {
        "NodeID": name,
        "NodeManagerAddress": address,
        "Alive": True,
        "Resources": {"CPU": cpus},
    }


def test_a_dead_machine_is_reported_once_and_a_drained_one_never(cluster, capsys):
    cluster.nodes = [node("a", 2), node("b", 2), node("died-earlier", 2) | {"Alive": False}]
    monitor = cluster_state.MachineMonitor()
    monitor.report_dead_machines()
    cluster.nodes[0] |= {"Alive": False, "DeathReason": cluster_state.DRAINED_WHILE_IDLE}
    cluster.nodes[1] |= {"Alive": False}
    monitor.report_dead_machines()
    monitor.report_dead_machines()
    [note] = capsys.readouterr().err.splitlines()
    assert note.startswith("capray: note: The machine b.example has left the cluster.")


def test_the_reason_for_a_drained_machine_is_rays_own():
    from ray.core.generated.common_pb2 import NodeDeathInfo

    assert cluster_state.DRAINED_WHILE_IDLE == NodeDeathInfo.AUTOSCALER_DRAIN_IDLE


def test_the_status_names_a_long_wait_and_otherwise_the_cpus_in_use(cluster, capsys):
    shown = []
    monitor = cluster_state.MachineMonitor(shown.append)
    cluster.nodes = [node("head", 0)]
    monitor.report()
    cluster.nodes.append(node("worker", 4))
    for cluster.now, awaited in (
        (1, "2 free CPUs"),
        (5, "2 free CPUs"),
        (7, "2 free CPUs"),
        (9, ""),
    ):
        monitor.report(awaited)
    assert shown == [
        "waiting for a machine with CPUs",
        "3/4 CPUs in use",
        *["waiting for 2 free CPUs"] * 2,
        "3/4 CPUs in use",
    ]
    assert capsys.readouterr().err.count("The trials are waiting") == 2
