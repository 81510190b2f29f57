"""Metrics that once reported less harm than there was, and results that were stored back then."""

import json

import pytest
from support.contention import contended
from support.tiny_sweep import TINY_SWEEP

from capray.commands.reproduce import reproduce_directory
from capray.measures.corrections import CORRECTIONS
from capray.measures.measure import DEFINITIONS, measure
from capray.measures.readings import flag_metric_of, times_an_event
from capray.simulation.trial import simulate
from capray.sweep.run import run_sweep


def test_repair_by_the_final_reads_is_not_convergence():
    settings = {"replication_factor": 3, "hinted_handoff": False}
    settings |= {"write_consistency": "ONE", "read_consistency": "ALL"}
    partition = {"shape": "0|1,2", "at": "1s", "for": "25s"}
    scenario = {"policy": "cassandra", "nodes": 3, "settings": settings, "faults": [partition]}
    # Until the final reads, the clients only write, and too rarely to overwrite every key.
    workload = {"rate": 1, "read_share": 0, "keys": 40}
    row = measure(
        simulate(
            contended({**scenario, "duration": "27s", "quiet": "40s", "workload": workload}), 1
        )
    )
    assert row["divergence_final"] == 0
    assert (row["convergence_us"], row["convergence_censored"]) == (None, True)


@pytest.mark.extended
def test_primary_showing_writes_that_a_later_failover_discards_has_not_converged():
    partition = {"shape": "leader-minority", "at": "5s", "for": "28s"}
    scenario = {"policy": "redis", "nodes": 5, "duration": "55s", "faults": [partition]}
    row = measure(simulate(contended({**scenario, "workload": {"rate": 3}}), 0))
    assert row["lost_writes"] > 50 and row["convergence_us"] > 3_000_000


def test_an_acknowledged_compare_and_set_can_be_lost():
    scenario = {"policy": "redis", "nodes": 3, "settings": {"down_after": "2s"}, "duration": "30s"}
    scenario |= {"faults": [{"shape": "0|1,2", "at": "2s", "for": "10s"}]}
    scenario |= {"clients": [{"count": 1, "beside": 0}]}
    record = simulate(contended({**scenario, "workload": {"rate": 3, "update_share": 1}}), 1)
    assert not any(op.f == "write" for op in record.history)
    assert measure(record)["lost_writes"] > 0


def test_a_log_whose_only_record_died_with_its_leader_has_lost_that_record():
    scenario = {"policy": "kafka", "nodes": 1, "duration": "20s", "workload": {"rate": 0}}
    scenario |= {"requests": [{"at": "3s", "f": "append", "key": "k0", "value": 1}]}
    crash = {"kind": "crash-host", "at": "4s", "for": "1s", "nodes": [0]}
    assert measure(simulate(contended({**scenario, "faults": [crash]}), 1))["lost_writes"] == 1


def test_a_trial_in_which_nothing_succeeded_is_not_called_linearizable():
    crash = {"kind": "crash-host", "at": "0s", "nodes": [0]}
    row = measure(
        simulate(contended({"policy": "rdbms", "nodes": 1, "duration": "2s", "faults": [crash]}), 1)
    )
    assert (row["availability"], row["linearizable"]) == (0, "unknown")


def test_every_censored_flag_belongs_to_a_time_metric():
    partition = {"shape": "0|1,2", "at": "1s", "for": "1s"}
    row = measure(
        simulate(contended({"policy": "abd", "nodes": 3, "duration": "3s", "faults": [partition]}))
    )
    flags = set(map(flag_metric_of, filter(times_an_event, row)))
    assert flags == {column for column in row if column.endswith("_censored")}


def test_corrections_name_existing_metrics():
    corrected = {name for correction in CORRECTIONS for name in correction.metrics}
    assert corrected <= {definition.measure for definition in DEFINITIONS}


@pytest.fixture
def old_results(tmp_path):
    """Results of an earlier release, whose last trial has a value that was corrected since."""
    run_sweep(TINY_SWEEP, tmp_path, "local")
    manifest = json.loads((tmp_path / "manifest.json").read_text())
    del manifest["metrics_revision"]
    (tmp_path / "manifest.json").write_text(json.dumps({**manifest, "capray": "earlier"}))
    *rows, last = map(json.loads, (tmp_path / "trials.jsonl").read_text().splitlines())
    rows.append({**last, "lost_write_time_us": 7})
    (tmp_path / "trials.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows))
    return tmp_path


@pytest.mark.extended
def test_reproduce_names_the_metric_that_was_corrected(old_results, capsys):
    assert reproduce_directory(old_results, "local", None, True) == 1
    correction, *_ = json.loads(capsys.readouterr().out)["corrections"]
    assert correction.startswith("lost_write_time: The writes of other clients")


def test_a_sweep_replaces_a_value_that_was_corrected(old_results):
    assert run_sweep(TINY_SWEEP, old_results, "local").rows()[-1]["lost_write_time_us"] != 7
    assert json.loads((old_results / "superseded.jsonl").read_text())["lost_write_time_us"] == 7
