"""Decide whether a stored trial is still valid.

Start with `identity.py`, whose function `decide` says whether to reuse, verify or refuse a trial.
`matching.py` asks it about the specifications and shared files of two sweeps. `verification.py` asks
it about each stored row, reruns the doubtful ones, and remembers the outcome in `private_cache.py`.
After an upgrade, `upgrade_sample.py` limits the cost of that, and `changed_defaults.py` tells a new
default from a user's change.

`row_comparison.py` compares a row with its rerun. If `corrections.py` explains every difference,
`superseded_rows.py` sets the outdated rows aside, and the sweep stores their reruns.
`pending_corrections.py` tells reports and plots which values may be outdated until then.
"""
