"""The command line: what is printed, and which exit status; every wrong request is one line that
names field, value and what is accepted."""

import io
import json
import shutil
import sys
from contextlib import redirect_stderr, redirect_stdout
from pathlib import Path

import pytest
from support.command_line import run_cli

import capray
from capray.commands import cli
from capray.commands.experiment import start
from capray.commands.terminal.stdout import MainThreadStdout
from capray.common.theme import percent
from capray.errors import TrialFailure, trial_failure

RUN = (
    "run",
    "--policy",
    "abd",
    "--nodes",
    "3",
    "--rate",
    "5",
    "--partition",
    "isolate",
    "--at",
    "1s",
    "--for",
    "2s",
)


def test_run_prints_one_json_object_with_the_digest_and_the_measurement(monkeypatch, capsys):
    status, out, _ = run_cli(monkeypatch, capsys, *RUN, "--json")
    [line] = out.splitlines()
    answer = json.loads(line)
    assert status == 0
    assert (answer["policy"], answer["nodes"], answer["seed"], answer["engine"]) == (
        "abd",
        3,
        0,
        "local",
    )
    assert len(answer["digest"]) == 32 and answer["measurement"]["linearizable"] == "valid"
    assert run_cli(monkeypatch, capsys, *RUN, "--json")[1] == out


def test_run_prints_a_short_summary_by_default_and_every_metric_with_the_all_option(
    monkeypatch, capsys
):
    status, out, _ = run_cli(monkeypatch, capsys, *RUN)
    lines = out.splitlines()
    assert status == 0 and len(lines) <= 24 and max(map(len, lines)) <= 80
    assert "during a 2 s network partition" in out.replace("\n", " ")
    measured = json.loads(run_cli(monkeypatch, capsys, *RUN, "--json")[1])["measurement"]
    row = next(line for line in lines if line.startswith("During the partition"))
    assert row.split()[3] == percent(measured["availability_during"])
    every = run_cli(monkeypatch, capsys, *RUN, "--all")[1]
    assert "from 1s to 3s; messages affected: " in every and "minority side" in every
    assert all(f" {name} " in every for name, value in measured.items() if value is not None)


def test_censored_metrics_are_recognized_and_metric_values_are_formatted():
    from capray.commands.terminal.run_output.trial_summary import censored, format_measure_value

    assert censored({"convergence_us": None, "convergence_censored": True}, "convergence_us")
    assert not censored(
        {"convergence_us": 5, "convergence_censored": False}, "convergence_us"
    ) and not censored({}, "linearizable")
    assert [
        format_measure_value("a_us", 1500),
        format_measure_value("a", None),
        format_measure_value("a", True),
        format_measure_value("a", 0.25),
        format_measure_value("a", "valid"),
    ] == ["1.5ms", "-", "yes", "0.25", "valid"]


def test_policy_exception_gives_exit_code_1_in_run_and_sweep(monkeypatch, capsys, tmp_path):
    monkeypatch.syspath_prepend(str(Path(__file__).parents[1]))
    status, _, err = run_cli(
        monkeypatch, capsys, "run", "--policy", "support.failing_policy:Failing", "--nodes", "3"
    )
    assert status == 1 and "the policy failed in this trial" in err and "too much" in err
    (tmp_path / "s.toml").write_text(
        'seeds = 2\n[base]\nquiet = "500ms"\n[[variants]]\nlabel = "raises"\npolicy = "support.failing_policy:Failing"\n'
        '[[grids]]\nnodes = [3]\ndurations = ["1s"]\n'
    )
    status, out, err = run_cli(
        monkeypatch,
        capsys,
        "sweep",
        tmp_path / "s.toml",
        "--engine",
        "local",
        "--out",
        tmp_path / "out",
    )
    assert status == 1 and not out and "2 of 2 trials failed" in err.splitlines()[-1]


