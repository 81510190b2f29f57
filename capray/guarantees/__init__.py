"""The consistency levels that databases promise, and the levels that a trial reached.

`capray search` and the ladder study both compare the two. `documented.py` has the promises with
their sources, and `trial_levels.py` checks a trial's record at every level.
"""
