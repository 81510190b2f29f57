"""The scripts under experiments/ that users read and copy."""

import ast
import json
import re
import runpy
import subprocess
import sys
from pathlib import Path

import pytest
from generators.experiments_index import TO_COPY
from support.script_runs import plan

import capray
from capray.addons.partition_sweep import build_partition_sweep
from capray.commands import execute_sweep
from capray.sweep.grid import build_trial_scenario, points

pytestmark = pytest.mark.extended

EXPERIMENTS = Path(__file__).parents[2] / "experiments"
# For each script, how its answer begins at the small scale.
EXAMPLES = {
    "by_partition_duration": "Of 6 databases in partitions of up to 20 s, 5 gave up availability,",
    "cassandra_repair": "Within 30 s of the heal, replicas converged in 2 of 2 trials with",
    "timeout_vs_failover": "A failover took ",
}
# For each script, the start of a line that defines a configuration, and a part of its label.
DELETED = {
    "cap_tradeoff": ('database("MySQL with failover', "with failover"),
    "partition_sweep": ("REDIS,", "redis"),
    "textbook": ('"AP": AP,', "AP"),
    "two_nodes": ('("C", "write-all"', "write-all"),
    "by_partition_duration": ('database("Redis', "Redis"),
    "cassandra_repair": ('"Neither":', "Neither"),
    "timeout_vs_failover": ('"MongoDB":', "MongoDB"),
    "by_cluster_size": ('"Kafka acks=all', "Kafka"),
}


def run_script(monkeypatch: pytest.MonkeyPatch, name: str, *options: str) -> None:
    monkeypatch.setattr(sys, "argv", [f"{name}.py", *options])
    runpy.run_path(str(EXPERIMENTS / f"{name}.py"), run_name="__main__")


@pytest.mark.parametrize("name", EXAMPLES)
def test_an_example_runs_its_trials_and_plots_every_database(name, monkeypatch, tmp_path, capsys):
    run_script(monkeypatch, name, "--scale", "ci", "--engine", "local", "--out", str(tmp_path))
    rows = list(capray.Results(tmp_path).ordered())
    page = (tmp_path / "plot.html").read_text(encoding="utf-8")
    assert len(rows) >= 6
    assert all(row["label"].partition(",")[0].lower() in page.lower() for row in rows)
    printed = capsys.readouterr().out
    assert printed.startswith(EXAMPLES[name])
    assert f"Report: {tmp_path}/report.html" in printed
    assert (tmp_path / "report.html").exists()
    if name == "timeout_vs_failover":
        for row in rows:
            timeout_s = int(row["label"].split()[-2])
            assert row["failover_write_us"] > timeout_s * 0.9e6, row["label"]


@pytest.mark.extended
def test_a_script_with_its_own_plot_renames_only_an_edited_page(monkeypatch, tmp_path):
    options = ("--scale", "ci", "--engine", "local", "--policy", "etcd", "--out", str(tmp_path))
    run_script(monkeypatch, "timeout_vs_failover", *options)
    (tmp_path / "plot.html").write_text("mine")
    for _ in range(2):
        run_script(monkeypatch, "timeout_vs_failover", *options)
    assert [path.read_text() for path in tmp_path.glob("plot.kept-*")] == ["mine"]
    assert "Failover time after" in (tmp_path / "plot.html").read_text(encoding="utf-8")


@pytest.mark.parametrize("name", EXAMPLES)
def test_an_example_uses_actors_by_default_and_reports_bad_input(name, monkeypatch, capsys):
    def reject(request, out):
        raise capray.InputError(f"{request.options.engine} at {request.options.address}")

    monkeypatch.setattr(execute_sweep, "sweep_and_report", reject)
    with pytest.raises(SystemExit) as ended:
        run_script(monkeypatch, name, "--address", "my-cluster")
    assert ended.value.code == 2 and capsys.readouterr().err.endswith(": actors at my-cluster\n")


def test_two_nodes_keeps_its_stored_digest_and_prints_only_json(monkeypatch, tmp_path, capsys):
    run_script(monkeypatch, "two_nodes", "--scale", "ci", "--json", "--out", str(tmp_path))
    lines = [json.loads(line) for line in capsys.readouterr().out.splitlines()]
    stored = capray.Results(EXPERIMENTS.parent / "results/ci-two-nodes").manifest()
    assert lines[0]["asked"] == "write x = 1" and lines[-1]["digest"] == stored["digest"]
    assert (tmp_path / "report.html").exists() and (tmp_path / "plot.html").exists()


