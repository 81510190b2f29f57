"""Predicted messages change the cost of a trial on actors, but never its result."""

import os

import msgspec
import pytest
from support.actor_turns import apply_actor_answer
from support.contention import contended
from support.engine_scenarios import overlapping_faults

from capray.policies import POLICIES
from capray.ray_actors.jobs import cross_check
from capray.ray_actors.jobs.cross_check import PredictionStore
from capray.ray_actors.jobs.trial_jobs import Job, run_trial_catching_failure
from capray.ray_actors.node_actor import run_turn
from capray.record.record import Record
from capray.scenario.scenario import Scenario
from capray.simulation import arrival_recorder
from capray.simulation.arrival_recorder import ArrivalRecorder, Prediction
from capray.simulation.host_turn_scheduler import TrialBatch
from capray.simulation.windowed import NodeHost

MS = 1_000


def partitioned_job() -> Job:
    partition = {"shape": "leader-minority", "at_us": 500 * MS, "for_us": 300 * MS}
    times = {"duration_us": 1_400 * MS, "quiet_us": 100 * MS}
    return Job(0, contended({"policy": "abd", "nodes": 3, "faults": [partition], **times}), 7)


def digest(_: Scenario, record: Record) -> str:
    return record.digest()


def run_predicted(job: Job, prediction: Prediction) -> tuple[str, bool]:
    """Run a job from a prediction. Return its digest or error, and whether the prediction held."""
    host, batch = NodeHost(), TrialBatch(1, 9)
    batch.begin_trial_with_predicted_arrivals(*job, prediction)
    while not (
        finished := apply_actor_answer(batch, run_turn(host, batch.choose_next_actor_turn()[1]))
    ):
        pass
    [(trial, parts)] = finished
    return trial.failure or trial.build_record(parts).digest(), trial.was_predicted


def record_prediction(job: Job) -> tuple[str, Prediction]:
    recorder = ArrivalRecorder()
    return run_trial_catching_failure(
        job.scenario, job.seed, digest, recorder=recorder
    ), recorder.prediction


@pytest.mark.parametrize("policy", POLICIES if os.environ.get("CAPRAY_FULL") else ["etcd", "abd"])
def test_predicted_message_arrivals_hold_under_every_kind_of_fault(
    policy: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(arrival_recorder, "WINDOW_ARRIVALS", 100)
    times = {"duration_us": 7_000 * MS, "quiet_us": 100 * MS}
    scenario = Scenario(policy=policy, nodes=3, faults=overlapping_faults(3), **times).resolved()
    expected, prediction = record_prediction(Job(0, scenario, 1))
    assert len(prediction) > 1 and run_predicted(Job(0, scenario, 1), prediction) == (
        expected,
        True,
    )


@pytest.mark.repeats
@pytest.mark.parametrize("error", ["late", "missing", "body"])
def test_wrongly_predicted_arrival_is_detected_and_does_not_change_the_result(error: str) -> None:
    job = partitioned_job()
    expected, [window] = record_prediction(job)
    *earlier, last = msgspec.msgpack.decode(window.arrivals[0])
    other_body = next(arrival[5] for arrival in earlier if arrival[5] != last[5])
    changed = {"late": [[last[0] + 1, *last[1:]]], "body": [[*last[:5], other_body, *last[6:]]]}
    wrong = msgspec.msgpack.encode(earlier + changed.get(error, []))
    prediction = [window._replace(arrivals=(wrong, *window.arrivals[1:]))]
    assert run_predicted(job, prediction) == (expected, False)


def test_predictions_beyond_the_memory_limits_are_dropped(monkeypatch: pytest.MonkeyPatch) -> None:
    job = partitioned_job()
    expected, prediction = record_prediction(job)
    monkeypatch.setattr(cross_check, "MOST_STORED_BYTES", 100)
    store = PredictionStore([0])
    store.add(0, prediction)
    assert prediction and store.pop_all() == {}
    monkeypatch.setattr(arrival_recorder, "MOST_BYTES", 100)
    assert record_prediction(job) == (expected, [])
