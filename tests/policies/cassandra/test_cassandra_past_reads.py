"""With `past_reads`, a coordinator behaves from the start as if it had been running for long."""

from typing import Any

import pytest

import capray
from capray.policies.cassandra.replica import Cassandra
from capray.policies.cassandra.settings import CassandraSettings
from capray.replica import Stream

RING = {"strategy": "network_topology", "num_tokens": 16, "past_reads": 1000}


def isolate_zone(at: str, seed: int, **settings: Any) -> dict[str, Any]:
    scenario = {
        "policy": "cassandra",
        "nodes": 3,
        "zones": 3,
        "settings": RING | settings,
        "workload": {"total_rate": 24, "keys": 250, "deadline": "200ms"},
        "faults": [{"shape": "leader-zone", "at": at, "for": "3s"}],
        "duration": "7s",
        "final_reads": False,
    }
    return capray.measure(capray.simulate(scenario, seed=seed))


@pytest.mark.parametrize("seed", range(3))
def test_a_settled_snitch_prefers_the_coordinators_own_replica(seed: int) -> None:
    assert isolate_zone("3s", seed)["availability_during_minority"] == 1


@pytest.mark.parametrize("seed", range(3))
def test_speculative_retry_uses_the_past_p99_before_its_first_refresh(seed: int) -> None:
    row = isolate_zone("100ms", seed, read_consistency="QUORUM", write_consistency="QUORUM")
    assert row["availability_during_majority"] == 1


def test_a_restarted_process_has_no_past_reads() -> None:
    settings = CassandraSettings(past_reads=1000)
    first, restarted = (Cassandra(2, 3, settings, Stream(0, "node", 2)) for _ in range(2))
    first.on_start()
    restarted.on_restart([])
    assert first.reads.snitch.order(0, (0, 1, 2)) == [2, 0, 1]
    assert restarted.reads.snitch.order(0, (0, 1, 2)) == [0, 1, 2]
    assert first.reads.percentile.threshold(0) < 6_000
    assert restarted.reads.percentile.threshold(0) == settings.read_request_timeout_us // 2


def test_the_snitchs_reset_discards_older_past_reads() -> None:
    settings = CassandraSettings(past_reads=1000, past_age_us=600_000_000, driver_own_reads=0)
    node = Cassandra(2, 3, settings, Stream(0, "node", 2))
    node.on_start()
    assert node.reads.snitch.order(0, (0, 1, 2)) == [0, 1, 2]
