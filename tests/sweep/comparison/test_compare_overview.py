"""What `capray compare` says first: the trials, versions of capray and user's files that differ."""

import json
import sys

import pytest
from support.command_line import run_cli

from capray import Grid, Results, Sweep, Variant, compare_results, run_sweep
from capray.sweep.comparison.spec_differences import describe_spec_differences
from capray.sweep.running.stored_sweep import build_sweep_manifest
from capray.sweep.storage.rows import digest

RECOVERY = "recovery_first_write_us"  # The revision 5 of the metrics corrected this column.
ONE_DIFFERS = "the results differ in 1 of 6 paired trials"


@pytest.fixture(scope="module")
def baseline(tmp_path_factory):
    sweep = Sweep(
        name="tiny",
        variants=[Variant(label="abd", policy="abd")],
        grids=[Grid(nodes=[3], durations=["200ms", "400ms"])],
        at="200ms",
        after="1s",
        seeds=3,
    )
    return run_sweep(sweep, tmp_path_factory.mktemp("compare") / "first", engine="local")


@pytest.fixture
def edited(baseline, tmp_path):
    def store(changes=None, trials=1, **fields):
        """Copy the baseline with `changes` in its first trials, and `fields` in its manifest."""
        directory = tmp_path / str(len(list(tmp_path.iterdir())))
        directory.mkdir()
        rows = list(Results(baseline.path).ordered())
        rows[:trials] = [row | (changes or {}) for row in rows[:trials]]
        (directory / "trials.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows))
        (directory / "manifest.json").write_text(
            json.dumps(baseline.manifest() | {"digest": digest(rows)} | fields)
        )
        return directory

    return store


@pytest.mark.parametrize(
    ("changes", "overview"),
    [
        ({}, ["the results are identical"]),
        (
            {"wall_s": 9},
            ["the results agree in their 6 paired trials", "only one result has wall_s"],
        ),
        ({"scenario": "other", "record": "other"}, ["the results are identical"]),
        ({"availability": 0.123}, [ONE_DIFFERS]),
        ({"record": "other"}, [ONE_DIFFERS]),
        ({"leader_changes": 7}, [ONE_DIFFERS]),  # No test covers it.
        ({"unsettled_loss": True}, [ONE_DIFFERS]),  # Most rows lack this column.
        ({"score": 1}, ["the results agree in their 6 paired trials", "only one result has score"]),
        (
            {"seed": 9},
            [
                "the results agree in their 5 paired trials",
                "the first result also has 1 unpaired trial",
                "the second result also has 1 unpaired trial",
            ],
        ),
    ],
)
def test_results_are_identical_only_if_all_their_trials_are(baseline, edited, changes, overview):
    assert compare_results(baseline, edited(changes), ["availability"]).overview == overview


def test_imported_trials_are_not_counted_as_pairs(baseline, edited):
    comparison = compare_results(baseline, edited({"availability": 0.1}, kind="recorded"))
    assert "cannot be paired" in comparison.overview[0]


@pytest.mark.parametrize("options", [(), ("--all",), ("--json",)])
def test_every_output_begins_with_what_differs(edited, monkeypatch, capsys, options):
    first = edited(version="0.6.0", sources={"same.py": "1", "stores.py": "1"})
    sources = {"same.py": "1", "stores.py": "2", "slo.json": "data:1"}
    second = edited({"availability": 0.123}, version="0.7.0", sources=sources)
    _, out, error = run_cli(monkeypatch, capsys, "compare", first, second, *options)
    assert " ".join((error if "--json" in options else out).split()).startswith(
        "The results differ in 1 of 6 paired trials. The results are from capray 0.6.0 and 0.7.0. "
        "Your code or data changed in stores.py. Only the second result records slo.json."
    )


@pytest.mark.parametrize("is_unknown", [False, True])
def test_the_seeds_are_not_the_only_difference_if_an_input_is_unknown(baseline, edited, is_unknown):
    comparison = compare_results(baseline, edited({"seed": 9}, has_unknown_inputs=is_unknown))
    assert comparison.only_seeds_differ is not is_unknown
    assert ("do not record" in repr(comparison)) is is_unknown


def test_changed_code_of_one_version_is_named(baseline, edited):
    assert "different builds" in compare_results(baseline, edited(capray="0"))._repr_html_()


POLICY = """
from typing import Literal

from capray.policies.abd.replica import Abd


class Bounded(Abd):
    class Settings(Abd.Settings, frozen=True):
        bound_us: int = 4_000_000
        copies: int = 3
        mode: Literal["fast", "safe"] = "fast"
        password: str = "secret"
"""


@pytest.mark.parametrize(
    ("policy", "settings", "differences"),
    [
        ("bounded:Bounded", {"bound": "1s"}, ["settings.bound (4s and 1s)"]),
        ("bounded:Bounded", {"copies": "3", "mode": "safe"}, ["settings.mode (fast and safe)"]),
        ("mongodb", {"catch_up_timeout": "3s"}, ["settings.catch_up_timeout (none and 3s)"]),
    ],
)
def test_a_default_is_named_by_its_value(tmp_path, monkeypatch, policy, settings, differences):
    (tmp_path / "bounded.py").write_text(POLICY)
    monkeypatch.syspath_prepend(tmp_path)
    manifests = [
        build_sweep_manifest(
            Sweep(variants=[Variant(policy=policy, settings=own)], nodes=[3], durations=["1s"]),
            "local",
            "",
        )
        for own in ({}, settings)
    ]
    sys.modules.pop("bounded", None)
    assert describe_spec_differences(*manifests, {}) == differences
    assert "secret" not in str(manifests[0].get("default_settings"))
