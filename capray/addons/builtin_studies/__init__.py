"""Built-in experiments. Each answers a question with simulated trials, and many compare the answer
with published results.

A study is one module with a value `STUDY`, and one line in `capray/sweep/study_registry.py`. The
exception is `pbs/`, which has its own runner instead of a sweep. The type `Study` is in
`capray/sweep/study_framework/study.py`.
"""
