"""Sweeps: running a grid of trials, storing their results and comparing them statistically.

Start with `grid.py`, which defines a sweep, and `run.py`, which runs it. `results.py` manages the
results directory, `validity` decides which stored trials can be reused, and `stats.py`
computes the confidence intervals.
"""
