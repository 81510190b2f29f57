"""The outages and recovery of named clients agree with an independent computation.

The long form checks 500 scenarios.
"""

import os

import pytest
from support import group_outage_oracle as oracle

from capray import measure, simulate
from capray.measures.inputs.trial_data import trial_data_of
from capray.policies import POLICIES
from capray.policies.clients import default_library

WITH_DRIVER = [policy for policy in POLICIES if default_library(policy) != "balancer"]
# Cassandra gets more turns, because its shards and data centres fail separately.
TURNS = [*WITH_DRIVER, "cassandra", "cassandra"]
SCENARIOS = 500 if os.environ.get("CAPRAY_FULL") else 2 * len(TURNS)


def check_outage(record, row, kind):
    fault = record.faults[0]
    counted = oracle.counted_requests(record, kind)
    if not any(it.sent >= fault.at for it in counted):
        return
    reported = row[f"outage_lower_bound_{kind}_us"], row[f"{kind}_outage_us"]
    # A history cannot show a lost write that was overwritten, so only that fact comes from capray.
    lost = set(trial_data_of(record).lost)
    counted = oracle.counted_requests(record, kind, lost)
    assert reported == oracle.bounds_us(record, counted)


def check_recovery(record, row, kind):
    requests = oracle.requests_of(record)
    if oracle.has_recovered(requests):
        assert not row[f"recovery_first_{kind}_censored"]
    heal_us = record.faults[0].until or record.end  # A server can still be starting at the end.
    later = [it for it in requests if it.kind == kind and it.sent >= heal_us]
    for own in oracle.split(later, "client"):
        is_failing = own[-1].sent >= requests[-1].sent - 30 * oracle.SECOND_US
        if is_failing and not any(it.is_ok for it in own):
            assert row[f"recovery_first_{kind}_censored"]


@pytest.mark.extended
@pytest.mark.filterwarnings("ignore::capray.errors.InputWarning")
@pytest.mark.parametrize("seed", range(SCENARIOS))
def test_outages_and_recovery_are_those_of_the_worst_client_and_shard(seed):
    record = simulate(oracle.draw_scenario(TURNS[seed % len(TURNS)], seed), seed)
    row = measure(record)
    for kind in ("read", "write"):
        check_outage(record, row, kind)
        check_recovery(record, row, kind)
