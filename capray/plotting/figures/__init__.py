"""Draw the figures of the reports, and export them as files.

Start with `for_print.py`, which collects the figures of a sweep. The figures in `interactive/` use
plotly, and the figures in `static/` are plain SVG. `files.py` writes both kinds to disk.
"""
