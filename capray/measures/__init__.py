"""The metrics of a trial, computed from the trial's record.

Start with `measure.py`, which lists the metric modules and combines their columns into one result
row. `inputs/` holds the views of a record that the metrics share.
"""
