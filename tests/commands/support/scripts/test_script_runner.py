"""`run_sweep_script` with a user's own script: its options, its answer and the ways to start it."""

import html
import json
import random
import subprocess
import sys
import traceback
from pathlib import Path

import pytest
from msgspec.structs import replace

import capray
from capray.commands import execute_sweep, sweep_progress_and_report
from capray.commands.support.scripts.script_runner import _study_of, build_study_request
from capray.commands.support.sweeps.sweep_directory import place_sweep
from capray.errors import InputError, InputWarning
from capray.sweep.grid import build_trial_scenario, points
from capray.sweep.study_framework import scripts

GRID = capray.Grid(nodes=[3], durations=["2s"])
SWEEP = capray.Sweep(
    name="mine",
    variants=[
        capray.Variant(label="crdt", policy="crdt", about={"cap": "AP"}),
        capray.Variant(label="abd", policy="abd"),
        capray.Variant(label="abd,crdt", policy="abd", name="ABD on {nodes}", shape="0,1|2"),
    ],
    grids=[GRID],
    seeds=1,
    at="1s",
    after="1s",
    base={"workload": {"rate": 10, "keys": 1}},
)


def receiving(_, *, nodes=(3,), durations=("2s",)):
    return replace(SWEEP, grids=[capray.Grid(nodes=[size], durations=durations) for size in nodes])


def parse(*words, sweep=receiving, **fields):
    request = build_study_request(capray.Study("?", sweep, **fields), "", "", words)
    return request.sweep, request


def directory_of(*words, **fields):
    return place_sweep(parse(*words, **fields)[1])[1]


@pytest.fixture(autouse=True)
def in_empty_folder(monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)


@pytest.mark.parametrize(
    ("words", "labels"),
    [
        (["abd"], ["abd", "abd,crdt"]),
        (["abd,crdt"], ["abd,crdt"]),
        (["crdt,abd"], ["crdt", "abd", "abd,crdt"]),
        (["ap, abd"], ["crdt", "abd", "abd,crdt"]),
        (["AP", "ABD on 3"], ["crdt", "abd,crdt"]),
    ],
)
def test_policy_selects_configurations_and_never_splits_a_label(words, labels):
    sweep, _ = parse("--policy", *words)
    assert [variant.label for variant in sweep.variants] == labels


def test_commas_spaces_and_repeated_options_give_the_same_values():
    rng = random.Random(0)
    for _ in range(20):
        values = [f"{rng.randint(1, 5)}s" for _ in range(4)]
        separators = ["", *rng.choices([",", " ", ", ", " --durations "], k=3)]
        typed = "".join(separator + value for separator, value in zip(separators, values))
        sweep, _ = parse("--durations", *typed.split())
        assert sweep.grids[0].durations == tuple(dict.fromkeys(values))


def test_a_script_without_the_parameters_has_its_only_grid_replaced():
    with pytest.warns(InputWarning, match="--nodes replaced .* nothing else changed"):
        sweep, _ = parse("--nodes", "5,7", "--policy", "ap", sweep=lambda _, nodes=3: SWEEP)
    assert sweep.grids == (replace(GRID, nodes=(5, 7)),)


@pytest.mark.parametrize(
    ("typed", "changes", "message"),
    [
        ("--nodes 5", {"grids": [GRID, GRID]}, "nodes: '5' .* several grids"),
        ("--durations 5s", {"base": {"requests": [{"at": "1s"}]}}, "timed requests"),
        ("--nodes 3,2", {}, "'abd,crdt', 2 nodes"),
        ("--nodes many", {}, "whole numbers"),
        ("--durations 1..30", {}, "such as 1s..30s:1s"),
        ("--policy cp", {}, "crdt, abd, ap, or a label"),
        ("--policy=", {}, "policy: '' is not accepted"),
    ],
)
def test_an_option_that_cannot_apply_is_refused(typed, changes, message):
    with pytest.raises(InputError, match=message):
        parse(*typed.split(), sweep=lambda _: replace(SWEEP, **changes))


def test_a_mistyped_declaration_is_refused():
    with pytest.raises(InputError, match="fixed: 'node' .* Did you mean nodes"):
        parse(fixed={"node": "the question is about three nodes"})


def test_an_own_option_replaces_only_the_option_of_the_same_name():
    def options(parser):
        parser.add_argument("--nodes", type=int)
        parser.add_argument_group("Files").add_argument("--keys")
        parser.add_argument("--policy-file")

    received = []
    typed = "--keys a --nodes 9 --policy crdt"
    sweep, request = parse(*typed.split(), options=options, before=received.append)
    request.before()
    assert (sweep.base, sweep.grids) == (SWEEP.base, SWEEP.grids)
    assert [it.label for it in sweep.variants] == ["crdt"]
    assert [(it.keys, it.nodes, it.policy_file) for it in received] == [("a", 9, None)]


