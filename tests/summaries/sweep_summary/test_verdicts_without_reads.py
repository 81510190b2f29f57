"""A summary counts no trial as linearizable that had no read or no write."""

import pytest
from support.contention import contended

from capray import measure, simulate
from capray.summaries.headline.summary_by_database import list_linearizability_verdicts


@pytest.mark.parametrize("final_reads", [True, False])
@pytest.mark.parametrize(("read_share", "verdicts"), [(0, []), (0.5, ["valid"]), (1, [])])
def test_a_verdict_needs_a_workload_with_reads_and_writes(final_reads, read_share, verdicts):
    scenario = {"policy": "abd", "duration": "1s", "workload": {"read_share": read_share}}
    row = measure(simulate(contended(scenario | {"final_reads": final_reads}), 0))
    assert list_linearizability_verdicts([row]) == verdicts
