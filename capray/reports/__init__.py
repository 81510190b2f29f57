"""HTML pages that open offline, and figures as files.

`curves_file.py` and `over_time_file.py` write the two plots of a sweep, `results_directory.py`
writes its report, and `study_page.py` lays out the report of a study. They use these folders, of
which each imports only from those above it:

- `pages/` assembles the HTML pages from their sections.
- `export/` writes figures as SVG, PNG, PDF and CSV files.

`plot_curves` gets from the rows to `plot.html` in these steps:

1. `load_curves` reads the rows, and `build_curves` arranges them in panels. `summarize_point`
   turns the seeds of each point into a mean with its confidence interval.
2. `draw_curves_svg` draws the panels, and `plotly_sheet.py` draws the same layout in Plotly.
3. `plot_or_drawing` joins both forms in one `Section`. A wide window shows the Plotly figure, and
   a phone shows the SVG.
4. `figure_page_text` makes that section a page. `report.html` consists of more such sections.
"""
