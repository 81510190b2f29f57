"""Describe the faults and the outcome of one trial. Start with `summary.py`."""
