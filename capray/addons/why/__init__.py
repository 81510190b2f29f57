"""The implementation of `capray why`, which finds the fault or event that caused a trial's failure.

Start reading at `root_cause_search.py`. It forks the trial at different times
(`reseeded_trial_forks.py`) and counts how many forks still fail (`bad_outcomes.py`). The other
modules describe and plot the result.
"""

from capray.addons.why.root_cause_search import Why, why

__all__ = ["Why", "why"]
