"""The summary of a sweep says how many trials a value omits."""

import re

import pytest
from support.headline_rows import LOSER, summary_text


@pytest.mark.parametrize(
    ("unknown", "note"),
    [(0, []), (1, ["1 trial"]), (2, ["2 trials"])],
)
def test_a_note_counts_the_trials_in_which_a_value_is_unknown(unknown, note):
    rows = [LOSER | {"seed": seed} for seed in range(3)]
    for row in rows[:unknown]:
        row["stale_read_fraction_during"] = None
    assert re.findall(r"A value with \* omits (.*?) in which", summary_text(rows)) == note
