"""Results that version 0.14.0 wrote keep their meaning, although defaults and inputs have changed."""

import json
import shlex
import shutil
import tomllib
from pathlib import Path

import pytest
import tomli_w
from support.command_line import run_cli

from capray import InputError, Results
from capray.record.stored_records import is_real
from capray.scenario.former_defaults import DEFAULTS_REVISION
from capray.sweep.grid import sweep_from_dict, sweep_from_manifest
from capray.sweep.results_writer import ResultsWriter
from capray.sweep.running.stored_sweep import build_sweep_manifest
from capray.sweep.running.trial_replay import replay_command, scenario_of_row
from capray.sweep.validity.matching import describe_why_sweep_cannot_resume

pytestmark = pytest.mark.filterwarnings("ignore::capray.errors.InputWarning")
ROOT = Path(__file__).parents[3]
OLD = ROOT / "tests/data/version_0_14"
SWEEP = ("sweep", "sweep.toml", "--out", "defaults", "--engine", "local")
CASSANDRA = {"strategy": "simple", "num_tokens": 1, "past_reads": 0, "fd_max_interval": "2000000s"}
REAL = ("cassandra", "etcd", "mysql")
CASSANDRA["hint_timers_drift"] = False
EVERY_HOST = {"client_hosts": [], "client_discovery": False}
# The fields with which each configuration of sweep.toml states what it meant in version 0.14.0.
RESTORED = {
    "cassandra": {"settings": CASSANDRA},
    "etcd": {"settings": {"version": "3.4"}},
    "mysql": {"settings": {"promote_after": "1s", "failover_tool_node": -1, **EVERY_HOST}},
    "cloudnativepg": {"settings": {"control_plane": -1}},
    "postgres": {"settings": {"standby": 1, "promotion": "automatic", "rejoin": "rewind"}},
    "subclass": {"settings": CASSANDRA, "base": {"clients": [{"library": "balancer"}]}},
    "partial workload": {"base": {"workload": {"rate": 1, "read_share": 0.5}}},
    "partial link": {
        "base": {"link": {"loss": 0.01, "latency": {"shape": "constant", "value": "1ms"}}}
    },
}


@pytest.fixture
def capray(tmp_path, monkeypatch, capsys):
    """Provide a function that runs capray in a copy of the old results."""
    shutil.copytree(OLD, tmp_path, dirs_exist_ok=True)
    shutil.copy(OLD / "defaults/sources/same.py", tmp_path)
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    return lambda *arguments: run_cli(monkeypatch, capsys, *arguments)


def state_old_values():
    raw = tomllib.loads(Path("sweep.toml").read_text())
    raw["base"]["workload"]["keys"] = 5
    raw["variants"] = [
        {**it, "shape": "majority", **RESTORED.get(it["label"], {})} for it in raw["variants"]
    ]
    Path("sweep.toml").write_text(tomli_w.dumps(raw))


def assert_same_trials(output):
    """Check the report of a rerun, in which only a corrected metric may have another value."""
    report = json.loads(output)
    changed = {difference["column"] for difference in report["differences"]}
    assert report["differing"] == len(report["differences"])
    assert not changed & {"record", "scenario", "(row)"}
    assert report["equal"] or report["corrections"]


def scenario_digests(directory):
    return {row["label"]: row["scenario"] for row in Results(directory).rows()}


@pytest.mark.parametrize("name", ["defaults", "single", "bare-numbers"])
def test_old_results_have_the_scenarios_with_which_they_ran(capray, name):
    results = Results(name)
    rebuilt = [scenario_of_row(results.manifest(), row).digest() for row in results.rows()]
    assert rebuilt == [row["scenario"] for row in results.rows()]


@pytest.mark.parametrize("name", ["defaults", "single", "bare-numbers"])
def test_old_results_are_reproduced(capray, name):
    assert_same_trials(capray("reproduce", name, "--engine", "local", "--json")[1])


@pytest.mark.parametrize(
    ("name", "label"), [("defaults", "cassandra"), ("bare-numbers", "bare"), ("single", "")]
)
def test_the_replay_command_of_an_old_trial_states_its_values(capray, name, label):
    results = Results(name)
    [row] = [row for row in results.rows() if row["label"].startswith(label)]
    _, *arguments = shlex.split(replay_command(results.manifest(), row))
    assert json.loads(capray(*arguments, "--json")[1])["digest"] == row["record"]


def test_a_check_names_each_changed_default(capray):
    code, out, _ = capray(*SWEEP, "--check", "--json")
    assert code == 1
    assert {
        "cassandra: past_reads now defaults to 1000 instead of 0.",
        "cassandra: strategy now defaults to network_topology instead of simple.",
        "etcd: version now defaults to 3.6 instead of 3.4.",
        "etcd: workload.keys now defaults to 250 instead of 5.",
        "mysql: failover_tool_node now defaults to 2 instead of -1.",
        "cloudnativepg: control_plane now defaults to 2 instead of -1.",
        "postgres: rejoin now defaults to never instead of rewind.",
        "same:Same: clients[0].library now defaults to cassandra instead of balancer.",
        "abd: workload.read_share now defaults to 0.2 instead of 0.5.",
        "abd: A link without a latency now extends the link that it replaces.",
    } <= set(json.loads(out)["corrections"])
    assert "final_reads" not in out  # Four nodes still read every key.


