"""Who holds the lock: what the study says, from a trial of each store and event."""

import pytest

from capray.commands.experiment import parse_request
from capray.sweep.run import run_sweep
from capray.sweep.study_framework.study import read_study_results


@pytest.mark.extended
def test_a_paused_lock_holder_breaks_mutual_exclusion_except_in_postgresql(tmp_path):
    _, sweep, _ = parse_request("locks", ["--scale", "ci", "--seeds", "1"])
    run_sweep(sweep, tmp_path, "local")
    found = read_study_results(tmp_path)
    still = {
        one["store"].partition(";")[0]: one.simulated
        for one in found.answers
        if one["event"] == "the holder stands still" and one.measure == "both_s"
    }
    for lock in ("an advisory lock", "SELECT ... FOR UPDATE"):
        assert still.pop(f"PostgreSQL, {lock}") == 0  # and nobody else has it either
    assert all(15 < seconds < 23 for seconds in still.values())
    assert [one.within for one in found.answers if one.published is not None] == [True] * 6
    assert (
        "two clients held the lock at once" in found.page.answer and "locks" in found.page.figures
    )
