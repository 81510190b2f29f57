"""Each transaction setting changes what a program does, or the user gets a note."""

import warnings
from typing import Any

import pytest

from capray.errors import InputWarning
from capray.measures.measure import measure
from capray.scenario.scenario import from_dict
from capray.simulation.trial import simulate

CHANGES: list[dict[str, Any]] = [
    {"style": "in_place"},
    {"style": "for_update"},
    {"in_order": True},
    {"think": "3ms"},
    {"jitter": "4ms"},
    {"pause": "2ms"},
    {"balance": 7},
    {"most": 3},
    {"together": "1ms"},
    {"retry": "with_key"},
    {"tries": 2},
]


def scenario_with(transactions: dict[str, Any], **setup: Any) -> dict[str, Any]:
    load = {"keys": 3, "rate": 20, "read_share": 0}
    usual = {"policy": "rdbms", "nodes": 1, "duration": "300ms", "clients": [{"count": 2}]}
    return {**usual, "workload": load, "transactions": transactions, **setup}


def notes_for(raw: dict[str, Any]) -> list[str]:
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always", InputWarning)
        from_dict(raw)
    return [str(warning.message) for warning in caught]


@pytest.mark.parametrize("work", ["transfers", "on_call", "counters"])
def test_a_setting_either_changes_the_history_or_gets_a_note(work: str) -> None:
    unchanged = simulate(scenario_with({"work": work})).history
    for change in CHANGES:
        if (work, change) == ("counters", {"style": "in_place"}):
            continue  # counters are updated in place already
        raw = scenario_with({"work": work, **change})
        has_note = any(f"transactions.{next(iter(change))} has no" in n for n in notes_for(raw))
        assert has_note == (simulate(raw).history == unchanged), change


def test_a_note_names_the_group_whose_own_setting_has_no_effect() -> None:
    clients = [{"name": "meter", "settings": {"think": "1s"}}]
    [note] = notes_for(scenario_with({"work": "counters"}, clients=clients))
    assert note.startswith("clients.meter.settings.think has no effect here, because")


@pytest.mark.parametrize("isolation", ["read-committed", "repeatable-read"])
@pytest.mark.parametrize("style", ["read_then_write", "for_update"])
def test_for_update_prevents_write_skew(isolation: str, style: str) -> None:
    """PostgreSQL 15 manual, 13.4.2."""
    how = {"work": "on_call", "style": style, "together": "2ms", "isolation": isolation}
    row = measure(simulate(scenario_with({**how, "in_order": True})))
    assert (row["nobody_on_call"] == 0) == (style == "for_update") and row["deadlocks"] == 0
