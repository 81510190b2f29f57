"""experiments/redis_failover.py at a reduced size: Jepsen's arithmetic against the simulated loss."""

import subprocess
import sys
from pathlib import Path

import msgspec
import pytest
from capray.addons.builtin_studies.redis.answers import compare_real_loss

from capray.addons.validation.real_comparison import ENOUGH_TRIALS
from capray.addons.validation.real_server_runs.data import LONGER_PARTITIONS
from capray.commands.experiment import parse_request, run_study
from capray.errors import InputError
from capray.sweep.run import run_sweep
from capray.sweep.study_framework.measured_vs_published import Answer
from capray.sweep.study_framework.study import StudyResults, read_study_results

pytestmark = pytest.mark.extended

ROOT = Path(__file__).parents[3]
SCRIPT = ROOT / "experiments" / "redis_failover.py"


def studied(directory: Path, *options: str) -> StudyResults:
    """Run the study with these options, and return what it finds."""
    _, whole, _ = parse_request("redis_failover", list(options))
    run_sweep(whole, directory, "local")
    return read_study_results(directory)


@pytest.fixture(scope="module")
def answers(tmp_path_factory: pytest.TempPathFactory) -> list[Answer]:
    options = ("--durations", "4s", "14s", "--rate", "2", "--seeds", "1")
    found = studied(tmp_path_factory.mktemp("redis"), *options)
    assert found.page.answer.startswith("In a partition of 14 s, Redis lost up")
    assert "redis_failover" in found.page.figures
    return found.answers


def test_lost_writes_match_jepsens_split_brain_formula(answers: list[Answer]) -> None:
    """The arithmetic of Jepsen's split brain (experiments/redis_failover.py): r x 2 D beside, r x
    (2 D + 3 T) outside; with min-replicas-to-write, max-lag + 1 s in place of D."""
    long = [one for one in answers if one["cut"] == "14s" and one.measure == "lost"]
    assert len(long) == 4 and all(one.within for one in long), long
    expected = {(one["placement"], one["min_replicas"]): one.published for one in long}
    assert expected["beside", 0] == 2 * 2 * 14 and expected["beside", 2] == 2 * 2 * 11


def test_a_partition_shorter_than_the_failover_loses_no_writes(
    answers: list[Answer],
) -> None:
    short = [one for one in answers if one["cut"] == "4s"]
    assert len(short) == 5 and all(one.published is None and one.within is None for one in short)
    assert all(one.simulated == 0 for one in short if one.measure == "lost")


@pytest.mark.parametrize(
    ("option", "value", "field"),
    [("--durations", "soon", "durations"), ("--quorum", "9", "quorum")],
)
def test_an_invalid_option_is_rejected_before_anything_is_written(
    option: str, value: str, field: str, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    words = ["--engine", "local", option, value, "--out", str(tmp_path / "out")]
    monkeypatch.setattr(sys, "argv", [str(SCRIPT), *words])
    with pytest.raises(InputError, match=field):
        run_study("redis_failover")
    assert not (tmp_path / "out").exists()


def test_an_invalid_option_gives_a_single_line_error_and_exit_code_2(tmp_path: Path) -> None:
    command = [
        sys.executable,
        str(SCRIPT),
        "--engine",
        "local",
        "--minority",
        "5",
        "--out",
        str(tmp_path / "out"),
    ]
    done = subprocess.run(
        command,
        capture_output=True,
        text=True,
        env={"PYTHONPATH": str(ROOT), "PATH": "/usr/bin:/bin"},
        check=False,
    )
    assert (
        done.returncode == 2 and "minority" in done.stderr and len(done.stderr.splitlines()) == 1
    ), done.stderr


def test_simulated_lost_writes_match_real_redis_within_8_percent(tmp_path: Path) -> None:
    """Redis 7.0.15, cut for 20 s: 368 to 432 with clients beside their nodes (5 runs), 607 with
    clients outside of the cut."""
    found = studied(tmp_path, "--durations", "20s", "--min-replicas", "0", "--seeds", "2")
    lost = {one["placement"]: one for one in found.answers if one.measure == "lost"}
    for placement, real in (("beside", 398), ("outside", 607)):
        assert lost[placement]["measured"] == real
        assert lost[placement].simulated == pytest.approx(real, rel=0.08)


def test_a_real_loss_agrees_only_near_the_range_of_the_trials() -> None:
    measured = [{"scenario": LONGER_PARTITIONS.named("redis beside, 20 s").digests[0]}]
    assert compare_real_loss(measured, [400, 410]).published == 398
    assert compare_real_loss(measured, [400, 410]).within is True
    assert compare_real_loss(measured, [404, 410] * ENOUGH_TRIALS).within is False
    assert compare_real_loss([*measured, {"scenario": "another"}], [400, 410]) is None


def test_the_failover_times_agree_with_real_redis(tmp_path: Path) -> None:
    """The rule of agreement needs 16 trials, because the Sentinels' phase varies by a second."""
    _, whole, _ = parse_request("redis_failover", ["--scale", "ci", "--seeds", "16"])
    run_sweep(msgspec.structs.replace(whole, variants=whole.variants[:1]), tmp_path, "local")
    answers = read_study_results(tmp_path).answers
    assert [one.within for one in answers if one.measure == "failover_s"] == [True, True]