def test_command_line_options_override_the_scenario_file(monkeypatch, capsys, tmp_path):
    (tmp_path / "s.toml").write_text(
        'policy = "abd"\nnodes = 3\nlink = "ymmr"\n[workload]\nrate = 3\ndeadline = "500ms"\n'
        '[[faults]]\nshape = "halves"\nat = "1s"\nfor = "1s"\n'
    )
    one = json.loads(run_cli(monkeypatch, capsys, "run", tmp_path / "s.toml", "--json")[1])
    other = json.loads(
        run_cli(monkeypatch, capsys, "run", tmp_path / "s.toml", "--nodes", 5, "--json")[1]
    )
    assert (one["nodes"], other["nodes"]) == (3, 5) and one["digest"] != other["digest"]


def test_run_writes_a_history_that_reads_back(monkeypatch, capsys, tmp_path):
    from capray.record.history_files import read_history

    answer = json.loads(
        run_cli(monkeypatch, capsys, *RUN, "--json", "--history", tmp_path / "h.jsonl.gz")[1]
    )
    assert len(read_history(tmp_path / "h.jsonl.gz")) >= answer["measurement"]["operations"]


@pytest.mark.extended
def test_run_keeps_a_results_directory_that_can_be_reported_and_reproduced(
    monkeypatch, capsys, tmp_path
):
    status, out, _ = run_cli(monkeypatch, capsys, *RUN, "--out", tmp_path / "one")
    assert status == 0 and (tmp_path / "one/history.jsonl.gz").exists()
    page = (tmp_path / "one/report.html").read_text(encoding="utf-8")
    said = " ".join(out.partition("\n\n")[0].split())  # the page says what the terminal does
    assert f"<h1 id=heading>{said}</h1>" in page.replace("\u00a0", " ")
    assert f"Report: {tmp_path / 'one/report.html'}" in out.splitlines()[-1]
    status, out, _ = run_cli(monkeypatch, capsys, "reproduce", tmp_path / "one", "--json")
    assert status == 0 and json.loads(out)["equal"] is True
    assert run_cli(monkeypatch, capsys, "report", tmp_path / "one")[0] == 0


SWEEP = """
seeds = 2
at = "1s"
after = "2s"
[base]
quiet = "500ms"
[base.workload]
rate = 5
[[variants]]
label = "register"
policy = "abd"
[[variants]]
label = "server"
policy = "rdbms"
[[grids]]
nodes = [3]
durations = ["0s", "2s"]
"""


@pytest.fixture(scope="module")
def swept(tmp_path_factory):
    """A folder with tiny.toml and its directory, `out`; what the command printed, and said."""
    folder = tmp_path_factory.mktemp("swept")
    (folder / "tiny.toml").write_text(SWEEP)
    arguments = [
        "capray",
        "sweep",
        str(folder / "tiny.toml"),
        "--engine",
        "local",
        "--out",
        str(folder / "out"),
        "--json",
    ]
    with (
        pytest.MonkeyPatch.context() as patched,
        redirect_stdout(io.StringIO()) as out,
        redirect_stderr(io.StringIO()) as err,
    ):
        patched.setattr(sys, "argv", arguments)
        with pytest.raises(SystemExit) as stop:
            cli.main()
    assert not stop.value.code, err.getvalue()
    return folder, out.getvalue(), err.getvalue()


@pytest.fixture
def tiny(swept, tmp_path):
    """A copy of that folder."""
    return Path(shutil.copytree(swept[0], tmp_path / "copy"))


