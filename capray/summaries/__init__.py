"""Estimates, tables and sentences about the results of a sweep.

This package decides what a figure, a page or the terminal shows, and draws nothing. It therefore
needs neither Plotly nor HTML. Each folder imports only from those above it in this list:

- `points/` estimates the metrics at each point of a sweep.
- `captions/` has the sentences and the names that several summaries share.
- `curves/` chooses the panels of the curves figure, and writes its caption and its CSV file.
- `headline/` says what each configuration gave up at one point.
- `over_time/` counts the successful requests and the stale reads in the course of a partition.
- `sweep_summary/` has the table of a sweep's points, with the sentences around it.
- `comparison/` has the table, the sentences and the panels of `capray compare`.

`study_ranges.py` describes the range of a metric for the reports of studies.
"""
