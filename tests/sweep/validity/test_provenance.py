"""Rows that are there are taken where what they were made of is the same; results carry it along."""

import sys

import pytest
from support.git_project import write_files

from capray import plot_curves, save_figures
from capray.commands.reproduce import reproduce_directory
from capray.errors import InputError
from capray.reports.pages.custom_figures import store_custom_figures
from capray.scenario.scenario import Scenario
from capray.scenario.toml_format import read_toml
from capray.sweep.grid import sweep_from_dict
from capray.sweep.results import Results
from capray.sweep.run import run_sweep
from capray.sweep.validity import provenance
from capray.sweep.validity.provenance import (
    read_module_and_local_import_sources,
    read_profile_and_client_sources,
)
from capray.sweep.validity.spot_check import check_cheapest_trials
from capray.user_files.user_sources import code_digest

POLICY = """
from capray.replica import Replica
from rules import ANSWER

class Mine(Replica):
    name = "mine"

    def on_request(self, request):
        self.reply(request.id, ANSWER, None)
"""
GATE = """
name = "gate"
files = ["rules.py"]
seeds = 2
[base.workload]
rate = 2
[[variants]]
label = "mine"
policy = "mine:Mine"
[[grids]]
nodes = [2]
durations = ["0s"]
"""
QUANTILES = """
name = "measured"
seeds = 1
after = "2s"
[base.workload]
rate = 5
[base.link.latency]
shape = "empirical"
file = "cdf.csv"
[[variants]]
label = "abd"
policy = "abd"
[[grids]]
nodes = [3]
durations = ["0s"]
"""


def custom_policy_source_files(policy: str) -> dict[str, str]:
    """Return the source files of a custom policy, by their paths relative to Python's import path.

    The result is empty for a built-in policy. Raises InputError for an unknown policy.
    """
    policy_class = Scenario(policy=policy).policy_class
    sources = read_module_and_local_import_sources(sys.modules[policy_class.__module__])
    return sources | read_profile_and_client_sources(policy_class)


@pytest.mark.extended
@pytest.mark.slow
def test_stored_trials_are_not_reused_after_a_custom_policy_changes(tmp_path, run_in_folder):
    (tmp_path / "mine.py").write_text(POLICY)
    (tmp_path / "rules.py").write_text('ANSWER = "ok"\n')
    (tmp_path / "gate.toml").write_text(GATE)
    sweep = ("sweep", "gate.toml", "--engine", "local", "--out")
    assert (
        run_in_folder(tmp_path, *sweep, "before")[0]
        == run_in_folder(tmp_path, *sweep, "after")[0]
        == 0
    )
    (tmp_path / "rules.py").write_text('ANSWER = "fail"  # of what mine.py imports beside it\n')
    status, said = run_in_folder(tmp_path, *sweep, "after")
    assert status == 0
    assert "because rules.py has changed" in said
    assert run_in_folder(tmp_path, "compare", "before", "after", "--worse")[0] == 1
    assert (tmp_path / "after/sources/rules.py").read_text().startswith('ANSWER = "fail"')


def test_results_include_a_custom_policys_source_for_reproduction_elsewhere(
    tmp_path, run_in_folder
):
    (tmp_path / "mine.py").write_text(POLICY)
    (tmp_path / "rules.py").write_text('ANSWER = "ok"\n')
    (tmp_path / "gate.toml").write_text(GATE)
    assert (
        run_in_folder(tmp_path, "sweep", "gate.toml", "--engine", "local", "--out", "out")[0] == 0
    )
    elsewhere = tmp_path / "elsewhere"
    (tmp_path / "out").rename(elsewhere)
    (tmp_path / "rules.py").write_text('ANSWER = "fail"\n')
    status, said = run_in_folder(tmp_path, "reproduce", "elsewhere")
    assert status == 1 and "rules.py: this code has changed" in said
    for name in ("mine.py", "rules.py"):
        (tmp_path / name).unlink()
    status, said = run_in_folder(tmp_path, "reproduce", "elsewhere")
    assert status == 2 and "PYTHONPATH=elsewhere/sources" in said
    assert run_in_folder(elsewhere / "sources", "reproduce", "..")[0] == 0


def test_a_policys_sources_are_its_module_and_its_local_imports(tmp_path, monkeypatch):
    package = tmp_path / "store_of_mine"
    package.mkdir()
    (package / "__init__.py").write_text("")
    (package / "parts.py").write_text("import json, shared_rules\n")
    (package / "replica.py").write_text(
        "from capray.replica import Replica\nfrom . import parts\nclass A(Replica): pass\n"
    )
    (tmp_path / "shared_rules.py").write_text("")
    (tmp_path / "unrelated.py").write_text("")
    monkeypatch.syspath_prepend(tmp_path)
    files = ["__init__.py", "parts.py", "replica.py"]
    assert list(custom_policy_source_files("store_of_mine.replica:A")) == [
        "shared_rules.py",
        *(f"store_of_mine/{name}" for name in files),
    ]
    assert custom_policy_source_files("etcd") == {}


def test_comments_and_formatting_do_not_change_the_code_digest():
    one = "def f(x):\n    return x + 1\n"
    assert code_digest(one) == code_digest("# why\n\ndef f( x ):\n  return x+1  # because\n")
    assert code_digest(one) != code_digest("def f(x):\n    return x + 2\n")
    assert code_digest("if a:\n    b\n    c\n") != code_digest("if a:\n    b\nc\n")


