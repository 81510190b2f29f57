"""`--check` passes if the command describes the stored trials, and fails otherwise."""

import pytest
import tomli_w
from support.command_line import run_cli

from capray.commands.reproduce import row_differences
from capray.sweep.grid import DEFAULT_AFTER_US

GRID = {"nodes": [3], "durations": ["1s", "2s"]}
SPEC = {
    "seeds": 1,
    "at": "1s",
    "after": f"{DEFAULT_AFTER_US}us",
    "grids": [GRID],
    "base": {"workload": {"rate": 2}},
}
SPEC |= {"variants": [{"label": "a", "policy": "abd"}]}


@pytest.mark.extended
@pytest.mark.parametrize(
    ("spec", "status"),
    [
        pytest.param(
            SPEC | {"grids": [GRID | {"durations": ["2s", "1000ms"]}]}, 0, id="other spelling"
        ),
        pytest.param({it: SPEC[it] for it in SPEC.keys() - {"after"}}, 1, id="until it settles"),
    ],
)
def test_the_specification_is_judged_by_its_trials(tmp_path, monkeypatch, capsys, spec, status):
    file = tmp_path / "mine.toml"
    command = "sweep", file, "--engine", "local", "--out", tmp_path / "out"
    file.write_text(tomli_w.dumps(SPEC))
    assert run_cli(monkeypatch, capsys, *command)[0] == 0
    file.write_text(tomli_w.dumps(spec))
    code, *output = run_cli(monkeypatch, capsys, *command, "--check")
    assert code == status
    assert ("until_settled" in "".join(output)) == bool(status)


def test_a_trial_that_only_one_side_has_is_attributed_to_that_side():
    assert list(row_differences([{"key": "a"}], [{"key": "b"}])) == [
        {"key": "a", "column": "(row)", "there": "present", "now": "absent"},
        {"key": "b", "column": "(row)", "there": "absent", "now": "present"},
    ]


@pytest.mark.parametrize(("has_user_metrics", "added"), [(False, []), (True, ["wait_us"])])
def test_a_stored_row_is_compared_by_its_own_columns(has_user_metrics, added):
    stored = {"key": "a", "conflicts": 1, "beside_doubts": {"lost_writes": 0}}
    flags = {"lost_writes": 0, "new_flag": True}
    rerun = {"key": "a", "lost_write_time_us": 0, "wait_us": 1, "beside_doubts": flags}
    differences = row_differences([stored], [rerun], 0, has_user_metrics)
    assert [it["column"] for it in differences] == ["conflicts", *added]
