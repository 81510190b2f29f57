"""The consistency levels that databases promise, and the levels that a trial reached.

`capray search` and the ladder study both compare the two. Each database states its promises as
`database_guarantees.py` describes, and `trial_levels.py` checks a trial's record at every level.
"""