@pytest.mark.extended
def test_resuming_replaces_the_trials_that_the_sweep_no_longer_means(capray):
    before = scenario_digests("defaults")
    assert capray(*SWEEP)[0] == 0
    after = scenario_digests("defaults")
    kept = map(json.loads, Path("defaults/superseded.jsonl").read_text().splitlines())
    assert {row["label"]: row["scenario"] for row in kept} == {it: before[it] for it in RESTORED}
    assert [label for label in before if after[label] == before[label]] == ["unchanged"]
    assert Results("defaults").manifest()["defaults_revision"] == DEFAULTS_REVISION
    assert capray(*SWEEP, "--check")[0] == 0


@pytest.mark.extended
def test_the_old_values_match_the_stored_trials(capray):
    state_old_values()
    records = [row["record"] for row in Results("defaults").ordered()]
    assert_same_trials(capray(*SWEEP, "--check", "--json")[1])
    assert capray(*SWEEP)[0] == 0
    assert [row["record"] for row in Results("defaults").ordered()] == records
    assert capray("reproduce", "defaults")[0] == 0


def test_another_change_of_the_sweep_is_still_refused(capray):
    file = Path("sweep.toml")
    file.write_text(file.read_text().replace('quiet = "1s"', 'quiet = "2s"'))
    code, _, err = capray(*SWEEP)
    assert code == 2
    assert "Pass --fresh" in err


def test_real_trials_are_refused_with_the_options_that_restore_their_values(capray):
    file = Path("defaults/manifest.json")
    manifest = json.loads(file.read_text()) | {"engine": "real"}
    manifest["spec"]["variants"] = [
        it for it in manifest["spec"]["variants"] if it["label"] in REAL
    ]
    file.write_text(json.dumps(manifest))
    raw = tomllib.loads(Path("sweep.toml").read_text())
    raw["variants"] = [it for it in raw["variants"] if it["label"] in REAL]
    sweep = sweep_from_dict(raw, "sweep")
    with pytest.raises(InputError, match="a default has changed since version 0.14.0") as error:
        ResultsWriter("defaults").require_same_sweep(build_sweep_manifest(sweep, "real", ""))
    assert "--fresh" not in str(error.value)
    options, _, fields = str(error.value).partition("values, add ")[2].partition(" and state ")
    options = shlex.split(options)
    assert "fd_max_interval=2000000s" in options
    assert "shape = majority" in fields
    # With these changes, the sweep describes the stored trials again.
    raw["variants"] = [{"shape": "majority"} | it for it in raw["variants"]]
    Path("sweep.toml").write_text(tomli_w.dumps(raw))
    file.write_text(json.dumps(manifest | {"engine": "local"}))
    _, out, err = capray(*SWEEP, *options, "--check", "--json")
    assert "differences" in out, err


def test_the_defaults_of_a_later_release_are_not_guessed(capray):
    manifest = Results("defaults").manifest() | {"defaults_revision": DEFAULTS_REVISION + 1}
    with pytest.raises(InputError, match="needs a newer capray"):
        sweep_from_manifest(manifest)


@pytest.mark.extended
@pytest.mark.parametrize("path", sorted(ROOT.glob("results/real/*/")), ids=lambda path: path.name)
def test_stored_real_trials_keep_their_scenarios(path):
    results = Results(path)
    manifest = results.manifest()
    assert is_real(manifest)
    for row in results.rows():
        assert scenario_of_row(manifest, row).digest() == row["scenario"], row["key"]


def test_a_real_manifest_names_the_values_with_which_it_ran():
    variants = Results(ROOT / "results/real/main-experiment").manifest()["spec"]["variants"]
    assert [it["settings"] for it in variants if it["policy"] == "etcd"] == [{"version": "3.4"}]


def ask_to_resume(edit):
    """Return why sweep.toml, after the function `edit` has changed it, cannot resume."""
    raw = tomllib.loads(Path("sweep.toml").read_text())
    edit({it["label"]: it for it in raw["variants"]})
    wanted = build_sweep_manifest(sweep_from_dict(raw, "sweep"), "local", "")
    return describe_why_sweep_cannot_resume(Path("defaults"), wanted)


def state_in_manifest(label, **settings):
    file = Path("defaults/manifest.json")
    manifest = json.loads(file.read_text())
    [variant] = [it for it in manifest["spec"]["variants"] if it["label"] == label]
    variant["settings"] |= settings
    file.write_text(json.dumps(manifest))


@pytest.mark.parametrize(
    ("label", "stated"), [("cassandra", {"past_reads": 1000}), ("etcd", {"version": "3.5"})]
)
def test_a_script_may_drop_a_value_whose_default_has_changed(capray, label, stated):
    state_in_manifest(label, **stated)
    assert ask_to_resume(lambda variants: None) == ""


def test_a_script_may_not_drop_another_value(capray):
    state_in_manifest("etcd", election_timeout="2s")
    assert "election_timeout is 2s in the stored results" in ask_to_resume(lambda variants: None)


def test_a_refusal_names_the_value_that_the_user_changed(capray):
    reason = ask_to_resume(
        lambda variants: variants["cassandra"].update(settings={"past_reads": 7})
    )
    assert "past_reads is 0 in the stored results and 7 in this run" in reason
