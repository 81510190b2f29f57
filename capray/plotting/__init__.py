"""Plots and reports of results, as HTML pages that open offline.

`curves_file.py` and `over_time_file.py` write the two plots of a sweep, and `results_directory.py`
writes its report. `data/` computes the numbers, `figures/` draws them, `prose/` describes them, and
`pages/` assembles the pages. `study_reports/` has the page and the figures that studies share.
"""
