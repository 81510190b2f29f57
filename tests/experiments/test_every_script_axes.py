"""Every file in experiments/ honours or refuses each option that chooses trials, and can start
in a fresh clone.
"""

import json
import re
import runpy
import shlex
import shutil
import subprocess
import sys
from pathlib import Path
from types import ModuleType

import pytest
from generators.experiments_index import TO_COPY, fixed_axes

from capray.commands import differential, execute_sweep
from capray.errors import duration_us
from capray.experiments.validation.real_servers import pad_partition_duration
from capray.sweep.grid import build_trial_scenario, points
from capray.sweep.results import Results
from capray.sweep.running.stored_sweep import build_sweep_manifest
from capray.sweep.specification.comparable_spec import describe_first_difference
from capray.sweep.storage.manifest import read_manifest
from capray.sweep.study_framework.scripts import load_script, scripts
from capray.sweep.validity.matching import describe_refused_change

pytestmark = pytest.mark.extended
ROOT = Path(__file__).parents[2]
# pbs_staleness.py runs no sweep, and has tests of its own.
each_script = pytest.mark.parametrize("name", sorted(scripts().keys() - {"pbs_staleness"}))


class Planned(BaseException):
    """Ends a script before its first trial, and carries its sweep and its directory."""


@pytest.fixture
def start(name, monkeypatch, tmp_path, capsys):
    """Return a function that gives the script's sweep and directory, and its standard error.

    If the script refuses the command line, the function gives None for the former.
    """
    script = {}

    def stop(sweep, directory, *_, **__):
        script.update(vars(sys.modules["__main__"]))
        raise Planned(sweep, directory)

    monkeypatch.chdir(tmp_path)
    for report in ("sweep_and_report", "_sweep_and_report_as_study"):
        monkeypatch.setattr(execute_sweep, report, lambda asked, path: stop(asked.sweep, path))
    monkeypatch.setattr(differential, "run_sweep", stop)

    def run(*words):
        monkeypatch.setattr(sys, "argv", [name, *words])
        with pytest.raises((Planned, SystemExit)) as ended:
            runpy.run_path(str(scripts()[name]), run_name="__main__")
        error = capsys.readouterr().err
        if ended.type is SystemExit:
            assert ended.value.code == 2, error
            return None, error
        # A trial finds a policy that the script defines in the module `__main__`.
        monkeypatch.setitem(sys.modules, "__main__", ModuleType("__main__"))
        vars(sys.modules["__main__"]).update(script)
        return ended.value.args, error

    return run


@pytest.fixture
def plan(name, start):
    """Return a function that gives the script's sweep and directory for an axis.

    If the script declares that axis as fixed, the function checks the refusal and returns None.
    """

    def run(axis="", value=""):
        words = [f"--{axis}", value] if axis else []
        planned, error = start(*words)
        if reason := fixed_axes(name).get(axis):
            assert planned is None
            assert error == f"{name}.py: {axis}: {value!r} is not accepted, because {reason}\n"
            return None
        assert planned, error
        assert "nothing else changed" not in error, "the script must receive the values itself"
        return planned

    return run


def scenarios_of(sweep):
    """Return the resolved trials, except those that repeat a measurement of real servers."""
    swept = [point for point in points(sweep) if "real" not in point.variant.about]
    return [build_trial_scenario(sweep, point, 0) for point in swept]


@each_script
def test_nodes_sets_the_size_of_every_trial(name, plan):
    if planned := plan("nodes", "7"):
        sweep, directory = planned
        assert {scenario.nodes for scenario in scenarios_of(sweep)} == {7}
        assert directory != plan()[1]


@each_script
def test_durations_sets_the_length_of_every_partition(name, plan):
    if planned := plan("durations", "47s"):
        sweep, directory = planned
        lengths = [{fault.for_us for fault in it.faults} for it in scenarios_of(sweep) if it.faults]
        assert lengths
        # This study adds the time that the real partitions took to be lifted.
        expected = pad_partition_duration("47s") if name == "real_servers" else "47s"
        assert all(duration_us(expected) in own for own in lengths)
        assert directory != plan()[1]


