"""Sweeps: running a grid of trials, storing their results and comparing them statistically.

Start with `grid.py`, which defines a sweep, and `run.py`, which runs it. `results.py` manages the
results directory, `compare.py` compares two of them, `stats.py` computes the confidence intervals,
and `user_measures.py` loads custom metrics. The folders have the steps of these six modules, and
docs/architecture.md lists them.
"""
