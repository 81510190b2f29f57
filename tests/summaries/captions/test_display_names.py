"""Figures and captions call a configuration what the terminal calls it."""

from capray.summaries.captions.display_names import add_display_names


def test_a_single_trial_report_uses_the_same_database_name_as_the_terminal() -> None:
    ran = {"policy": "cassandra", "settings": {"read_consistency": "ONE"}}
    rows = add_display_names(
        [{"label": "cassandra", "nodes": 5}], {"kind": "run", "spec": {"scenario": ran}}
    )
    assert rows[0]["name"] == "Cassandra ONE, RF=3"
