"""A sweep with faults of its own says what broke, and of how many nodes."""

from pathlib import Path
from typing import Any

import pytest

from capray.commands.support.sweeps.sweep_options import SweepOptions
from capray.commands.support.sweeps.sweep_request import SweepRequest
from capray.commands.sweep_progress_and_report import sweep_and_report
from capray.summaries.captions.sweep_faults import describe_sweep_faults
from capray.sweep.grid import Sweep, sweep_from_dict, sweep_to_dict

WHEN = {"at": "1s", "for": "2s"}
POWER = {"kind": "crash-host", "nodes": [0, 1], **WHEN}


def sweep(faults: list[dict[str, Any]], length: str = "0s", **more: Any) -> Sweep:
    raw = {
        "variants": [{"label": "register", "policy": "abd"}],
        "grids": [{"nodes": [3, 5], "durations": [length]}],
        "base": {"faults": faults, "workload": {"rate": 10}, "quiet": "0s"},
        "seeds": 1,
        "at": "1s",
        "after": "3s",
        **more,
    }
    return sweep_from_dict(raw, "mine")


@pytest.mark.parametrize(
    ("faults", "said"),
    [
        ([POWER], "2 of 5 nodes without power for 2 s"),
        ([{"kind": "pause", **WHEN}], "the leader of 5 nodes paused for 2 s"),
        ([{"kind": "slow", "nodes": [2], "at": "1s"}], "1 of 5 nodes slow"),
        ([{"shape": "isolate", **WHEN}], "1 of 5 nodes partitioned for 2 s"),
        ([{"shape": "bridge", **WHEN}], "a partial partition of 5 nodes for 2 s"),
        (
            [POWER, {**POWER, "nodes": [2], "at": "2s"}],
            "3 of 5 nodes without power for 2 s, one after another",
        ),
        ([POWER, {"shape": "halves", **WHEN}], "2 faults among 5 nodes"),
        ([], None),
    ],
)
def test_the_faults_of_a_sweep_are_described_in_words(
    faults: list[dict[str, Any]], said: str | None
) -> None:
    manifest = {"kind": "sweep", "spec": sweep_to_dict(sweep(faults))}
    assert describe_sweep_faults(manifest).get(("register", 5, "0s")) == said


def test_the_faults_of_an_imported_run_are_described_in_words() -> None:
    crash = {"kind": "crash-process", "at": 0, "until": 4_000_000, "nodes": [1]}
    runs = [{"label": "real", "nodes": 3, "duration": "0s", "faults": [crash]}]
    said = describe_sweep_faults({"kind": "recorded", "spec": {"runs": runs}})
    assert said == {("real", 3, "0s"): "1 of 3 nodes crashed for 4 s"}


def told(asked: Sweep, folder: Path, capsys: pytest.CaptureFixture[str]) -> tuple[str, str]:
    """What the terminal and the page say."""
    sweep_and_report(SweepRequest(asked, SweepOptions(engine="local")), folder)
    return " ".join(capsys.readouterr().out.split()), (folder / "report.html").read_text()


def test_the_terminal_and_report_describe_the_faults_for_every_cluster_size(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    for said in told(sweep([POWER]), tmp_path, capsys):
        assert "with 2 of 5 nodes without power for 2 s" in said
        assert "with 2 of 3 nodes without power for 2 s" in said
        assert "nothing cut" not in said


@pytest.mark.extended
def test_the_summary_mentions_both_the_partition_and_the_other_faults(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    variants = [
        {"label": "sound", "policy": "abd", "base": {"faults": []}},
        {"label": "struck", "policy": "abd"},
    ]
    said, page = told(sweep([POWER], "2s", variants=variants), tmp_path, capsys)
    assert "with a 2 s network partition" in said
    assert "Some trials ran with 2 of 3 nodes without power for 2 s" in said
    assert (
        "The trials of struck ran with 2 of 3 nodes without power for 2\N{NO-BREAK SPACE}s." in page
    )
