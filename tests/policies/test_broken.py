"""Broken on purpose: `capray run` and the checkers expose every bug of tests/broken/table.py, and
pass the sound policy on the same schedules.

Plain `pytest` tries the first bug of each policy for each property, and the first schedule of each
policy. The extended tests try the others.

With CAPRAY_FULL=1 the sound policies run with 200 seeds each, and every bug and seed of the table
is tried.
"""

import json
import os
from collections import Counter
from functools import lru_cache
from pathlib import Path

import pytest
from broken.table import BUGS, SCHEDULES, Bug, broken_claims
from support.command_line import run_cli
from support.contention import contended
from support.extended import first_of_each

from capray.policies import POLICIES, load
from capray.record.record import Record
from capray.scenario.scenario import Scenario
from capray.simulation.trial import simulate

FULL = bool(os.environ.get("CAPRAY_FULL"))
SEEDS = 200 if FULL else 1
# 200 trials a test, on a machine that may be busy
pytestmark = [pytest.mark.slow, pytest.mark.timeout(3000 if FULL else 300)]
# Sentinels of successive epochs can promote different replicas and then demote each other's choice.
# With this seed, the trial must last until a further failover has settled that.
LONGER = {("redis_two_candidates", 84): "90s"}
TRIED = [bug for bug in BUGS if FULL or bug.quick]
BY_SCHEDULE = {
    bug.schedule: [other for other in BUGS if other.schedule == bug.schedule] for bug in TRIED
}


@lru_cache
def scenario(bug: Bug, broken: bool) -> Scenario:
    return contended(bug.scenario(broken))


def trial(bug: Bug, broken: bool, seed: int) -> Record:
    if duration := LONGER.get((bug.schedule, seed)):
        return simulate(contended(bug.scenario(broken) | {"duration": duration}), seed)
    return simulate(scenario(bug, broken), seed)


@pytest.mark.repeats
@pytest.mark.parametrize(
    "bug", first_of_each(TRIED, lambda bug: (bug.policy, bug.keeps)), ids=lambda bug: bug.mutant
)
def test_checkers_detect_every_deliberately_broken_policy(bug: Bug) -> None:
    """By every seed of the table; in the quick run by one, so that a protocol whose random draws
    move does not break the suite."""
    assert bug.seeds
    exposed = (bool(broken_claims(trial(bug, True, seed), [bug.keeps])) for seed in bug.seeds)
    assert all(exposed) if FULL else any(exposed)


@pytest.mark.repeats
@pytest.mark.parametrize(
    "schedule", first_of_each(BY_SCHEDULE, lambda name: BY_SCHEDULE[name][0].policy)
)
def test_correct_policy_passes_the_same_fault_schedule(schedule: str) -> None:
    bugs = BY_SCHEDULE[schedule]
    claims = list(dict.fromkeys(bug.keeps for bug in bugs))
    for seed in range(SEEDS):
        record = trial(bugs[0], False, seed)
        assert all(not fault.touched_nothing for fault in record.faults if fault.at < record.end), (
            f"seed {seed}: a fault touched nothing"
        )
        assert not broken_claims(record, claims), f"seed {seed}"


def test_every_policy_has_at_least_three_seeded_bugs_with_matching_schedules() -> None:
    counts = Counter(bug.policy for bug in BUGS)
    assert set(counts) == set(POLICIES) and min(counts.values()) >= 3
    assert all(bug.scenario(False)["policy"] == bug.policy for bug in BUGS)
    assert {path.stem for path in SCHEDULES.iterdir()} == {bug.schedule for bug in BUGS}


@pytest.mark.extended
def test_every_seeded_bug_documents_the_violated_rule() -> None:
    for bug in BUGS:
        assert "Violates" in (load(f"broken.{bug.mutant}").__doc__ or ""), bug.mutant


def test_run_and_check_commands_detect_a_broken_policy(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """As a user types it; what the sound policy's row says there is the test above."""
    history, policy = tmp_path / "history.jsonl", "broken.etcd:UnsafeNoFsync"
    options = ("--policy", policy, "--seed", 1, "--json", "--history", history)
    schedule = SCHEDULES / "etcd_power_loss.toml"
    status, out, _ = run_cli(monkeypatch, capsys, "run", schedule, *options)
    assert status == 0
    answer = json.loads(out)
    assert answer["policy"] == policy and answer["measurement"]["linearizable"] == "invalid"
    assert run_cli(monkeypatch, capsys, "check", history)[0] == 1