@each_script
def test_policy_selects_by_policy_and_by_label(name, plan):
    if "policy" in fixed_axes(name):
        assert plan("policy", "etcd") is None
        return
    stock, stock_directory = plan()
    last = points(stock)[-1]
    policy = last.variant.policy
    sweep, _ = plan("policy", policy)
    assert {point.variant.policy for point in points(sweep)} == {policy}
    if name == "differential":  # Its labels are numbered schedules, which share one directory.
        return
    sweep, directory = plan("policy", last.line)
    labels = {point.line for point in points(sweep)}
    assert labels == {it.label for it in stock.variants if last.line in (it.label, it.policy)}
    assert directory != stock_directory


@pytest.mark.parametrize("name", [*TO_COPY, "by_cluster_size"])
def test_the_main_scripts_accept_every_axis_that_their_question_leaves_open(name):
    assert list(fixed_axes(name)) == (["nodes"] if name == "two_nodes" else [])


@pytest.mark.parametrize(
    ("name", "words", "policies"),
    [
        ("cap_tradeoff", "CA,CP,AP", ["cassandra", "mysql", "zookeeper"]),
        ("cap_tradeoff", "ca,Postgres", ["mysql", "patroni", "patroni"]),
        ("cap_tradeoff", "patroni", ["patroni", "patroni"]),
        ("cap_tradeoff", "PostgreSQL, Patroni sync", ["patroni"]),
        ("partition_sweep", "ca,cp,ap", ["cassandra", "rdbms", "zookeeper"]),
        ("textbook", "cp", ["__main__:CP"]),
    ],
)
def test_ca_cp_and_ap_select_the_declared_examples(plan, words, policies):
    sweep, _ = plan("policy", words)
    assert sorted(variant.policy for variant in sweep.variants) == policies


@pytest.mark.parametrize("name", ["cap_tradeoff", "by_cluster_size"])
def test_the_scripts_for_large_clusters_accept_the_recommended_setting(start):
    (sweep, _), _ = start("--scale=ci", "--set=max_connections=1000")
    mysql = [it for it in scenarios_of(sweep) if it.policy == "mysql"]
    assert {it.policy_settings.max_connections for it in mysql} == {1000}


@pytest.fixture(scope="module")
def clone(tmp_path_factory):
    """Return a folder with the tracked results, and without those of a developer's own runs."""
    if not (ROOT / ".git").exists():
        pytest.skip("only git knows which results are tracked")
    folder = tmp_path_factory.mktemp("clone")
    patterns = [f"results/*/{it}" for it in ("manifest.json", "trials.jsonl*", "sources/*")]
    for file in subprocess.check_output(
        ["git", "ls-files", *patterns], cwd=ROOT, text=True
    ).split():
        (folder / file).parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(ROOT / file, folder / file)
    return folder


def documented_commands(name):
    """Return the options of each scale of a script, and of each command in its docstrings."""
    script = load_script(name)
    text = script.__doc__
    commands = re.findall(rf"(?m)^ +python experiments/(?:validation/)?{name}\.py(.*)$", text)
    assert commands
    study = getattr(script, "STUDY", None)
    own_parsers = {"differential": ["default"]}
    scales = study.seeds if study else own_parsers.get(name, ["ci", "default"])
    commands += ["" if scale == "default" else f"--scale {scale}" for scale in scales]
    return dict.fromkeys(tuple(shlex.split(command)) for command in commands)


@each_script
def test_no_documented_command_is_refused_or_rewrites_tracked_results(
    name, start, clone, monkeypatch
):
    monkeypatch.chdir(clone)
    for words in documented_commands(name):
        planned, error = start(*words)
        assert planned, error
        sweep, directory = planned
        if not directory.exists():
            continue
        stored = Results(directory).manifest()
        manifest = build_sweep_manifest(sweep, "real" if "real" in words else "local", "")
        assert describe_refused_change(read_manifest(directory), manifest) == "", words
        assert manifest.get("sources", {}).keys() == stored.get("sources", {}).keys()
        spec = manifest["spec"]
        # Any difference, even in a display name, makes the script rewrite the manifest.
        assert describe_first_difference(stored["spec"], json.loads(json.dumps(spec)), "") == "", (
            words
        )
