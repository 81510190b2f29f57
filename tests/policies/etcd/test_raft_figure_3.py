"""Raft (ATC 2014), figure 3: five properties that hold at all times. Every trial of
tests/policies/test_every_policy.py looks at them; here a broken member is told by them."""

from __future__ import annotations

import pytest
from support.etcd_cluster import SPLIT, CommitsOnTwo, scenario
from support.raft_invariants import figure_3

from capray.simulation.trial import Trial


def test_a_member_that_commits_on_too_few_is_told() -> None:
    policy = f"{CommitsOnTwo.__module__}:{CommitsOnTwo.__name__}"
    with pytest.raises(AssertionError):
        figure_3(Trial(scenario(policy, SPLIT, duration="16s"), 0))
