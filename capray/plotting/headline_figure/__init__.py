"""The figure that shows what each configuration gave up during one partition.

Start with `summary_by_database.py`, which computes the values, and `bars.py`, which draws them.
"""
