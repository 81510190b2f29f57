"""No output shows a bound or an unknown value in the same words as an exact value.

tests/support/doubts/ explains the method. The long form checks every command and script under every
doubt, and the quick form checks the outputs that most users see.
"""

import os

import pytest
from support.doubts.faults import find_faults, states_for
from support.doubts.outputs import list_outputs, run_output
from support.doubts.states import DOUBTS, STATES

from capray.measures.readings import Doubt, read

QUICK = {"require-loss": DOUBTS}
CASES = dict.fromkeys(list_outputs(), DOUBTS) if os.environ.get("CAPRAY_FULL") else QUICK


@pytest.mark.extended
@pytest.mark.timeout(1800)
@pytest.mark.parametrize("output", CASES)
def test_a_doubt_changes_every_phrase_that_shows_its_value(output):
    faults = find_faults(run_output(output, states_for(CASES[output])))
    assert list(map(str, faults)) == []


def test_every_doubt_has_a_state():
    row = {"lost_writes": 0, "gap_write_us": 1_000_000}
    readings = [read(row | state.flags, column) for state in STATES.values() for column in row]
    # A missing verdict replaces the value, so no output can mistake it for one.
    assert {doubt for it in readings for doubt in it.doubts} == set(Doubt) - {Doubt.NO_VERDICT}
