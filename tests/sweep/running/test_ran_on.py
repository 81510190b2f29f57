"""A sweep runs the first seed of every point on actors, and counts where its trials ran.

These tests replace Ray's runs with runs in this process. `test_actors.py` uses the real Ray.
"""

import random
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import msgspec
import pytest

from capray.errors import InputError, TrialFailure, TrialsFailed
from capray.ray_actors.engines import engine, ray_session
from capray.ray_actors.engines.mixed_engine import MixedEngine
from capray.ray_actors.engines.mixed_sample import pick_cross_checked_jobs
from capray.ray_actors.jobs.cross_check import hash_record, outcome_or_failure_if_runs_differ
from capray.ray_actors.jobs.trial_jobs import (
    JobResult,
    Site,
    run_local,
    toggle_actor_copy_key,
)
from capray.scenario.scenario import Scenario
from capray.sweep.grid import Grid, Sweep, Variant
from capray.sweep.results import Results
from capray.sweep.run import run_sweep
from capray.sweep.running.trial_locations import (
    RAN_ON_FILE,
    describe_default_engine,
    describe_where_trials_ran,
)


def small(seeds: int = 3, nodes: tuple[int, ...] = (3,)) -> Sweep:
    grid = Grid(nodes=nodes, durations=("0s", "200ms"), base={"workload": {"rate": 2, "keys": 1}})
    variants = (Variant(label="register", policy="abd"),)
    return Sweep(name="small", variants=variants, grids=(grid,), seeds=seeds, after_us=200_000)


def fake_ray(
    monkeypatch: pytest.MonkeyPatch, alter_on_actors: Callable[[Any], Any] = lambda record: record
) -> list[int]:
    """Run tasks on machine a and actors on machine b. Return the seeds that ran on actors."""
    seeds: list[int] = []

    def run_on_ray(
        opened: Any, jobs: Any, on_actors: Any, then: Any, sites: Any, _: Any
    ) -> Iterator[Any]:
        for ending in run_local(jobs, then):
            sites[ending[0]] = Site("tasks", frozenset("a"))
            yield ending
        for job, (key, record, __) in zip(on_actors, run_local(on_actors)):
            seeds.append(job[2])
            sites[toggle_actor_copy_key(key)] = Site(
                "actors",
                frozenset("b"),
                opened.nodes_per_actor,
                predicted=job.scenario.nodes == 4,
            )
            yield JobResult(
                toggle_actor_copy_key(key), hash_record(job.scenario, alter_on_actors(record)), 1
            )

    monkeypatch.setattr(ray_session, "_is_connected_to_ray", lambda: True)
    monkeypatch.setattr(ray_session.RaySession, "try_to_connect", lambda _: True)
    monkeypatch.setattr(ray_session.RaySession, "join_running_cluster", lambda _: None)
    monkeypatch.setattr(MixedEngine, "_run_on_ray", run_on_ray)
    monkeypatch.setattr(
        "capray.ray_actors.jobs.tasks.run_tasks",
        lambda jobs, _, then, sites, __: run_on_ray(None, jobs, [], then, sites, None),
    )
    return seeds


def counts(directory: Path) -> tuple[int, ...]:
    """Return the trials on actors, in tasks and local, the machines, and the compared trials."""
    manifest = Results(directory).manifest()
    assert sum(manifest["ran_on"].values()) == manifest["trials"]
    places = [manifest["ran_on"][kind] for kind in ("actors", "tasks", "local")]
    return *places, manifest["machines"], manifest["cross_checked"]


