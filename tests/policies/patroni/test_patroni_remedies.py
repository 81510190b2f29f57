"""The remedy for a standby that cannot follow names the cause that the trial had."""

import pytest
from support.contention import contended

from capray import measure, simulate

REMOVED_WAL = (
    {"replication_slots": False, "wal_kept": "5s"},
    {"kind": "stop", "nodes": [2], "at": "5s", "for": "20s"},
)
DIVERGED = (
    {"ttl": "20s", "loop_wait": "2s", "retry_timeout": "4s"},
    {"shape": "isolate-leader", "at": "5s", "for": "30s"},
)


@pytest.mark.extended
@pytest.mark.parametrize(
    ("settings", "fault", "symptom", "blames_rewind"),
    [(*REMOVED_WAL, "needed WAL", False), (*DIVERGED, "had diverged", True)],
    ids=["removed WAL", "diverged"],
)
def test_only_a_diverged_standby_is_blamed_on_pg_rewind(settings, fault, symptom, blames_rewind):
    scenario = {"policy": "patroni", "nodes": 3, "workload": {"rate": 2}, "duration": "70s"}
    row = measure(simulate(contended(scenario | {"settings": settings, "faults": [fault]})))
    assert symptom in row["unsettled"]
    assert "patronictl reinit" in row["unsettled_remedy"]
    assert ("use_pg_rewind" in row["unsettled_remedy"]) is blames_rewind
