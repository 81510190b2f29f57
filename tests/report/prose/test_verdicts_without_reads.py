"""A summary counts no trial as linearizable that had no read."""

import pytest

from capray import measure, simulate
from capray.report.summary_by_database import list_linearizability_verdicts


@pytest.mark.parametrize(("final_reads", "verdicts"), [(True, ["valid"]), (False, [])])
def test_a_workload_of_writes_needs_the_final_reads_for_a_verdict(final_reads, verdicts):
    scenario = {"policy": "abd", "duration": "1s", "workload": {"read_share": 0}}
    row = measure(simulate(scenario | {"final_reads": final_reads}, 0))
    assert list_linearizability_verdicts([row]) == verdicts
