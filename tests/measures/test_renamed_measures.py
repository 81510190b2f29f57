"""A measure that is renamed: its `was` names it as before, in results, scripts and stories."""

from __future__ import annotations

import pytest

from capray.measures import measure as table
from capray.measures.story_expectations import MeasuredRecord, judge
from capray.record.record import Record
from capray.scenario.scenario import from_dict
from capray.simulation.trial import simulate

# as if `gap` had been `silence` at first, then `pause`
EARLIER = {"silence": "gap", "pause": "gap"}


@pytest.fixture
def renamed(monkeypatch: pytest.MonkeyPatch) -> Record:
    monkeypatch.setattr(table, "EARLIER", EARLIER)
    cut = {"shape": "0|1,2", "at": "1s", "for": "2s"}
    trial = {"policy": "abd", "nodes": 3, "duration": "4s", "faults": [cut]}
    return simulate(from_dict({**trial, "workload": {"rate": 5}}), 1)


def test_renamed_column_is_found_by_its_old_and_new_names(renamed: Record) -> None:
    row = table.measure(renamed)
    gap = row["gap_write_us"]
    assert gap > 0 and gap == row["silence_write_us"] == row.get("pause_write_us")
    assert "pause_write_us" in row and "pauses" not in row and row.get("pauses") is None
    assert "silence_write_us" not in list(row)  # it is written once
    assert judge("silence_write > 1us", MeasuredRecord(renamed, row, ("a", "b", "c"))).holds


def test_column_names_convert_between_old_and_current_results(
    renamed: Record,
) -> None:
    now = table.measure(renamed)
    del now["gap_write_node_us"], now["gap_write_node_censored"]  # These are another metric's.
    old = {name.replace("gap_", "pause_"): value for name, value in now.items()}
    assert table.upgrade_column_names(old) == now
    assert table.downgrade_row(old, now) == old
    # a digest has the first name
    assert table.downgrade_row((), now)["silence_write_us"] == now["gap_write_us"]
