"""Render a whole results directory, whether it holds a trial, a sweep or a study.

`results_directory.py` defines `capray.draw` and `capray.save_figures`. It stands above `report/`
because it also needs the pages of `studies/`, `why/` and `play/`.
"""