@pytest.mark.parametrize("fields", [{}, {"answers": list}], ids=["standard report", "own report"])
def test_at_most_four_frames_lie_between_a_script_and_run_sweep(fields, monkeypatch):
    def stop(*_, **__):
        sys.exit([frame.name for frame in traceback.extract_stack()[:-1]])

    study = capray.Study("?", receiving, **fields)
    monkeypatch.setattr(sys.modules[__name__], "STUDY", study, raising=False)
    monkeypatch.setattr(sys, "argv", ["mine.py", "--engine=local"])
    monkeypatch.setattr(sweep_progress_and_report, "run_sweep", stop)
    with pytest.raises(SystemExit) as ended:
        capray.run_sweep_script(study)
    frames = ended.value.code
    assert len(frames[frames.index("run_sweep_script") :]) <= 4


def test_stock_values_share_the_stock_directory():
    assert directory_of("--durations", "3s") != Path("results/mine")
    assert directory_of("--durations", "2000ms", "--seeds=1", "--keys=1") == Path("results/mine")


def test_a_script_gets_the_options_that_change_trials():
    etcd = capray.Variant(label="etcd", policy="etcd")
    typed = "--set election_timeout=2s --grid pre_vote=true,false --partition 0,1|2,3 --keys 7"
    with pytest.warns(InputWarning, match="election_timeout is not a setting of crdt"):
        sweep, _ = parse(
            *f"{typed} --total-rate 8 --zones 3,1".split(),
            sweep=lambda _, *, nodes: replace(
                receiving(_, nodes=nodes), variants=[SWEEP.variants[0], etcd]
            ),
        )
    trials = [build_trial_scenario(sweep, point, 0) for point in points(sweep)]
    assert [it.policy for it in trials] == ["crdt", "etcd", "etcd"]
    settings = [it.policy_settings for it in trials[1:]]
    assert [it.pre_vote for it in settings] == [True, False]
    assert {it.election_timeout_us for it in settings} == {2_000_000}
    assert {(it.nodes, it.workload.rate, it.workload.keys) for it in trials} == {(4, 2, 7)}
    assert {it.faults[0].shape for it in trials} == {"0,1|2,3"}
    assert all(it.has_zones for it in trials)


@pytest.mark.parametrize(
    ("typed", "fields", "message"),
    [
        ("--grid keys=1,2", {"answer": str}, "grid: 'keys=1,2' .* answer assumes"),
        ("--set pre_vote=true", {"answer": str}, "the script chooses that setting"),
        ("--keys 0", {"answers": list}, "keys: 0 .* answer assumes"),
        ("--total-rate 5", {"fixed": {"total_rate": "it is idle"}}, "total-rate: 5.* it is idle"),
        ("--partition halves --grid shape=ring", {}, "an axis of the sweep varies the topology"),
        ("--partition halves,ring", {}, "--grid shape=halves,ring"),
        ("--partition halves --durations 0s", {}, "partition: 'halves' .* no partition"),
        ("--minority 1", {}, "Use --grid minority="),
        ("--set read_share=0.1", {}, "Use --grid read_share=0.1"),
        ("--set election_timeout=1s,2s", {}, "use --grid election_timeout=1s,2s"),
    ],
)
def test_a_refused_change_gets_its_reason_or_the_right_option(typed, fields, message):
    etcd = capray.Variant(label="etcd", policy="etcd", settings={"pre_vote": False})
    with pytest.raises(InputError, match=message):
        parse(*typed.split(), sweep=lambda _: replace(SWEEP, variants=[etcd]), **fields)


def test_a_change_replaces_the_answer_with_the_general_summary(monkeypatch):
    requests = []
    monkeypatch.setattr(
        execute_sweep, "sweep_and_report", lambda request, _: requests.append(request)
    )
    run_script(monkeypatch, "--durations=3s", answer=str)
    run_script(monkeypatch, "--keys=3", answer=str)
    run_script(monkeypatch, "--policy=ap", "--set=fanout=1", answer=str)
    assert [request.answer for request in requests] == [str, None, str]


def run_script(monkeypatch, *words, **functions):
    monkeypatch.setattr(sys, "argv", ["mine.py", "--engine", "local", *words])
    return capray.run_sweep_script(receiving, "", **functions)


def test_further_seeds_of_a_plain_script_get_another_directory(monkeypatch):
    monkeypatch.setattr(execute_sweep, "sweep_and_report", lambda *_, **__: None)
    stock, more, changed = (
        run_script(monkeypatch, *typed.split()).path
        for typed in ("", "--seeds 2", "--durations 3s")
    )
    assert stock == Path("results/mine")
    assert len({stock, more, changed}) == 3


