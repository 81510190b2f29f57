"""Render a whole results directory, whether it holds a trial, a sweep or a study.

`results_directory.py` defines `capray.write_report` and `capray.save_figures`. This package is a
layer above `report/`, because it also needs the pages of `studies/`, `why/` and `play/`.
"""