@pytest.mark.parametrize(
    ("options", "scale", "seeds"),
    [
        ("", "default", None),
        ("--scale ci", "ci", None),
        ("--scale wide", "wide", None),
        ("--scale full --seeds 2", "full", 2),
    ],
)
def test_the_main_script_runs_the_sweep_of_the_sweep_command(options, scale, seeds, monkeypatch):
    def compare(request, out):
        sys.exit(
            f"{request.sweep == build_partition_sweep(scale, seeds)} on {request.options.engine}"
        )

    monkeypatch.setattr(execute_sweep, "sweep_and_report", compare)
    with pytest.raises(SystemExit, match="True on tasks"):
        run_script(monkeypatch, "partition_sweep", *options.split(), "--out", "unused")


@pytest.mark.parametrize("name", TO_COPY)
def test_an_example_uses_only_the_public_api(name):
    nodes = list(ast.walk(ast.parse((EXPERIMENTS / f"{name}.py").read_text())))
    used = {
        node.attr
        for node in nodes
        if isinstance(node, ast.Attribute) and getattr(node.value, "id", "") == "capray"
    }
    assert used and used <= set(capray.__all__)
    modules = {node.module for node in nodes if isinstance(node, ast.ImportFrom)}
    assert {module for module in modules if "capray" in module} <= {"capray.replica"}
    imports = [it for node in nodes if isinstance(node, ast.Import) for it in node.names]
    assert [ast.unparse(it) for it in imports if "capray" in it.name] == ["capray"]


@pytest.mark.timeout(600)
@pytest.mark.parametrize("name", [*TO_COPY, "by_cluster_size"])
def test_a_copy_without_one_configuration_runs_outside_the_checkout(name, tmp_path):
    line, label = DELETED[name]
    source = (EXPERIMENTS / f"{name}.py").read_text()
    source, deletions = re.subn(rf"(?m)^    {re.escape(line)}.*\n", "", source)
    assert deletions == 1
    (tmp_path / "mine.py").write_text(source)
    options = ["--scale=ci", "--seeds=1", "--engine=local", "--json", "--out=out"]
    command = [sys.executable, "mine.py", *options]
    ended = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert ended.returncode == 0, ended.stderr
    *_, last = map(json.loads, ended.stdout.splitlines())
    labels = capray.Results(tmp_path / "out").frame()["label"]
    assert last["trials"] == len(labels)
    assert not labels.str.contains(label).any()
    assert (tmp_path / "out/plot.html").exists()


def test_a_plain_script_has_the_options_for_seeds_and_the_engine(monkeypatch):
    def describe(request, out):
        sys.exit(
            f"{out} {request.sweep.seeds} {request.options.fleets} {request.options.placement}"
        )

    monkeypatch.setattr(execute_sweep, "sweep_and_report", describe)
    with pytest.raises(SystemExit, match=r"results/timeout-vs-failover-\w+ 7 2 spread"):
        run_script(
            monkeypatch, "timeout_vs_failover", "--seeds=7", "--fleets=2", "--placement=spread"
        )
    with pytest.raises(SystemExit, match="^2$"):
        run_script(monkeypatch, "timeout_vs_failover", "--scale=full")


def test_cassandra_replicas_converge_with_hinted_handoff_but_not_without_any_repair():
    script = runpy.run_path(str(EXPERIMENTS / "cassandra_repair.py"))
    sweep = plan("cassandra_repair")
    converged = {}
    for point in points(sweep):
        if point.duration == "5s" and point.variant.label in ("Hints only", "Neither"):
            row = capray.measure(capray.simulate(build_trial_scenario(sweep, point, 0)))
            assert row["operations_during_write"] == row["operations_write"] == script["KEYS"]
            converged[point.variant.label] = not row["convergence_censored"]
    assert converged == {"Hints only": True, "Neither": False}


def test_every_script_states_its_question_and_its_command():
    for path in EXPERIMENTS.rglob("*.py"):
        text = ast.get_docstring(ast.parse(path.read_text()))
        assert (
            "?" in text and f"python {path.relative_to(EXPERIMENTS.parent).as_posix()}" in text
        ), path.name
