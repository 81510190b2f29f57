"""The time at which a semisynchronous source falls back, as the MySQL study measures it."""

import pytest
from support.contention import contended

from capray import simulate
from capray.addons.validation.mysql.real_data import FAULT_AT_S
from capray.addons.validation.mysql.trial_metrics import measure_replication


@pytest.mark.parametrize(
    ("wait_point", "shape", "needed", "falls_back"),
    [
        ("AFTER_SYNC", "0|1,2", 1, True),
        ("AFTER_COMMIT", "0|1,2", 1, True),
        ("AFTER_COMMIT", "2|0,1", 1, False),
        ("AFTER_COMMIT", "2|0,1", 2, True),
    ],
)
def test_the_fallback_follows_the_timeout_if_too_few_replicas_are_reachable(
    wait_point: str, shape: str, needed: int, falls_back: bool
) -> None:
    settings = {
        "replication": "semisync",
        "rpl_semi_sync_source_timeout": "2s",
        "rpl_semi_sync_source_wait_point": wait_point,
        "rpl_semi_sync_source_wait_for_replica_count": needed,
    }
    raw = {"policy": "mysql", "nodes": 3, "duration": f"{FAULT_AT_S + 5}s", "settings": settings}
    faults = [{"shape": shape, "at": f"{FAULT_AT_S}s", "for": "5s"}]
    record = simulate(contended({**raw, "workload": {"rate": 10}, "faults": faults}), 0)
    expected = pytest.approx(2.2, abs=0.25) if falls_back else None
    assert measure_replication(record, needed)["async_s"] == expected