@pytest.mark.extended
def test_an_answer_comes_first_and_hides_no_anomaly(monkeypatch, capsys):
    functions = {
        "answer": lambda results: f"All <b>{len(results.frame())}</b> trials were fine. Really.",
        "table": lambda _: [["<Number>"], *([f"row {number}"] for number in range(50))],
    }
    results = run_script(monkeypatch, **functions)
    answer, anomalies, table, _ = capsys.readouterr().out.split("\n\n", 3)
    assert answer == "All <b>3</b> trials were fine. Really."
    sentence = 'In the only trial of "crdt", the database was not linearizable.'
    assert sentence in " ".join(anomalies.split())
    assert "row 49" in table
    for page in (
        (results.path / "report.html").read_text(),
        capray.write_report(results).read_text(),
    ):
        top = page.partition("<section id=answer>")[0]
        assert "All &lt;b&gt;3&lt;/b&gt; trials were fine.</h1>" in top
        assert html.escape(sentence) in top
        assert "&lt;Number&gt;" in top

    run_script(monkeypatch, "--all", **functions)
    assert "Availability" in capsys.readouterr().out.partition("row 49")[2]
    run_script(monkeypatch, "--json", **functions)
    *_, last = map(json.loads, capsys.readouterr().out.splitlines())
    assert last["trials"] == 3

    capray.run_sweep(replace(SWEEP, seeds=2), results.path, engine="local")
    assert "were fine" not in capray.write_report(results.path).read_text()


@pytest.mark.extended
@pytest.mark.parametrize("name", ["answer", "table"])
def test_a_wrong_return_value_is_reported_and_keeps_the_trials(name, monkeypatch, capsys):
    with pytest.raises(SystemExit, match="2"):
        run_script(monkeypatch, **{name: lambda results: results})
    assert f"mine.py: `{name}` " in capsys.readouterr().err
    assert capray.Results("results/mine").manifest()["trials"] == 3


@pytest.mark.parametrize(
    ("source", "expected"),
    [
        ("STUDY = capray.Study()  # not run_sweep_script", False),
        ("STUDY = capray.Study()\nif __name__ == '__main__': print(1)", False),
        ("from other import STUDY\nif __name__ == '__main__': print(1)", False),
        ("STUDY = capray.Study()\ncapray.run_sweep_script(STUDY, '')", True),
        ("from capray import run_sweep_script as run\nrun(build, '')", True),
        ("def broken(", False),
    ],
)
def test_a_file_is_a_script_if_it_runs_its_own_sweep(source, expected):
    Path("mine.py").write_text(source)
    assert scripts.is_script(Path("mine.py")) == expected


@pytest.mark.extended
def test_every_built_in_script_runs_as_a_script_when_copied():
    assert [it for it in scripts.scripts().values() if not scripts.is_script(it)] == []


def python(*words):
    ended = subprocess.run([sys.executable, *words], capture_output=True, text=True, check=False)
    assert ended.returncode == 0, ended.stderr
    return ended.stdout


@pytest.mark.extended
def test_both_commands_run_a_copied_study_once_and_share_its_results():
    source = scripts.scripts()["zookeeper_minority"].read_text()
    Path("mine.py").write_text(source.replace("\nSTUDY = ", "\nprint('Loaded.')\nSTUDY = "))
    options = (
        "mine.py",
        "--scale=ci",
        "--seeds=1",
        "--engine=local",
        "--out=out",
    )
    output = python(*options)
    assert output.count("Loaded.") == 1
    assert Path("out/sources/capray_main.py").exists()
    Path("out/plot.html").unlink()
    answer, _, _ = output.partition("6 trials ran")
    again = python("-m", "capray", "experiment", *options)
    assert again.startswith(f"{answer}Trials reused from an earlier run: 6 of 6.")
    assert Path("out/plot.html").exists()
    python("-m", "capray", "reproduce", "out")


@pytest.mark.extended
def test_the_main_sweep_survives_the_deletion_of_a_scale_and_of_its_notes():
    lines = scripts.scripts()["partition_sweep"].read_text().splitlines()
    kept = [line for line in lines if not line.startswith('    "full": full_grids')]
    assert len(kept) == len(lines) - 1
    Path("partition_sweep.py").write_text("\n".join(kept))
    program = (
        "from capray.sweep.study_framework import scripts; scripts.PLACES = [scripts.Path()]\n"
        "from capray.commands.cli import main; main()"
    )
    options = ["--scale=ci", "--nodes=3", "--durations=1s,2s", "--seeds=1", "--engine=local"]
    labels = {"rdbms, server in minority", "zookeeper, leader in minority", "cassandra ONE, RF n"}
    python("-c", program, "sweep", *options, "--out=all")
    assert set(capray.Results("all").frame()["label"]) > labels
    assert Path("all/plot.html").exists()
    python("partition_sweep.py", "--policy=rdbms,cp,Ap", *options, "--out=some")
    assert set(capray.Results("some").frame()["label"]) == labels
    assert Path("some/plot.html").exists()


def test_a_function_keeps_the_study_that_its_sweep_names():
    study = _study_of(lambda _: replace(SWEEP, study="pacelc"))
    assert build_study_request(study, "", "", []).sweep.study == "pacelc"
