"""HTML pages that open offline, and figures as files.

`curves_file.py` and `over_time_file.py` write the two plots of a sweep, `results_directory.py`
writes its report, and `study_page.py` lays out the report of a study. They use these folders, of
which each imports only from those above it:

- `pages/` assembles the HTML pages from their sections.
- `export/` writes figures as SVG, PNG, PDF and CSV files.
"""
