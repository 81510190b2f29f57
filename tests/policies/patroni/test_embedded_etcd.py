"""Patroni's own etcd members do not follow the default release of the policy `etcd`."""

from support.contention import contended

import capray


def test_a_trial_has_the_digest_that_stored_results_and_the_validation_have():
    partition = {"shape": "isolate-leader", "at": "2s", "for": "10s"}
    scenario = {"policy": "patroni", "nodes": 3, "workload": {"rate": 1}, "duration": "20s"}
    record = capray.simulate(contended({**scenario, "faults": [partition]}), seed=0)
    assert record.digest() == "47b58025043a4109f322c436ac29756e"  # This is that of version 0.14.0.