@pytest.mark.slow
def test_sweep_prints_json_per_grid_point_and_resumes_to_the_same_digest(
    monkeypatch, capsys, swept, tiny
):
    *points, last = map(json.loads, swept[1].splitlines())
    assert len(points) == 4 and last["trials"] == 8 and "8/8" in swept[2]
    assert points[0]["availability"]["trials"] == 2 and set(last) == {
        "digest",
        "trials",
        "directory",
    }
    measures = {
        name: value
        for name, value in points[0].items()
        if name not in ("label", "policy", "shape", "nodes", "duration")
    }
    assert all(set(value) >= {"mean", "low", "high", "trials"} for value in measures.values())
    # no cut, no heal: null, never 0
    nothing = {"mean": None, "low": None, "high": None, "trials": 0}
    assert measures["convergence_us"] == {**nothing, "censored": 0, "omitted": 2}
    whole = (tiny / "out/trials.jsonl").read_bytes()
    (tiny / "out/trials.jsonl").write_bytes(whole[: len(whole) // 2])
    again = run_cli(
        monkeypatch,
        capsys,
        "sweep",
        tiny / "tiny.toml",
        "--engine",
        "local",
        "--out",
        tiny / "out",
        "--json",
    )[1]
    assert json.loads(again.splitlines()[-1])["digest"] == last["digest"]


def test_reproduce_and_compare_exit_with_code_1_if_results_differ(
    monkeypatch, capsys, tiny, tmp_path
):
    shutil.copytree(tiny / "out", tmp_path / "a")
    shutil.copytree(tiny / "out", tmp_path / "b")
    assert run_cli(monkeypatch, capsys, "reproduce", tmp_path / "a", "--engine", "local")[0] == 0
    assert run_cli(monkeypatch, capsys, "compare", tmp_path / "a", tmp_path / "b")[0] == 0
    lines = (tmp_path / "b/trials.jsonl").read_text().splitlines()
    changed = []
    for line in lines:
        row = json.loads(line)
        row["availability"] = round(row["availability"] * 0.5, 6)
        changed.append(json.dumps(row))
    (tmp_path / "b/trials.jsonl").write_text("\n".join(changed) + "\n")
    status, out, _ = run_cli(monkeypatch, capsys, "reproduce", tmp_path / "b", "--engine", "local")
    assert status == 1 and "availability" in out
    status, out, _ = run_cli(
        monkeypatch,
        capsys,
        "compare",
        tmp_path / "a",
        tmp_path / "b",
        "--measure",
        "availability",
        "--json",
    )
    assert status == 1 and any(json.loads(line)["told_apart"] for line in out.splitlines())
    assert (
        run_cli(
            monkeypatch,
            capsys,
            "compare",
            tmp_path / "a",
            tmp_path / "b",
            "--measure",
            "availability",
            "--threshold",
            "0.9",
        )[0]
        == 0
    )


def test_policies_command_lists_guarantees_and_documented_settings(monkeypatch, capsys):
    status, out, _ = run_cli(monkeypatch, capsys, "policies", "--json")
    found = {row["policy"]: row for row in map(json.loads, out.splitlines())}
    assert status == 0 and {"rdbms", "zookeeper", "write-all", "cassandra"} <= set(found)
    for row in found.values():
        assert row["claims"] and row["source"]
        assert all(setting["meaning"] for setting in row["settings"]), row["policy"]
    assert "read_consistency" in {setting["setting"] for setting in found["cassandra"]["settings"]}


@pytest.mark.parametrize(
    "arguments, named",
    [
        (["run", "--policy", "oracle"], "policy"),
        (["run", "--policy", "no.such:Thing"], "policy"),
        (["run", "--policy", "abd", "--nodes", "0"], "nodes"),
        (["run", "--policy", "abd", "--nodes", "-3"], "nodes"),
        (["run", "--policy", "abd", "--partition", "diagonal"], "partition"),
        (["run", "--policy", "abd", "--nodes", "2", "--partition", "0|1|2"], "partition"),
        (["run", "--policy", "abd", "--nodes", "3", "--partition", "0,0|1"], "partition"),
        (["run", "--policy", "abd", "--partition", "halves", "--for", "10 parsecs"], "for"),
        (["run", "--policy", "abd", "--partition", "halves", "--for", "-5s"], "for"),
        (["run", "--policy", "abd", "--partition", "halves", "--for", "0s"], "for"),
        (["run", "--policy", "abd", "--partition", "halves", "--at", "1x"], "at"),
        (["run", "--policy", "abd", "--for", "2s"], "for"),
        (["run", "--policy", "abd", "--at", "2s"], "at"),
        (["run", "--policy", "abd", "--trace", "1s,2s"], "trace"),
        (["export", ".", "--history", "h.jsonl", "--trace", "1s,2s"], "trace"),
        (["run", "--policy", "abd", "--link", "carrier-pigeon"], "link"),
        (["run", "--policy", "abd", "--disk", "clay"], "disk"),
        (["run", "--policy", "abd", "--rate", "-1"], "rate"),
        (["run", "--policy", "abd", "--engine", "steam"], "engine"),
        (
            ["run", "--policy", "cassandra", "--set", "coordinator_only=7", "--nodes", "5"],
            "coordinator_only",
        ),
        (["run", "--policy", "cassandra", "--set", "colour=red"], "colour"),
        (
            ["run", "--policy", "cassandra", "--set", "read_consistency=SOMETIMES"],
            "read_consistency",
        ),
        (["run", "--policy", "cassandra", "--set", "nonsense"], "--set"),
        (["run", "missing.toml"], "missing.toml"),
        (["run", "--nodes", "many"], "nodes: 'many' is not accepted; it takes a whole number"),
        (["run", "--rate=fast"], "rate: 'fast' is not accepted; it takes a number"),
        (["chek", "h.edn"], "No such command 'chek'. Did you mean check?"),
        (["rep"], "No such command 'rep'. Did you mean report or reproduce?"),
        (["check", "--modl", "kv", "h.edn"], "No such option: --modl"),
        (["check"], "Missing argument 'histories'; "),
        (
            ["run", "--policy", "support.connection_policy:Caller", "--set", "x=1"],
            "it takes no value, because caller has no settings",
        ),
        (["run", "--policy", "abd", "--address", "auto"], "address"),
        (["run", "--seed", str(1 << 63)], "seed"),
        (["sweep", "missing.toml"], "missing.toml"),
        (["sweep", "--scale", "huge"], "scale"),
        (["sweep", "--seeds", "0"], "seeds"),
        (["report", "nowhere"], "nowhere"),
        (["reproduce", "nowhere"], "nowhere"),
        (["compare", "nowhere", "nowhere"], "nowhere"),
        (["policies", "oracle"], "oracle"),
        (["bench", "--only", "nothing"], "nothing"),
        (["run", "--seed", "-1"], "seed"),
        (["run", "--policy", ":"], "':'"),
        (["run", "--policy", "abd", "--history", "no/such/place.jsonl"], "history"),
        (["run", "--policy", "abd", "--shiviz", "no/such/place.log"], "place.log"),
        (["run", "--policy", "abd", "--shiviz", "t.log", "--trace", "2s,1s"], "trace"),
        (["import", "nowhere", "--out", "x"], "nowhere"),
        (["export", "nowhere", "--history", "h.jsonl"], "nowhere"),
        (["frobnicate"], "'frobnicate'; it takes one of play, run, why, sweep, "),
    ],
)
def test_invalid_arguments_give_a_one_line_error_and_exit_code_2(
    monkeypatch, capsys, tmp_path, arguments, named
):
    monkeypatch.chdir(tmp_path)
    status, out, err = run_cli(monkeypatch, capsys, *arguments)
    assert status == 2 and out == ""
    assert len(err.strip().splitlines()) == 1 and named in err and "Traceback" not in err
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize(
    ("failure", "expected"),
    [
        (TrialFailure("the process that ran it died 3 times"), 1),
        (trial_failure("Traceback ...\nKeyError: 'x is not accepted'"), 1),
        (trial_failure("policy: Mine sends Odd, which is not among its MESSAGES"), 2),
    ],
)
def test_failed_trial_prints_its_error_and_sets_the_exit_code(
    monkeypatch, capsys, failure, expected
):
    monkeypatch.setattr("capray.commands.run.run_local", lambda *_, **__: [(0, failure, 0)])
    status, out, err = run_cli(monkeypatch, capsys, "run", "--policy", "abd")
    assert (status, out) == (expected, "") and failure.splitlines()[-1] in err


def test_partition_that_ends_after_the_trial_is_rejected(monkeypatch, capsys, tmp_path):
    (tmp_path / "s.toml").write_text(
        'policy = "abd"\nduration = "10s"\n[[faults]]\nshape = "halves"\nat = "5s"\nfor = "10s"\n'
    )
    status, _, err = run_cli(monkeypatch, capsys, "run", tmp_path / "s.toml")
    assert status == 2 and "after 10s" in err and len(err.strip().splitlines()) == 1


@pytest.mark.parametrize(
    "text",
    [
        "policy = ",
        'polisy = "abd"',
        "nodes = 2.5",
        "\0",
        'policy = "abd"\n[workload]\nkeys = 0',
        "link = {loss = 2.0}",
    ],
)
def test_malformed_scenario_file_is_rejected_with_a_one_line_error(
    monkeypatch, capsys, tmp_path, text
):
    (tmp_path / "s.toml").write_text(text)
    status, _, err = run_cli(monkeypatch, capsys, "run", tmp_path / "s.toml")
    assert status == 2 and len(err.strip().splitlines()) == 1


def test_a_results_directory_of_another_sweep_is_refused(monkeypatch, capsys, tiny):
    status, _, err = run_cli(
        monkeypatch,
        capsys,
        "sweep",
        tiny / "tiny.toml",
        "--seeds",
        "1",
        "--engine",
        "local",
        "--out",
        tiny / "out",
    )
    assert status == 2 and "seeds" in err


def test_unwritable_output_path_is_rejected_before_the_trial_runs(monkeypatch, capsys, tiny):
    monkeypatch.setattr("capray.commands.run.run", lambda *_: pytest.fail("the trial is run"))
    before = sorted(tiny.rglob("*"))
    for option, value, accepted in (
        ("out", tiny / "out", "another directory"),
        ("out", tiny / "tiny.toml", "a directory, but this is a file"),
        ("history", tiny, "a file, but this path is a directory"),
        ("shiviz", tiny / "no/t.log", "a directory that exists"),
    ):
        status, out, err = run_cli(
            monkeypatch,
            capsys,
            "run",
            "--policy",
            "abd",
            "--history",
            tiny / "h.jsonl",
            f"--{option}",
            value,
        )
        assert (
            status == 2
            and not out
            and len(err.splitlines()) == 1
            and err.startswith(f"capray: {option}: {str(value)!r}")
            and accepted in err
        ), err
    assert sorted(tiny.rglob("*")) == before


def test_version_option_prints_the_version(monkeypatch, capsys):
    assert run_cli(monkeypatch, capsys, "--version") == (0, f"capray {capray.__version__}\n", "")


@pytest.mark.extended
@pytest.mark.slow
def test_help_starts_without_the_heavy_libraries():
    import subprocess

    code = (
        "import sys; sys.argv = ['capray', '--help']\nfrom capray.commands import cli\ntry: cli.main()\nexcept SystemExit: pass\n"
        "print([m for m in ('ray', 'plotly', 'scipy', 'polars', 'numpy') if m in sys.modules])"
    )
    out = subprocess.run(
        [sys.executable, "-c", code], capture_output=True, text=True, check=True
    ).stdout
    assert out.strip().splitlines()[-1] == "[]"


@pytest.mark.parametrize(
    "spec",
    [
        "variants = 3",
        'grids = ["a"]\nvariants = ["b"]',
        "seeds = 1",
        "base = 4\n" + SWEEP.lstrip(),
        SWEEP.replace("nodes = [3]", "nodes = 3"),
        SWEEP.replace("nodes = [3]", "nodes = []"),
        SWEEP.replace("nodes", "sizes"),
        SWEEP.replace('"2s"', '"2 parsecs"'),
    ],
)
def test_malformed_sweep_file_gives_a_one_line_error_and_writes_nothing(
    monkeypatch, capsys, tmp_path, spec
):
    (tmp_path / "s.toml").write_text(spec)
    status, _, err = run_cli(
        monkeypatch,
        capsys,
        "sweep",
        tmp_path / "s.toml",
        "--engine",
        "local",
        "--out",
        tmp_path / "out",
    )
    assert status == 2 and len(err.strip().splitlines()) == 1 and not (tmp_path / "out").exists()


@pytest.mark.parametrize(
    "manifest",
    [
        "",
        "[]",
        "{}",
        '{"format": 1, "kind": "sweep", "spec": 3}',
        '{"format": 99, "kind": "sweep", "spec": {}}',
        '{"format": 1, "kind": "sweep", "spec": {}, "engine": "local", "digest": "x"}',
        '{"format": 1, "kind": "run", "spec": {}, "engine": "local", "digest": "x"}',
    ],
)
@pytest.mark.parametrize("row", ['{"key": "a"}', "nonsense"])
def test_malformed_results_directory_is_rejected_with_a_one_line_error(
    monkeypatch, capsys, tmp_path, manifest, row
):
    (tmp_path / "manifest.json").write_text(manifest)
    (tmp_path / "trials.jsonl").write_text(row + "\n")
    for command in (
        ["report", tmp_path],
        ["reproduce", tmp_path],
        ["compare", tmp_path, tmp_path],
        ["export", tmp_path, "--history", tmp_path / "h.jsonl"],
    ):
        status, out, err = run_cli(monkeypatch, capsys, *command)
        assert status == 2 and not out and err.strip().splitlines()[1:] == [], (command, err)


def test_ray_thread_output_goes_to_stderr_and_harmless_warnings_are_hidden(capsys):
    import contextlib
    import re
    import threading

    from capray.ray_actors.engines.engine import HIDDEN_RAY_WARNINGS

    with contextlib.redirect_stdout(MainThreadStdout()):
        print("an answer")
        thread = threading.Thread(target=print, args=("(raylet) a machine died",))
        thread.start()
        thread.join()
    assert capsys.readouterr() == ("an answer\n", "(raylet) a machine died\n")
    assert re.search(
        HIDDEN_RAY_WARNINGS,
        "WARNING: 12 PYTHON worker processes have been started on node: 41 with address: 192.0.2.2, which is 6x the maximum expected",
    )
    # capray reports a dead machine itself, without the 40 lines of Ray's state.
    assert re.search(HIDDEN_RAY_WARNINGS, "Raylet is terminated. Termination is unexpected.")
    assert not re.search(HIDDEN_RAY_WARNINGS, "A worker died or was killed")


@pytest.mark.repeats
@pytest.mark.parametrize(
    ("given", "named"),
    [
        ("--scale tiny", "scale: 'tiny'"),
        ("--seeds many", "'many'"),
        ("--nonsense", "--nonsense"),
        ("--engine", "--engine"),
    ],
)
def test_experiment_script_names_an_invalid_option_in_a_one_line_error(
    monkeypatch, capsys, given, named
):
    monkeypatch.setattr(sys, "argv", ["a_script.py", *given.split()])
    with pytest.raises(SystemExit) as ended:
        start("kafka")
    printed = capsys.readouterr()
    assert (
        ended.value.code == 2
        and printed.out == ""
        and printed.err.count("\n") == 1
        and printed.err.startswith("a_script.py: ")
        and named in printed.err
    )


def test_an_older_python_gets_one_line_that_names_the_version():
    import subprocess

    code = "import sys; sys.version_info = (3, 11, 2); sys.version = '3.11.2'; import capray"
    ended = subprocess.run(
        [sys.executable, "-c", code], capture_output=True, text=True, check=False
    )
    assert ended.returncode == 2
    assert ended.stderr == "capray needs Python 3.14, but this is Python 3.11.2.\n"
