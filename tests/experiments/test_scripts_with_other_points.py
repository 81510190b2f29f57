"""The scripts' tables, figures and errors at points other than their defaults."""

import csv
import errno
import runpy
import sys

import pytest

import capray
from capray.common.theme import percent
from capray.sweep.study_framework.scripts import load_script, scripts

pytestmark = pytest.mark.extended


@pytest.fixture
def run(monkeypatch, tmp_path, capsys):
    def run_script(name, options):
        common = ["--seeds=1", "--engine=local", f"--out={tmp_path}"]
        monkeypatch.setattr(sys, "argv", [f"{name}.py", *options.split(), *common])
        variables = runpy.run_path(str(scripts()[name]), run_name="__main__")
        return " ".join(capsys.readouterr().out.split()), variables

    return run_script


def test_the_table_by_duration_has_every_duration_and_both_halves_of_an_even_split(run):
    options = "--nodes 2 --policy zookeeper --durations 4s,12s,20s"
    text, script = run("by_partition_duration", options)
    rows = script["results"].rows()
    assert len(rows) == 3
    for row in rows:
        halves = " ".join(percent(row[f"availability_during_n{node}"]) for node in (0, 1))
        assert f"{row['duration_us'] // 10**6} s {halves}" in text


def test_the_table_by_size_has_every_point(run):
    text, script = run("by_cluster_size", "--scale ci --nodes 3,6,9 --policy mysql")
    table = script["table"](script["results"])
    assert table.columns[2:] == ["3 nodes", "6 nodes", "9 nodes"]
    assert 3 * len(table) == len(script["results"].rows()) == text.count("%")


def test_the_script_by_size_shows_an_even_split(run, tmp_path):
    text, script = run("by_cluster_size", "--scale ci --nodes 4 --policy cassandra")
    trials = script["results"].frame()
    assert text.startswith("An even split has no majority")
    plotted = csv.DictReader((tmp_path / "plot.csv").read_text().splitlines())
    assert sorted(float(it["mean"]) for it in plotted) == pytest.approx(
        sorted(trials["availability_during"]), abs=0.001
    )


@pytest.mark.parametrize(
    ("options", "axis", "lines"),
    [
        ("--nodes 3,6 --durations 2s", "Nodes", 1),
        ("--nodes 3 --durations 2s,4s --grid hinted_handoff=true,false", "Partition duration", 2),
    ],
)
def test_the_tradeoff_plots_both_losses_against_the_varied_axis(
    run, tmp_path, options, axis, lines
):
    run("cap_tradeoff", f"--policy ap {options}")
    plotted = list(csv.DictReader((tmp_path / "plot.csv").read_text().splitlines()))
    assert all(it["axis"].startswith(axis) for it in plotted)
    assert len({it["line"] for it in plotted}) == lines
    assert {"lost_write_time_us", "discarded_writes"} <= {it["metric"] for it in plotted}
    assert (tmp_path / "over-time.html").exists()


@pytest.mark.parametrize(("cut_us", "is_longer"), [(200_000, True), (2_000_000, False)])
def test_the_example_of_two_nodes_says_if_its_partition_was_longer(cut_us, is_longer):
    script = load_script("two_nodes")
    story = list(script.story("C", "write-all", {}, cut_us, "local", 0))
    assert ("partition of 1.4 s" in script.describe_longer_partition(story, cut_us)) == is_longer


def test_a_full_disk_after_the_sweep_gets_one_line_and_a_bug_its_traceback(
    run, monkeypatch, capsys
):
    tracebacks = []
    monkeypatch.setattr(sys, "excepthook", lambda kind, *_: tracebacks.append(kind))
    run("by_partition_duration", "--scale ci --policy etcd")
    sys.excepthook(KeyError, KeyError("x"), None)
    for error in (OSError(errno.ENOSPC, "No space left"), capray.InputError("No space left")):
        with pytest.raises(SystemExit, match="^2$"):
            sys.excepthook(type(error), error, None)
        [line] = capsys.readouterr().err.splitlines()
        assert "No space left" in line
    assert tracebacks == [KeyError]
