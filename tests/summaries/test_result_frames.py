"""`Results.summary` and `Results.requests` agree with the figures, the tables and the trials' rows."""

import csv
import json
from pathlib import Path
from statistics import fmean, stdev

import polars
import pytest
from generators.doc_pages import ROOT
from support.curve_rows import slow_to_converge, trials

import capray
from capray.summaries.curves.several_results import rows_for_plotting
from capray.summaries.sweep_summary.point_table import group_trials_by_point, metric_cell
from capray.sweep import trial_requests
from capray.sweep.storage.import_runs import import_runs
from capray.sweep.storage.manifest import new_manifest

METRICS = (
    "availability_during",
    "stale_read_fraction_during",
    "lost_writes",
    "write_outage_us",
    "convergence_us",
)
UNSETTLED = {"unsettled": "no leader", "unsettled_loss": True}


@capray.describe_metric("sent", title="Requests sent", unit="requests")
def count_requests(record):
    return {"sent": len(record.history)}


@pytest.fixture(scope="module")
def simulated(tmp_path_factory):
    variants = [
        capray.Variant(label=label, policy=policy, about={"kind": kind, "nodes": "few"})
        for label, policy, kind in (("z", "crdt", "available"), ("a", "abd", "consistent"))
    ]
    grid = capray.Grid(nodes=[3], durations=["1s", "2s"], over={"rate": [5, 10]})
    sweep = capray.Sweep(
        variants=variants, grids=[grid], seeds=2, at="1s", after="1s", measures=[count_requests]
    )
    return capray.run_sweep(sweep, tmp_path_factory.mktemp("sweep"), engine="local")


@pytest.fixture
def real():
    return capray.Results(ROOT / "results/real/main-experiment")


@pytest.fixture
def imported(tmp_path):
    cut = {"shape": "0|1,2", "at": "1s", "for": "3s"}
    runs = ""
    for seed in range(3):
        scenario = {"policy": "crdt", "nodes": 3, "duration": "5s", "faults": [cut]}
        capray.write_history(tmp_path / f"{seed}.jsonl", capray.simulate(scenario, seed).history)
        runs += f"[[runs]]\nhistory='{seed}.jsonl'\nlabel='mine'\nduration='3s'\n"
        runs += "faults=[{shape='0|1,2', at='1s', for='3s'}]\n"
    (tmp_path / "runs.toml").write_text(runs)
    import_runs([tmp_path / "runs.toml"], tmp_path / "imported", "")
    return capray.Results(tmp_path / "imported")


def store(directory: Path, rows) -> capray.Results:
    (directory / "manifest.json").write_text(json.dumps(new_manifest("recorded", "", "", "", {})))
    lines = (json.dumps({"key": str(number), **row}) + "\n" for number, row in enumerate(rows))
    (directory / "trials.jsonl").write_text("".join(lines))
    return capray.Results(directory)


@pytest.mark.filterwarnings("ignore:the figure omits")
@pytest.mark.parametrize("kind", ["simulated", "real", "imported"])
def test_the_summary_agrees_with_the_figure_and_the_printed_table(kind, request, tmp_path):
    results = request.getfixturevalue(kind)
    capray.plot_curves(results, tmp_path / "a.svg", metrics=METRICS, x="configuration")
    with (tmp_path / "a.csv").open() as file:
        lines = [line for line in csv.DictReader(file) if line["plotted"] != "trial"]
    in_csv = {(it["point"], int(it["nodes"]), it["duration"], it["metric"]): it for it in lines}
    points = group_trials_by_point(rows_for_plotting(results.rows(), results.manifest()))
    printed = [metric_cell(own, metric).reading for own in points for metric in METRICS]
    summary = results.summary(*METRICS).to_dicts()
    for row, cell in zip(summary, printed, strict=True):
        centre = row["bound"] if row["mean"] is None else row["mean"]
        assert row["reading"] == cell.kind.value
        assert centre == pytest.approx(cell.position)
        line = in_csv.get((row["label"], row["nodes"], row["duration"], row["metric"]))
        if line is None:  # The figure has no panel for a metric without values.
            assert centre is None
            continue
        assert centre == (float(line["mean"]) if line["mean"] else None)
        for name in ("reading", "trials", "censored", "omitted"):
            assert str(row[name]) == line[name]
        for end in ("low", "high"):
            if line[end] and (row["mean"] is not None or row[end] is not None):
                assert row[end] == float(line[end])
    assert any(row["mean"] for row in summary)


