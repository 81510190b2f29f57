"""The code behind the scripts in `experiments/`, which users need not edit.

A script has a study's configurations, faults and workload, and one line in
`capray/sweep/specification/study_registry.py`. This package has the metrics that Ray's workers compute, the tables
of real and published values, and the figures. It imports no script, except that `partition_sweep.py`
and `two_nodes.py` offer the definitions of theirs. `pbs/` has its own runner instead of a sweep.
"""
