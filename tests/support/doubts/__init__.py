"""The differential test, which finds outputs that show a bound or an unknown value as a fact.

An output runs several times on the same trials. Only the rows differ, because `states` overwrites
them with large exact values, with smaller exact values, and with the smaller values under each doubt.
A phrase that changes with a value shows that value, so it must change with the value's doubt too.
The test knows no mark's wording, and covers a new script or sentence without a change here.

tests/commands/test_bounds_reach_every_output.py runs it. To list the faults of some outputs, run:

    python -m tests.support.doubts choose members --doubts "unsettled,no write" --keep /tmp/texts
"""