def test_a_mean_and_its_interval_are_those_of_the_trials(simulated):
    [row] = simulated.summary(
        "sent", where={"kind": "available", "rate": 5, "duration": "2s"}
    ).to_dicts()
    values = simulated.frame("sent").filter(label=row["label"], duration="2s")["sent"].to_list()
    assert row["mean"] == fmean(values)
    assert row["high"] == pytest.approx(fmean(values) + 12.7062 * stdev(values) / 2**0.5, rel=1e-5)
    assert (row["title"], row["duration_s"], row["trials"]) == ("Requests sent", 2.0, 2)
    assert (row["kind"], row["nodes"], row["about_nodes"]) == ("available", 3, "few")


def test_the_points_have_the_order_of_the_sweep(simulated):
    assert simulated.summary("sent")["grid_label"].to_list() == ["z"] * 4 + ["a"] * 4


def test_a_figure_has_the_title_and_the_unit_of_a_custom_metric(simulated):
    svg = capray.plot_curves(simulated, metrics=["sent"])._repr_svg_()
    assert ">Requests sent<" in svg
    assert "requests</t" in svg


@pytest.mark.parametrize(
    ("metric", "columns", "reading", "end"),
    [
        ("lost_writes", UNSETTLED, "at least", "low"),
        (
            "write_outage_us",
            {"write_outage_us": 24, "outage_unresolved_write": True},
            "at most",
            "high",
        ),
    ],
)
@pytest.mark.parametrize("seeds", [1, 3])
def test_a_bound_has_no_mean_and_one_end(tmp_path, metric, columns, reading, end, seeds):
    [row] = store(tmp_path, trials("mine", 3, 8, **columns)[:seeds]).summary(metric).to_dicts()
    numbers = {name: row[name] for name in ("mean", "low", "high") if row[name] is not None}
    assert (row["reading"], row["bound"], numbers) == (reading, 24, {end: 24})


def test_a_time_that_never_ended_in_some_trial_has_no_mean(tmp_path):
    summary = store(tmp_path, slow_to_converge()).summary("convergence")
    assert summary["mean", "censored"].rows() == [(2e6, 0), (None, 2), (None, 3)]


@pytest.mark.parametrize(
    ("columns", "mean", "reading"),
    [
        ({"lost_writes": 0}, 0, "exact"),
        ({"lost_writes": 2}, 1, "exact"),
        ({"lost_writes": 2, **UNSETTLED}, 1, "exact"),
        ({"lost_writes": 0, **UNSETTLED}, None, "unknown"),
        ({"lost_writes": None, "lost_writes_is_lower_bound": True}, None, "unknown"),
        ({"lost_writes": 0, "availability_write": 0.0}, None, "unknown"),
    ],
)
def test_lost_a_write_is_unknown_where_the_loss_is(tmp_path, columns, mean, reading):
    summary = store(tmp_path, trials("mine", 3, 8, **columns)).summary("lost_a_write")
    assert summary["mean", "reading"].rows() == [(mean, reading)]


@pytest.mark.parametrize(
    ("metrics", "where", "message"),
    [
        ((), None, "one or more names"),
        (("availabilty",), None, "Did you mean availability"),
        (("policy",), None, "some trial has a number"),
        (("sent",), {"kin": "available"}, "Did you mean kind"),
        (("sent",), {"kind": "fast"}, "'available', 'consistent'"),
        (("sent",), {"label": "b"}, "'z', 'a'"),
        (("sent",), {"label": "z", "kind": "consistent"}, "some trial has together"),
    ],
)
def test_a_bad_selection_is_refused(simulated, metrics, where, message):
    with pytest.raises(capray.InputError, match=message):
        simulated.summary(*metrics, where=where)


