"""Plots and reports of results, as HTML pages that open offline.

`curves_file.py` and `over_time_file.py` write the two plots of a sweep, and `results_directory.py`
writes its report. Each figure has a folder with its data, its layout, its SVG and Plotly versions
and its caption. They all build on `points/`, `captions/` and `drawing/`. `pages/` assembles the
HTML pages, and `export/` writes the figures to files. docs/architecture.md lists the folders.
"""
