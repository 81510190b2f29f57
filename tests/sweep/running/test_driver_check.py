"""On a cluster, a configuration's results wait until a trial has been repeated on the driver."""

import os

import pytest

from capray import Grid, InputError, Sweep, Variant
from capray.errors import TrialFailure
from capray.policies import load
from capray.ray_actors.jobs.trial_jobs import JobResult, Site, run_local
from capray.sweep.grid import points
from capray.sweep.running import driver_check
from capray.sweep.running.stages import Stage
from capray.sweep.running.trial_rows import make_row_builder

CODE = """
import os
from capray.policies import load

Base = load("crdt")

def is_worker():
    return "ON_WORKER" in os.environ

def count(record):
    os.environ["RUNS_ON_DRIVER"] += "" if is_worker() else f"{record.policy} "
    return {"undefined": float("nan")}

def host(record):
    return {"host": int(is_worker())}

class Same(Base):
    pass

class Differs(Base):
    def on_request(self, request):
        if is_worker() and self.now > 500_000:
            return self.reply(request.id, "fail", None)
        super().on_request(request)

class FailsOnWorker(Base):
    def on_request(self, request):
        assert not is_worker(), "no table"
        super().on_request(request)

class DiffersOrFails(Differs):
    def on_request(self, request):
        assert self.nodes > 2
        super().on_request(request)
"""


class Cluster:
    """An engine whose trials see the variable ON_WORKER, and end in the opposite order."""

    def __init__(self, monkeypatch):
        self.monkeypatch = monkeypatch

    def run_and_report_where_jobs_ran(self, jobs, process_record=None):
        with self.monkeypatch.context() as patch:
            patch.setenv("ON_WORKER", "1")
            results = list(run_local(reversed(jobs), process_record))
        yield from ((result, Site("tasks")) for result in results)


@pytest.fixture
def run(tmp_path, monkeypatch):
    """Return a function that runs a sweep of some policies, and yields each result's label."""
    (tmp_path / "checked.py").write_text(CODE)
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setenv("RUNS_ON_DRIVER", "")
    monkeypatch.setattr(driver_check, "_has_run_on_cluster", lambda site: site.kind == "tasks")
    load.cache_clear()

    def run(*policies, measures=(), replace=lambda result, site: (result, site)):
        sweep = Sweep(
            name="checked",
            variants=[Variant(label=name.split(":")[-1], policy=name) for name in policies],
            grids=[Grid(nodes=[2, 3], durations=["1s"])],
            base={"workload": {"rate": 4, "keys": 2}, "final_reads": False},
            measures=measures,
            at_us=500_000,
            after_us=500_000,
            seeds=2,
        )
        stage, engine = Stage(sweep, points(sweep), 0, 2), Cluster(monkeypatch)
        build_row = make_row_builder(sweep)
        results = engine.run_and_report_where_jobs_ran(stage.jobs, build_row)
        results = (replace(*pair) for pair in results)
        check = driver_check.DriverCheck(sweep, build_row)
        for result, _ in check.confirm(stage.places, stage.jobs, results, engine):
            yield stage.places[result.key][0].variant.label

    yield run
    load.cache_clear()


def runs_on_driver():
    return sorted(os.environ["RUNS_ON_DRIVER"].split())


def test_one_trial_of_each_configuration_runs_on_the_driver_and_every_result_passes(run):
    labels = run("crdt", "checked:Same", measures=["checked:count"])
    assert sorted(labels) == ["Same"] * 4 + ["crdt"] * 4
    assert len(runs_on_driver()) == 2


def test_trials_that_did_not_run_on_a_cluster_are_not_repeated(run):
    local = Site("local")
    labels = run("checked:Differs", replace=lambda result, _: (result, local))
    assert len(list(labels)) == 4


def test_a_difference_names_the_operation_and_lets_no_result_of_its_configuration_pass(run):
    passed = []
    with pytest.raises(InputError) as error:
        passed.extend(run("checked:Differs", "crdt"))
    assert passed == ["crdt"] * 4
    assert error.match(r"trial Differs.* the first operation that differs is the \w+ of 'k\d' on")
    assert error.match(r"at 0\.[5-9]\d+ s, whose `type` is 'fail' on the cluster, but 'ok' on the")


def test_a_metric_that_differs_is_named(run):
    with pytest.raises(InputError, match="`host` is 1 on the cluster, but 0 on the driver"):
        next(run("crdt", measures=["checked:host"]))


def test_a_trial_that_fails_only_on_the_cluster_is_a_difference(run):
    with pytest.raises(InputError, match=r"fails on the cluster \(AssertionError: no table"):
        next(run("checked:FailsOnWorker"))


def test_another_trial_is_compared_if_the_cheapest_fails_everywhere(run):
    with pytest.raises(InputError, match="the first operation that differs"):
        next(run("checked:DiffersOrFails"))


def test_a_trial_that_killed_its_process_does_not_run_on_the_driver(run):
    def kill(result, site):
        return JobResult(result.key, TrialFailure("the process that ran it died")), site

    assert len(list(run("crdt", measures=["checked:count"], replace=kill))) == 4
    assert not runs_on_driver()