@pytest.fixture
def measured(tmp_path):
    """A sweep whose latency is a table beside it."""
    (tmp_path / "cdf.csv").write_text("probability,time_ms\n0,1\n0.5,4\n1,90\n")
    (tmp_path / "measured.toml").write_text(QUANTILES)
    return tmp_path


def run(folder, **more):
    sweep = sweep_from_dict(read_toml(folder / "measured.toml"), "measured")
    return run_sweep(sweep, folder / "out", "local", **more)


def test_results_embed_their_latency_tables_and_reproduce_without_the_file(measured):
    digest = run(measured).digest()
    (measured / "cdf.csv").unlink()  # as on a colleague's machine
    assert reproduce_directory(measured / "out", "local", None, True) == 0
    latency = Results(measured / "out").manifest()["spec"]["base"]["link"]["latency"]
    assert latency["points"] == [[0, 1000], [0.5, 4000], [1, 90_000]]
    assert len(digest) == 32


def test_a_changed_latency_table_requires_a_fresh_sweep(measured):
    first = run(measured).digest()
    assert run(measured).digest() == first
    (measured / "cdf.csv").write_text("probability,time_ms\n0,1\n0.5,5\n1,90\n")
    with pytest.raises(InputError, match=r"points\[1\]\[1\] is 4000 in the stored.*fresh=True"):
        run(measured)
    assert run(measured, fresh=True).digest() != first


def test_a_results_directory_name_may_contain_glob_and_percent_characters(measured):
    sweep = sweep_from_dict(read_toml(measured / "measured.toml"), "measured")
    for name in ("a [b]", "c*?", "%41"):
        run_sweep(sweep, measured / name, "local")
        assert (measured / name / "table.parquet").exists()


def test_the_fresh_option_does_not_delete_the_users_files(measured):
    run(measured)
    (measured / "out/notes.txt").write_text("mine")
    run(measured, fresh=True)
    assert (measured / "out/notes.txt").read_text() == "mine"
    (measured / "other").mkdir()
    (measured / "other/notes.txt").write_text("mine")
    with pytest.raises(InputError, match="new or empty directory"):
        sweep = sweep_from_dict(read_toml(measured / "measured.toml"), "measured")
        run_sweep(sweep, measured / "other", "local", fresh=True)


@pytest.mark.parametrize(
    ("folder", "decides"),
    [
        ("policies", True),
        ("a_new_folder", True),
        ("addons/validation", True),
        ("addons/play", False),
        ("plotting", False),
        ("experiments", False),
    ],
)
def test_the_digest_of_capray_covers_every_folder_that_can_change_a_row(
    tmp_path, monkeypatch, folder, decides
):
    monkeypatch.setattr(provenance, "__file__", str(tmp_path / "sweep/validity/provenance.py"))
    (tmp_path / folder).mkdir(parents=True)
    digests = set()
    for text in ("retries = 1", "retries = 2"):
        (tmp_path / folder / "module.py").write_text(text)
        digests.add(provenance.capray_source_digest.__wrapped__())
    assert (len(digests) == 2) == decides


def test_the_cheapest_trial_of_each_configuration_is_chosen_for_the_rerun():
    rows = [
        {"key": f"{label}/{nodes}", "label": label, "nodes": nodes, "duration_us": 0, "record": ""}
        for label in ("local clients", "load balancer")
        for nodes in (5, 3)
    ]
    chosen = []
    assert check_cheapest_trials(rows, lambda row: chosen.append(row["key"]) or row) == ""
    assert chosen == ["local clients/3", "load balancer/3"]


def test_a_sweep_removes_the_temporary_file_of_a_killed_writer(measured):
    (measured / "out").mkdir()
    (left := measured / "out/.capray-0123.part").write_text("{")
    run(measured)
    assert not left.exists()


@pytest.mark.extended
def test_fresh_deletes_every_export_but_none_of_the_users_files(tmp_path, monkeypatch):
    def write_empty_pictures(figures, _, write):
        for path in figures:
            write(path, "")

    def start():
        run_sweep(sweep, tmp_path, "local", fresh=True)
        return {it for it in tmp_path.rglob("*") if not it.is_dir() and it.name != ".lock"}

    monkeypatch.setattr("capray.reports.export.files.write_pictures", write_empty_pictures)
    variants = [{"label": "register", "policy": "abd"}]
    grids = [{"nodes": [3, 5], "durations": ["1s", "2s"]}]
    spec = {"variants": variants, "grids": grids, "seeds": 1, "at": "1s", "after": "1s"}
    sweep = sweep_from_dict(spec, "mine")
    results = start()
    plot_curves(tmp_path, tmp_path / "plot.html")
    store_custom_figures(tmp_path, own=plot_curves(tmp_path).to_plotly())
    save_figures(tmp_path, "svg", "pdf", "png")
    names = "figures/mine.png", "histories/mine.edn", "sources/mine.py", "over-time.html"
    names += "figures/over-time.png", "figures/curves.pdf"  # The user replaces the second export.
    write_files(tmp_path, dict.fromkeys(names, "mine"))
    assert start() == results | {tmp_path / name for name in names}
