"""The benchmarks of `capray bench`, which compare capray's speed with baselines in the same run.

Start with `bench.py`, which lists the groups of benchmarks and prints their results.
"""
