"""Every file in experiments/ honours or refuses each of --policy, --durations and --nodes."""

import runpy
import sys
from types import ModuleType

import pytest

from capray.commands import differential
from capray.commands.maintenance.experiments_index import TO_COPY, fixed_axes
from capray.commands.support import experiment_script_cli
from capray.errors import duration_us
from capray.studies.framework.scripts import scripts
from capray.studies.pbs import study as pbs
from capray.studies.real_server_validation import pad_partition_duration
from capray.sweep.grid import build_trial_scenario, points

pytestmark = pytest.mark.extended
each_script = pytest.mark.parametrize("name", sorted(scripts()))
NEEDED_OPTIONS = {"pbs_staleness": ["--fit=wan"]}  # The paper's own setups have fixed sizes.


class Planned(BaseException):
    """Ends a script before its first trial, and carries its sweep and its directory."""


@pytest.fixture
def plan(name, monkeypatch, tmp_path, capsys):
    """Return a function that gives the script's sweep and directory for an option.

    If the script declares that option as fixed, the function checks the refusal and returns None.
    """

    script = {}

    def stop(sweep, directory, *_, **__):
        script.update(vars(sys.modules["__main__"]))
        raise Planned(sweep, directory)

    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(experiment_script_cli, "sweep_and_report", stop)
    monkeypatch.setattr(experiment_script_cli, "run_sweep_with_progress", stop)
    monkeypatch.setattr(differential, "run_sweep", stop)
    monkeypatch.setattr(pbs, "run_study", lambda study, _, directory, *__: stop(study, directory))

    def run(axis="", value=""):
        words = [f"--{axis}", value] if axis else []
        monkeypatch.setattr(sys, "argv", [name, *NEEDED_OPTIONS.get(name, ()), *words])
        with pytest.raises((Planned, SystemExit)) as ended:
            runpy.run_path(str(scripts()[name]), run_name="__main__")
        error = capsys.readouterr().err
        if reason := fixed_axes(name).get(axis):
            assert ended.value.code == 2
            assert error == f"{name}.py: {axis}: {value!r} is not accepted, because {reason}\n"
            return None
        assert ended.type is Planned, error
        assert "nothing else changed" not in error, "the script must receive the values itself"
        # A trial finds a policy that the script defines in the module `__main__`.
        monkeypatch.setitem(sys.modules, "__main__", ModuleType("__main__"))
        vars(sys.modules["__main__"]).update(script)
        return ended.value.args

    return run


def scenarios_of(sweep):
    """Return the resolved trials, except those that repeat a measurement of real servers."""
    swept = [point for point in points(sweep) if "real" not in point.variant.about]
    return [build_trial_scenario(sweep, point, 0) for point in swept]


@each_script
def test_nodes_sets_the_size_of_every_trial(name, plan):
    if planned := plan("nodes", "7"):
        sweep, directory = planned
        if name == "pbs_staleness":
            assert {setup.n for setup in sweep.setups} == {7}
        else:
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
    assert {scenario.policy for scenario in scenarios_of(sweep)} == {policy}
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
        ("partition_sweep", "ca,cp,ap", ["cassandra", "rdbms", "zookeeper"]),
        ("textbook", "cp", ["__main__:CP"]),
    ],
)
def test_ca_cp_and_ap_select_the_declared_examples(plan, words, policies):
    sweep, _ = plan("policy", words)
    assert sorted(variant.policy for variant in sweep.variants) == policies
