"""The implementation of `capray choose`, which compares configurations of a database under faults
and recommends one.

Start reading at `question.py`, which lists the candidate configurations. `trials.py` simulates them
in the rounds that `elimination_race.py` schedules, `ranking.py` selects the best candidates, and
`recommended_settings.py` builds the result that is printed. Throughout this package, a candidate is
identified by its index in `CandidateTrials.settings`.
"""