@pytest.mark.parametrize("parallel_from_s", [1e9, pytest.param(0, marks=pytest.mark.extended)])
def test_the_requests_give_each_trials_metrics(simulated, monkeypatch, parallel_from_s):
    monkeypatch.setattr(trial_requests, "PARALLEL_FROM_S", parallel_from_s)
    requests = simulated.requests(where={"duration": "2s", "rate": 10})
    rows = {row["key"]: row for row in simulated.rows()}
    assert requests["trial"].n_unique() == 4
    for (key, label, seed), own in requests.group_by("trial", "label", "seed"):
        assert (label, seed, len(own)) == (rows[key]["label"], rows[key]["seed"], rows[key]["sent"])
        assert own["available"].mean() == pytest.approx(rows[key]["availability"])
    failed = requests.filter(polars.col("outcome") != "ok")
    assert len(failed) == failed["latency_us"].null_count() > 0
    assert failed["elapsed_us"].null_count() == 0


def test_the_requests_of_an_import_are_read_from_its_histories(imported):
    stale = imported.requests().group_by("trial").agg(polars.col("stale").sum()).sort("trial")
    assert stale.rows() == imported.frame("stale_reads")["key", "stale_reads"].sort("key").rows()


def test_a_column_of_nulls_has_its_declared_type(simulated):
    frame = simulated.frame()
    assert polars.Null not in frame.dtypes
    assert frame["catch_up_time_censored"].is_null().all()
    assert frame["catch_up_time_censored", "catch_up_time_us"].dtypes == [
        polars.Boolean,
        polars.Int64,
    ]


@pytest.mark.parametrize(
    ("column", "options", "message"),
    [
        ("wait_us", {"title": "Wait", "unit": "ms"}, "which is a time"),
        ("ok_fraction", {"title": "Successes", "unit": "requests"}, "begins with %"),
        ("sent", {"title": " "}, "not empty"),
    ],
)
def test_a_description_that_cannot_apply_is_refused(column, options, message):
    with pytest.raises(capray.InputError, match=message):
        capray.describe_metric(column, **options)


def test_a_described_column_must_be_returned(tmp_path):
    @capray.describe_metric("snet", title="Sent")
    def misspelt(record):
        return {"sent": 1}

    sweep = capray.Sweep(variants=["abd"], nodes=[3], durations=["0s"], seeds=1, after="1s")
    with pytest.raises(Exception, match="did not return 'snet'"):
        capray.run_sweep(sweep, tmp_path, engine="local", measures=[misspelt])


def test_no_write_is_known_to_survive_a_trial_that_can_still_lose_it():
    cut = {"shape": "leader-minority", "at": "1s", "for": "4s"}
    scenario = {"policy": "redis", "nodes": 3, "faults": [cut], "duration": "5s"}
    scenario["settings"] = {"down_after": "1s"}
    record = capray.simulate(scenario)
    assert capray.measure(record)["unsettled_loss"]
    assert False not in record.frame()["lost"].to_list()


@pytest.mark.parametrize(("length", "has_loss"), [("1s", False), ("8s", True)])
def test_a_trial_loses_a_write_only_if_its_partition_outlasts_the_failover(length, has_loss):
    cut = {"shape": "leader-minority", "at": "1s", "for": length}
    settings = {"promote_after": "3s", "errant_transactions": "discard"}
    scenario = {"policy": "mysql", "nodes": 3, "faults": [cut], "settings": settings}
    assert capray.measure(capray.simulate(scenario))["lost_a_write"] is has_loss


def test_a_verdict_that_is_unknown_in_every_trial_is_summarized_as_unknown(tmp_path):
    summary = store(tmp_path, trials("mine", 3, 8, linearizable="unknown")).summary("linearizable")
    assert summary["mean", "reading", "omitted"].rows() == [(None, "unknown", 3)]
