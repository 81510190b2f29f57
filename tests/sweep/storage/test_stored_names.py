"""Only data of format 1 has the metrics' stored names, and everything else has the manual's."""

import ast
import csv
import json
import shutil

import pytest
from support.layers import FILES, PACKAGE

import capray
from capray.addons.choose.constraints import parse_constraint
from capray.common.stored_names import METRICS, current_metric_name
from capray.errors import TrialsFailed
from capray.measures.measure import DEFINITION_BY_NAME, renamed_metric
from capray.scenario.stories.story import story_from_dict
from capray.sweep.storage.migration.rows import with_current_names
from capray.sweep.storage.rows import digest

SWEEP = capray.Sweep(
    name="names",
    variants=[capray.Variant(label="abd", policy="abd")],
    grids=[capray.Grid(nodes=[3], durations=["1s"])],
    seeds=1,
    after="1s",
)


@pytest.fixture(scope="module")
def results(tmp_path_factory):
    return capray.run_sweep(SWEEP, tmp_path_factory.mktemp("names") / "r", engine="local")


def test_every_stored_name_leads_to_a_metric():
    assert set(METRICS.values()) <= DEFINITION_BY_NAME.keys()


def test_the_file_and_every_reader_have_the_current_names(results):
    line = json.loads(results.trials_path.read_text())
    with (results.path / "table.csv").open() as file:
        [cells] = csv.DictReader(file)
    [row] = results.rows()
    assert line["write_outage_us"] == row["write_outage_us"] == int(cells["write_outage_us"])
    for names in (line, row, cells, results.frame().columns):
        assert not list(filter(renamed_metric, names))
    assert digest([row]) == digest(results.ordered()) == results.manifest()["digest"]


@pytest.mark.parametrize(
    ("stored", "current"),
    [
        ({"stale_share_ordered_during_2": 1}, {"stale_read_fraction_during_2": 1}),
        ({"stale_share_during": 1}, {"provably_stale_read_fraction_during": 1}),
        ({"gap_write_node_censored": True}, {"slowest_node_write_outage_censored": True}),
        ({"client_gap_my_app_read_us": 1}, {"client_outage_my_app_read_us": 1}),
        ({"beside_doubts": {"gap_read_us": 1}}, {"beside_doubts": {"read_outage_us": 1}}),
        ({"beside_pause": {"gap_write_us": 1}}, {"beside_pause": {"write_outage_us": 1}}),
        (
            {"newcomer_wait_us": 1, "write_outage_s": 2},
            {"newcomer_wait_us": 1, "write_outage_s": 2},
        ),
        (
            {"unanswered_share": 1, "timeout_fraction": 2},
            {"timeout_fraction": 1, "custom_timeout_fraction": 2},
        ),
    ],
)
def test_a_row_is_translated_only_once(stored, current):
    assert with_current_names(stored) == current
    assert with_current_names(current) == current


def test_a_stored_name_is_refused_with_the_current_one(results):
    row = capray.measure(capray.simulate({"policy": "abd", "nodes": 1, "duration": "1s"}))
    for call in (
        lambda: parse_constraint("gap_write<=3s"),
        lambda: parse_constraint("gap_write<=3s", custom=None),
        lambda: results.frame("gap_write"),
        lambda: capray.format_mean(results.frame(), "gap_write"),
        lambda: capray.compare_results(results, results, ["gap_write"]),
        lambda: capray.search("abd", "gap_write < 3s", schedules=1),
    ):
        with pytest.raises(capray.InputError, match="write_outage, which replaces gap_write"):
            call()
    for look_up in (row.__getitem__, row.get):
        with pytest.raises(KeyError, match="now called write_outage_us"):
            look_up("gap_write_us")


@pytest.mark.parametrize(
    ("typed", "metric"),
    [
        ("overwritten_writes", "discarded_writes"),
        ("overwritten", "discarded_writes"),
        ("time_to_converge", "convergence"),
        ("timeouts", "timeout_fraction"),
        ("median_latency", "latency_p50"),
        ("recovery_time", "recovery_first_write"),
    ],
)
def test_the_words_of_a_heading_suggest_its_metric(typed, metric):
    with pytest.raises(capray.InputError, match=rf"Did you mean [^?]*\b{metric}\b"):
        parse_constraint(f"{typed}<=1")


def test_a_saved_story_is_read_with_its_stored_words():
    def story(partition, crash, outage, claim):
        steps = [f"1s {partition} A|B,C", f"2s {crash} A", f"3s expect {outage} < 9s"]
        raw = {"policy": "abd", "nodes": 3, "steps": steps, "expect": f"{outage}<9s"}
        return story_from_dict({**raw, "claim": claim})

    saved = story("cut", "crash", "gap_write", "tells-the-record")
    assert saved == story("partition", "crash-process", "write_outage", "applied-matches-state")


def test_a_stored_stopping_rule_is_read_with_the_current_name(results, tmp_path):
    copy = capray.Results(shutil.copytree(results.path, tmp_path / "r"))
    manifest = json.loads(copy.manifest_path.read_text())
    manifest["format"] = 1
    manifest["spec"]["until"] = {"measure": "gap_write_us", "width": 1.0, "max_seeds": 9}
    copy.manifest_path.write_text(json.dumps(manifest))
    assert copy.manifest()["spec"]["until"]["measure"] == "write_outage_us"


def test_a_custom_metric_may_take_a_name_of_format_1(tmp_path):
    measures = [lambda _: {"stale_share": 7}]
    assert (
        capray.run_sweep(SWEEP, tmp_path, "local", measures=measures).rows()[0]["stale_share"] == 7
    )


def test_a_custom_metric_with_the_name_of_a_built_in_one_is_told_another(tmp_path):
    with pytest.raises(TrialsFailed, match="such as 'custom_timeout_fraction'"):
        capray.run_sweep(SWEEP, tmp_path, "local", measures=[lambda _: {"timeout_fraction": 1}])


@pytest.mark.parametrize("column", ["latency_max_us", "operations_served", "deadlocks"])
def test_a_custom_metric_is_compared_whatever_its_name(column, tmp_path):
    def run(value):
        def metric(record):
            return {column: value, f"{column}_higher_is_worse": True}

        return capray.run_sweep(SWEEP, tmp_path / str(value), engine="local", measures=[metric])

    before, after = run(1_000), run(900_000)
    assert after.manifest()["custom_columns"] == [column, f"{column}_higher_is_worse"]
    assert "custom_columns" not in after.rows()[0]
    assert [it["measure"] for it in capray.compare_results(before, after).regressions] == [column]


@pytest.mark.slow
def test_only_the_migration_names_the_stored_columns():
    def names_a_stored_column(path):
        constants = (it for it in ast.walk(ast.parse(path.read_text())) if type(it) is ast.Constant)
        texts = [
            it.value for it in constants if isinstance(it.value, str) and it.value != "newcomer"
        ]
        return any(it.isidentifier() and current_metric_name(it) != it for it in texts)

    assert list(filter(names_a_stored_column, FILES)) == [
        PACKAGE / "common/stored_names.py",
        PACKAGE / "sweep/storage/migration/rows.py",
    ]
