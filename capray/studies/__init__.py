"""Built-in experiments. Each answers a question with a sweep, and many compare the answer with
published results.

A study is one module with a value `STUDY`, and one line in `capray/sweep/study_registry.py`. Start
with `framework/study.py`.
"""
