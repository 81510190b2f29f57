"""Simulated trials beside the real values of Redis, ZooKeeper and locks."""

import pytest

from capray.commands.experiment import parse_request
from capray.sweep.run import run_sweep
from capray.sweep.study_framework.study import read_study_results

pytestmark = pytest.mark.extended


def compare(name, directory, *words):
    run_sweep(parse_request(name, list(words))[1], directory, "local")
    return read_study_results(directory).answers


@pytest.mark.parametrize(("placement", "real"), [("beside", 398), ("outside", 607)])
def test_simulated_lost_writes_match_real_redis_within_8_percent(placement, real, tmp_path):
    [lost] = compare("real_minority", tmp_path, "--seeds=2", f"--policy=redis {placement}, 20 s")
    assert lost.published == real
    assert lost.simulated == pytest.approx(real, rel=0.08)


def test_a_simulated_minority_serves_reads_as_long_as_real_zookeeper(tmp_path):
    answers = compare("real_minority", tmp_path, "--seeds=3", "--policy=zookeeper")
    assert [answer.within for answer in answers] == [True, True]


def test_simulated_locks_change_hands_like_real_ones(tmp_path):
    answers = compare("real_locks", tmp_path, "--seeds=1")
    assert [answer.within for answer in answers] == [True] * 6
