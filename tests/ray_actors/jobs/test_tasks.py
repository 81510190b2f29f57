"""A Ray task is given several short trials, and one alone that may be what kills its process."""

from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

import pytest

from capray.ray_actors.cluster.cluster_state import ClusterState, Machine
from capray.ray_actors.jobs import tasks
from capray.ray_actors.jobs.trial_jobs import Job
from capray.scenario.scenario import Scenario

ray = pytest.importorskip("ray")

SCENARIO = Scenario(policy="abd").resolved()


class FakeRay:
    """Runs a task when it is asked for its answer; a trial takes what its seed says, in
    milliseconds, and seed 13 kills its process."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.given: list[list[int]] = []
        self.now = 0.0
        self.cpus = 2
        monkeypatch.setattr(tasks, "start_verified_task", self.remote)
        monkeypatch.setattr(tasks.TaskPermit, "guard", lambda _, function: function)
        monkeypatch.setattr(tasks, "run_trial_catching_failure", self.attempt)
        monkeypatch.setattr(tasks.time, "monotonic", lambda: self.now)
        monkeypatch.setattr("capray.ray_actors.cluster.cluster_state._ask_ray", self.state)
        monkeypatch.setattr(ray, "wait", lambda calls, **_: (calls[:1], calls[1:]))
        monkeypatch.setattr(ray, "get", lambda call: ("", call()))
        monkeypatch.setattr(ray, "is_initialized", lambda: False)
        # The real function would start Ray.
        context = SimpleNamespace(get_node_id=lambda: "one machine")
        monkeypatch.setattr(ray, "get_runtime_context", lambda: context)

    def state(self, _: float) -> ClusterState:
        return ClusterState({"one machine": Machine(self.cpus, 0)}, self.cpus, {})

    def remote(
        self, function: Any, jobs: list[tuple[Scenario, int]], then: Any, _: Any
    ) -> Callable[[], Any]:
        self.given.append([seed for _, seed in jobs])
        return lambda: function(jobs, then, lambda: None)

    def attempt(self, scenario: Scenario, seed: int, then: Any) -> str:
        if seed == 13:
            raise ray.exceptions.WorkerCrashedError
        self.now += seed / 1000
        return f"seed {seed}"


def run(fake: FakeRay, seeds: list[int]) -> list[tuple[int, str]]:
    jobs: list[Job] = [Job(number, SCENARIO, seed) for number, seed in enumerate(seeds)]
    ended = [(number, outcome) for number, outcome, _ in tasks.run_tasks(jobs)]
    assert sorted(number for number, _ in ended) == list(range(len(seeds)))
    return ended


def test_short_trials_are_batched_into_a_task_by_their_running_time(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    short = FakeRay(monkeypatch)
    assert dict(run(short, [100] * 400)) == dict.fromkeys(range(400), "seed 100")
    sizes = [len(seeds) for seeds in short.given]
    assert sizes[0] == 1 and sizes[-1] == 1 and max(sizes) in (6, 7)
    assert len(sizes) < 130
    long = FakeRay(monkeypatch)
    run(long, [600] * 40)
    assert max(map(len, long.given)) <= 2


def test_trial_that_kills_its_worker_is_retried_alone_and_fails_alone(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    fake = FakeRay(monkeypatch)
    ended = dict(run(fake, [*[10] * 200, 13, *[10] * 200]))
    assert ended.pop(200).startswith("the process that ran it died 3 times")
    assert set(ended.values()) == {"seed 10"}
    assert [seeds for seeds in fake.given if 13 in seeds][1:] == [[13], [13]]


def test_the_pending_tasks_follow_the_cluster(monkeypatch):
    fake = FakeRay(monkeypatch)
    queue = tasks.TaskRun([Job(number, SCENARIO, 1) for number in range(200)])
    assert len(queue.submit_waiting_jobs()) == 12
    fake.cpus = 16
    assert len(queue.submit_waiting_jobs()) == 96


def test_a_later_seed_starts_with_the_trials_that_took_longest(monkeypatch):
    fake, started = FakeRay(monkeypatch), []

    def attempt(scenario, seed, then):
        started.append((seed, scenario.nodes))
        fake.now += {3: 2, 5: 9, 7: 1}[scenario.nodes]

    monkeypatch.setattr(tasks, "run_trial_catching_failure", attempt)
    scenarios = [
        Scenario(policy="abd", nodes=nodes, workload={"rate": 20}).resolved() for nodes in (3, 5, 7)
    ]
    jobs = [Job(10 * seed + it.nodes, it, seed) for seed in (0, 1) for it in scenarios]
    list(tasks.run_tasks(jobs, in_flight=1))
    assert started == [(0, 7), (0, 5), (0, 3), (1, 5), (1, 3), (1, 7)]