@pytest.mark.extended
def test_the_first_seed_of_every_point_runs_on_actors_without_changing_the_digest(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    seeds = fake_ray(monkeypatch)
    digest = run_sweep(small(), tmp_path / "mixed").digest()
    assert seeds == [0, 0] and counts(tmp_path / "mixed") == (2, 4, 0, 2, 2)
    assert run_sweep(small(), tmp_path / "local", "local").digest() == digest
    assert counts(tmp_path / "local") == (0, 0, 6, 1, 0)
    run_sweep(small(), tmp_path / "sample", engine.EngineConfig(on_actors="sample"))
    assert counts(tmp_path / "sample") == (1, 5, 0, 2, 1)


@pytest.mark.extended
@pytest.mark.parametrize(
    ("nodes_per_actor", "on_actors", "ending"),
    [
        (
            1,
            4,
            (
                "Clusters of 3 and 9 nodes ran with one actor for each node. Clusters of 10 nodes "
                "ran without actors."
            ),
        ),
        (2, 6, "Clusters of 3, 9 and 10 nodes ran with up to 2 nodes on each actor."),
    ],
)
def test_clusters_that_need_over_nine_actors_run_without_actors_and_are_reported(
    nodes_per_actor: int,
    on_actors: int,
    ending: str,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    fake_ray(monkeypatch)
    run_sweep(small(seeds=1, nodes=(10, 3, 9)), tmp_path, nodes_per_actor=nodes_per_actor)
    assert counts(tmp_path)[:2] == (on_actors, 6 - on_actors)
    assert describe_where_trials_ran(Results(tmp_path).manifest()).endswith(f"agreed. {ending}")


def test_the_output_counts_the_trials_that_ran_on_actors_from_a_prediction(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    fake_ray(monkeypatch)
    run_sweep(small(seeds=1, nodes=(3, 4)), tmp_path)
    sentence = describe_where_trials_ran(Results(tmp_path).manifest())
    assert "4 trials ran both with and without actors and agreed. In 2 trials, the" in sentence


def test_an_interrupted_sweep_runs_its_remaining_actor_trials_when_resumed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def interrupt(_: Any) -> None:
        raise KeyboardInterrupt

    fake_ray(monkeypatch, interrupt)
    with pytest.raises(KeyboardInterrupt):
        run_sweep(small(), tmp_path)
    with (tmp_path / RAN_ON_FILE).open("a") as file:
        file.write('{"key":"regis')
    seeds = fake_ray(monkeypatch)
    run_sweep(small(), tmp_path)
    assert seeds == [0, 0] and counts(tmp_path) == (2, 4, 0, 2, 2)
    assert len((tmp_path / "trials.jsonl").read_text().splitlines()) == 6
    run_sweep(small(seeds=4), tmp_path, "local")
    assert counts(tmp_path) == (2, 4, 2, 2, 2)


def test_rows_of_an_earlier_release_count_under_the_engine_of_their_manifest(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    run_sweep(small(seeds=1), tmp_path, "local")
    (tmp_path / RAN_ON_FILE).unlink()
    fake_ray(monkeypatch)
    run_sweep(small(), tmp_path, "tasks")
    assert counts(tmp_path) == (0, 4, 2, 1, 0)
    assert Results(tmp_path).manifest()["nodes_per_actor"] == {}


def test_a_trial_fails_if_its_runs_with_and_without_actors_disagree(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    # Metrics read the roles, although the record's digest leaves them out.
    fake_ray(monkeypatch, lambda record: msgspec.structs.replace(record, roles=[(0, 0, "leader")]))
    with pytest.raises(TrialsFailed, match="2 of 6 trials failed.*different results.*`roles"):
        run_sweep(small(), tmp_path)
    assert sorted(row["seed"] for row in Results(tmp_path).rows()) == [1, 1, 2, 2]


def test_a_failed_check_on_actors_names_the_first_operation_that_differs(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    fake_ray(
        monkeypatch, lambda record: msgspec.structs.replace(record, history=record.history[1:])
    )
    with pytest.raises(TrialsFailed, match="node actors: the first operation that differs is the"):
        run_sweep(small(seeds=1), tmp_path)


def test_a_sweep_finishes_locally_if_ray_does_not_start_in_time(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    from capray.ray_actors.cluster import ray_cluster

    def time_out(*_: Any) -> None:
        raise ray_cluster.RayStartTimeout("timed out")

    monkeypatch.setattr(ray_session, "_is_connected_to_ray", lambda: False)
    monkeypatch.setattr(ray_cluster, "start_ray", time_out)
    run_sweep(small(), tmp_path / "mixed")
    assert counts(tmp_path / "mixed") == (0, 0, 6, 1, 0)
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


def test_nan_is_not_a_disagreement_but_nan_against_a_number_is() -> None:
    def row(value: str) -> dict[str, Any]:
        return {"record": "cd", "ratio": float(value), "parts": [1, float(value)]}

    assert not isinstance(outcome_or_failure_if_runs_differ(row("nan"), row("nan")), TrialFailure)
    assert isinstance(outcome_or_failure_if_runs_differ(row("nan"), row("2")), TrialFailure)


def test_choosing_a_sample_leaves_the_global_random_generator_alone() -> None:
    state = random.getstate()
    assert pick_cross_checked_jobs(
        [(seed, Scenario(policy="abd").resolved(), seed) for seed in range(40)]
    )
    assert random.getstate() == state


@pytest.mark.parametrize(
    ("manifest", "sentence"),
    [
        ({"engine": "mixed"}, ""),
        (
            {"ran_on": {"actors": 0, "tasks": 0, "local": 1}, "machines": 1},
            "1 trial ran locally without Ray, on 1 machine.",
        ),
        (
            {"ran_on": {"actors": 7, "tasks": 9, "local": 2}, "machines": 3, "cross_checked": 7},
            (
                "7 trials ran on Ray node actors, 9 in Ray tasks and 2 locally without Ray, on 3 "
                "machines; 7 trials ran both with and without actors and agreed."
            ),
        ),
    ],
)
def test_the_summary_sentence_states_where_the_trials_ran(
    manifest: dict[str, Any], sentence: str
) -> None:
    assert describe_where_trials_ran(manifest) == sentence


def test_the_default_engine_is_described_only_if_it_compared_trials() -> None:
    assert "up to 9 nodes" in describe_default_engine({"engine": "mixed", "cross_checked": 2})
    assert describe_default_engine({"engine": "mixed", "cross_checked": 0}) == ""
    assert describe_default_engine({"engine": "tasks", "cross_checked": 2}) == ""
