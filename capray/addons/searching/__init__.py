"""The implementation of `capray search`, which looks for fault schedules that violate a policy's
guarantees and minimizes them.

Start reading at `api.py`. A schedule is a scenario with a seed, and a claim is a named property
that must hold. `generate.py` and `guided_search.py` produce schedules, `evaluate.py` checks them
against `claims.py`, and `counterexample.py` minimizes and saves the violations.
"""
