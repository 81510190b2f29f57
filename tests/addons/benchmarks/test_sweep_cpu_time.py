"""`capray bench --only actors` reports times only if both engines gave the same results."""

from typing import Any

import pytest

pytest.importorskip("simpy")

from capray.addons.benchmarks import sweep_cpu_time
from capray.addons.benchmarks.sweep_cpu_time import TimedRun, actor_figures
from capray.errors import TrialFailure, TrialsFailed


def fake_engines(monkeypatch: pytest.MonkeyPatch, **outcome_of_first_job: Any) -> set[int]:
    """Let tasks take 2 s and actors 5 s. Return the cluster sizes that the engines receive."""
    sizes: set[int] = set()

    def time_engine(engine: str, jobs: list[Any]) -> TimedRun:
        sizes.update(scenario.nodes for _, scenario, _ in jobs)
        rows = {key: {"record": "aa"} for key, _, _ in jobs}
        rows[jobs[0][0]] = outcome_of_first_job.get(engine, {"record": "aa"})
        return TimedRun(rows, {"tasks": 2.0, "actors": 5.0}[engine], 1.0)

    monkeypatch.setattr("capray.ray_actors.cluster.ray_cluster.start_ray", lambda _: None)
    monkeypatch.setattr(sweep_cpu_time, "_time_engine", time_engine)
    return sizes


def test_the_ratio_covers_the_default_grid_up_to_9_nodes(monkeypatch: pytest.MonkeyPatch) -> None:
    sizes = fake_engines(monkeypatch)
    found = {one["name"].removeprefix("actors_vs_tasks_"): one for one in actor_figures()}
    assert sizes == {3, 5, 9} and found["all_seeds_time"]["ratio"] == 2.5
    assert found["first_seed_same_digest"]["value"] < found["all_seeds_same_digest"]["value"]


@pytest.mark.parametrize(
    ("outcomes", "reason"),
    [
        ({"actors": {"record": "bb"}}, "different results"),
        (dict.fromkeys(("actors", "tasks"), TrialFailure("Error: broken")), "broken"),
    ],
)
def test_digest_mismatch_or_failed_trial_aborts_the_benchmark(
    outcomes: dict[str, Any], reason: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    fake_engines(monkeypatch, **outcomes)
    with pytest.raises(TrialsFailed, match=reason):
        list(actor_figures())
