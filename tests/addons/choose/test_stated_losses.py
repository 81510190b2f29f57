"""`capray choose` says what its recommendation loses, and ends even if a policy cannot be pickled."""

import re

import pytest
from support.command_line import run_cli

REDIS = "redis --nodes 3 --rate 1 --fault isolate-leader=12s --engine local --vary "


@pytest.fixture
def choose(monkeypatch, capsys):
    return lambda line: " ".join(run_cli(monkeypatch, capsys, "choose", *line.split())[1].split())


@pytest.mark.extended
@pytest.mark.slow
def test_a_loss_that_all_options_share_is_stated(choose):
    out = choose(REDIS + "down_after=2s,3s")
    assert re.search(r"lost acknowledged writes in \d+ of \d+ trials \(up to \d+ in one\)", out)
    assert (
        "Every configuration that was tried lost some writes." in out
        and " lost " in out.partition("Configuration")[2]
    )


@pytest.mark.extended
def test_the_first_sentence_says_that_a_limit_costs_writes(choose):
    out = choose(REDIS + "down_after=2s,30s --require write_outage<=9s")
    assert "To meet write_outage<=9s, set down_after=2s, which loses acknowledged writes." in out


@pytest.mark.extended
def test_a_policy_that_cannot_be_pickled_runs_in_this_process(choose, tmp_path):
    (tmp_path / "locked_policy.py").write_text(
        "import threading\n"
        "from capray.policies import load\n"
        "LOCK = threading.Lock()\n"
        "class Locked(load('abd')):\n"
        "    def peek(self, key):\n"
        "        with LOCK:\n"
        "            return super().peek(key)\n"
    )
    out = choose(
        f"{tmp_path}/locked_policy.py --engine local --rate 1 --fault pause=1s --vary nodes=3,5"
    )
    assert "on 3 or 5 simulated nodes" in out
