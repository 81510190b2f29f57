"""A fleet reserves CPUs without starving tasks, and starts no more actors than fit into memory."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest

fleets = pytest.importorskip("capray.engines.actors.fleets")

from capray.engines.actors import reservation
from capray.scenario.scenario import Scenario


def fake_cluster(
    monkeypatch: pytest.MonkeyPatch, cpus: dict[str, int], memory: float = 0, grants: bool = True
) -> dict[int, dict[str, Any]]:
    """Replace Ray's cluster with the machines `cpus`, and return its table of placement groups."""
    nodes = [
        {"NodeID": name, "Resources": {"CPU": n, "memory": memory}} for name, n in cpus.items()
    ]
    table: dict[int, dict[str, Any]] = {}

    def create(bundles: list[Any], bundle_label_selector: list[Any]) -> Any:
        [machine] = bundle_label_selector[0].values()
        entry = {"state": "CREATED", "bundles": bundles, "bundles_to_node_id": {0: machine}}
        table[len(table)] = entry
        return SimpleNamespace(wait=lambda _: grants, entry=entry)

    monkeypatch.setattr(reservation, "machines", lambda: nodes)
    monkeypatch.setattr(fleets, "machines", lambda: nodes)
    monkeypatch.setattr(reservation, "placement_group", create)
    monkeypatch.setattr(reservation, "placement_group_table", lambda: table)
    monkeypatch.setattr(
        reservation, "remove_placement_group", lambda group: group.entry.update(state="REMOVED")
    )
    return table


@pytest.mark.parametrize(
    ("cpus", "asked", "reserved"),
    [
        ({"a": 1}, 0, [0]),
        ({"a": 2}, 0, [1]),
        ({"a": 2}, 3, [1, 0, 0]),
        ({"a": 6}, 0, [2, 2, 1]),
        ({"a": 1, "b": 1}, 2, [1, 0]),
        ({"a": 0, "b": 2, "c": 3}, 0, [2, 2]),
    ],
)
def test_reservations_leave_one_cpu_for_tasks(
    cpus: dict[str, int], asked: int, reserved: list[int], monkeypatch: pytest.MonkeyPatch
) -> None:
    fake_cluster(monkeypatch, cpus)
    groups = [
        reservation.reserve_cpus(machine, 2) for machine in fleets.choose_machines_for_fleets(asked)
    ]
    assert [group.entry["bundles"][0]["CPU"] if group else 0 for group in groups] == reserved


def test_a_reservation_that_is_not_granted_is_withdrawn(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    table = fake_cluster(monkeypatch, {"a": 4}, grants=False)
    assert reservation.reserve_cpus("a", 2) is None and table[0]["state"] == "REMOVED"
    assert "without reserved CPUs" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("nodes", "trials", "number", "nodes_per_actor"),
    [(5, 9, 2, 1), (5, 900, 8, 1), (20, 900, 2, 1), (120, 900, 1, 3)],
)
def test_mixed_engine_starts_only_the_actors_that_are_needed_and_fit_in_memory(
    nodes: int, trials: int, number: int, nodes_per_actor: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    fake_cluster(monkeypatch, {"a": 16}, memory=100 * fleets.ACTOR_BYTES)
    planned = fleets.Fleets()
    planned.limit_actors_to_jobs_and_memory([(0, Scenario(policy="abd", nodes=nodes), 0)] * trials)
    assert (planned.number, planned.nodes_per_actor) == (number, nodes_per_actor)
