"""A rerun equals a row of version 0.14.0 although it lacks the note `new_cluster`."""

import pytest

from capray.sweep.storage.migration.rows import without_retired_values
from capray.sweep.validity.row_comparison import compare_by_stored_columns


@pytest.mark.parametrize(
    ("stored", "rerun", "is_equal"),
    [
        ("cassandra:new_cluster", None, True),
        ("cassandra:new_cluster cassandra:missed_writes", "cassandra:missed_writes", True),
        ("cassandra:new_cluster cassandra:missed_writes", None, False),
        ("cassandra:new_cluster", "cassandra:missed_writes", False),
    ],
)
def test_only_the_retired_note_is_ignored(stored, rerun, is_equal):
    changes = compare_by_stored_columns(
        without_retired_values({"condition_notes": stored}), {"condition_notes": rerun}, False
    )
    assert (not changes) == is_equal
