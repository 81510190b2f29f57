"""Checkers for consistency models that are weaker than linearizability.

`sequential.py`, `causal.py` and `sessions.py` check registers. `commuting.py` checks counters and
sets.
"""
