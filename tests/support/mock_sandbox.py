"""A mock of the sandbox of `--engine real`, which returns simulated records as real trials."""

from types import SimpleNamespace

import msgspec

import capray
from capray.addons.real_servers import engine
from capray.addons.real_servers.plan import TrialPlan
from capray.record.record import RealRun
from support.stub_servers import InMemory


class MockDatabase(InMemory):
    name = "Mock"


def mock_real_record(scenario, seed, lag_us=3000, unread=()):
    """Simulate a trial, and return its record marked as if it came from real servers."""
    real = RealRun(server="Mock 1.2", network="bridge", max_lag_us=lag_us, lag_limit_us=200_000)
    real = msgspec.structs.replace(real, unread_replicas=unread)
    return msgspec.structs.replace(capray.simulate(scenario, seed), counters={}, real=real)


def replace_sandbox(tmp_path, monkeypatch):
    """Replace the sandbox, and return the state through which a test controls the next trials.

    `lags` lists the lag of each next trial in microseconds, and None in that list interrupts the
    sweep. `change` is a function that alters each trial's scenario.
    """
    state = SimpleNamespace(lags=[], trials=0, unread=(), failures=[], change=lambda it: it)
    state.plans = []

    def plan_trial(scenario, seed, *_):
        unused = {"paths": {}, "version": "1.2", "network": "bridge", "first_leader": 0}
        return TrialPlan(scenario=scenario, seed=seed, database=MockDatabase, **unused)

    def run_side_by_side(plans, _):
        for index, plan in enumerate(plans):
            if (lag_us := state.lags.pop(0) if state.lags else 3000) is None:
                raise KeyboardInterrupt
            state.trials += 1
            state.plans.append(plan)
            record = mock_real_record(state.change(plan.scenario), plan.seed, lag_us, state.unread)
            trial = engine.RealTrial(record, ["started"])
            yield index, state.failures.pop() if state.failures else trial

    monkeypatch.setattr(engine, "plan_trial", plan_trial)
    monkeypatch.setattr("capray.commands.support.trials.real_trial.plan_trial", plan_trial)
    monkeypatch.setattr(engine, "run_side_by_side", run_side_by_side)
    monkeypatch.setattr("capray.reports.results_directory.keep_lesson", lambda _: None)
    monkeypatch.chdir(tmp_path)
    return state
