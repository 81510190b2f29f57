"""Decide whether a run can reuse the rows of a results directory.

Start with `reuse.py`, which has the rule. It uses `matching.py` to compare the trials of two sweeps,
and `provenance.py` to identify the code that computes their rows. `private_cache.py` remembers what
the results must not reveal, and `spot_check.py` looks for causes that no file records.

`extend_seeds.py` copies reusable rows into a new directory. `row_comparison.py` compares a row with
its rerun, as `capray reproduce` does.
"""
