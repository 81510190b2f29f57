"""A sweep counts where its trials ran. A fake cluster stands for Ray here."""

import json
from pathlib import Path
from typing import Any

import pytest
from support.fake_cluster import FakeCluster

from capray.errors import InputError
from capray.ray_actors.engines import engine, ray_session
from capray.sweep.grid import Grid, Sweep, Variant
from capray.sweep.results import Results
from capray.sweep.run import run_sweep
from capray.sweep.running.trial_locations import RAN_ON_FILE, describe_where_trials_ran


def small(seeds: int = 3, nodes: tuple[int, ...] = (3,)) -> Sweep:
    grid = Grid(nodes=nodes, durations=("0s", "200ms"), base={"workload": {"rate": 2, "keys": 1}})
    variants = (Variant(label="register", policy="abd"),)
    return Sweep(name="small", variants=variants, grids=(grid,), seeds=seeds, after_us=200_000)


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> FakeCluster:
    fake = FakeCluster(monkeypatch)
    fake.add_machine(2)
    return fake


def counts(directory: Path) -> tuple[int, ...]:
    """Return the numbers of trials that ran on actors, in tasks and locally."""
    manifest = Results(directory).manifest()
    assert sum(manifest["ran_on"].values()) == manifest["trials"]
    return tuple(manifest["ran_on"][kind] for kind in ("actors", "tasks", "local"))


@pytest.mark.usefixtures("cluster")
def test_a_sweep_runs_in_tasks_by_default(tmp_path: Path) -> None:
    run_sweep(small(), tmp_path)
    assert counts(tmp_path) == (0, 6, 0)


@pytest.mark.usefixtures("cluster")
@pytest.mark.parametrize(
    ("nodes_per_actor", "way"), [(1, "one actor for each node"), (2, "up to 2 nodes on each actor")]
)
def test_the_nodes_of_each_actor_are_reported(
    nodes_per_actor: int, way: str, tmp_path: Path
) -> None:
    run_sweep(small(seeds=1, nodes=(5, 3)), tmp_path, "actors", nodes_per_actor=nodes_per_actor)
    sentence = describe_where_trials_ran(Results(tmp_path).manifest())
    assert sentence.endswith(f"Clusters of 3 and 5 nodes ran with {way}.")


@pytest.mark.usefixtures("cluster")
def test_a_resumed_sweep_counts_the_trials_of_each_engine(tmp_path: Path) -> None:
    run_sweep(small(seeds=1), tmp_path, "actors")
    with (tmp_path / RAN_ON_FILE).open("a") as file:
        file.write('{"key":"regis')  # A kill has left half a line.
    run_sweep(small(seeds=3), tmp_path, "tasks")
    run_sweep(small(seeds=4), tmp_path, "local")
    assert counts(tmp_path) == (2, 4, 2)


def test_a_log_of_the_engine_mixed_still_counts(tmp_path: Path) -> None:
    keys = [row["key"] for row in run_sweep(small(seeds=1), tmp_path, "local").rows()]
    lines = [
        {"key": keys[0], "ran_on": "tasks", "awaits_actors": True},
        {"key": keys[1], "ran_on": "actors", "cross_checked": True, "predicted": True},
    ]
    (tmp_path / RAN_ON_FILE).write_text("".join(json.dumps(line) + "\n" for line in lines))
    run_sweep(small(seeds=2), tmp_path, "local")
    assert counts(tmp_path) == (1, 1, 2)


@pytest.mark.usefixtures("cluster")
def test_rows_of_an_earlier_release_count_under_the_engine_of_their_manifest(
    tmp_path: Path,
) -> None:
    run_sweep(small(seeds=1), tmp_path, "local")
    (tmp_path / RAN_ON_FILE).unlink()
    run_sweep(small(), tmp_path, "tasks")
    assert counts(tmp_path) == (0, 4, 2)
    assert Results(tmp_path).manifest()["nodes_per_actor"] == {}


def test_a_sweep_finishes_locally_if_ray_does_not_start_in_time(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    from capray.ray_actors.cluster import ray_cluster

    def time_out(*_: Any) -> None:
        raise ray_cluster.RayStartTimeout("timed out")

    monkeypatch.setattr(ray_session, "_is_connected_to_ray", lambda: False)
    monkeypatch.setattr(ray_cluster, "start_ray", time_out)
    run_sweep(small(), tmp_path / "tasks")
    assert counts(tmp_path / "tasks") == (0, 0, 6)
    assert capsys.readouterr().err.count("run locally without Ray") == 1
    with pytest.raises(InputError, match="timed out"):
        run_sweep(small(), tmp_path / "actors", "actors")


def test_a_missing_dashboard_is_refused_before_anything_is_written(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(engine, "DASHBOARD_MODULES", ("a_module_that_is_not_installed",))
    with pytest.raises(InputError, match="extra `cluster`"):
        run_sweep(small(), tmp_path / "out", engine.EngineConfig(dashboard=True))
    assert not (tmp_path / "out").exists()


@pytest.mark.parametrize(
    ("manifest", "sentence"),
    [
        ({"engine": "tasks"}, ""),
        (
            {"ran_on": {"actors": 0, "tasks": 0, "local": 1}, "machines": 1},
            "1 trial ran locally without Ray, on 1 machine.",
        ),
        (
            {"ran_on": {"actors": 7, "tasks": 9, "local": 2}, "machines": 3},
            "7 trials ran on Ray node actors, 9 in Ray tasks and 2 locally without Ray, on 3 machines.",
        ),
    ],
)
def test_the_summary_sentence_states_where_the_trials_ran(
    manifest: dict[str, Any], sentence: str
) -> None:
    assert describe_where_trials_ran(manifest) == sentence
