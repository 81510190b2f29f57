"""Figures of results, in SVG and in Plotly.

Each figure has a folder with its data, its layout, its SVG and Plotly versions
and its caption. Each folder imports only from those above it in this list:

- `drawing/` has the SVG canvas, the Plotly style and the colours.
- `curves/` plots metrics against the axes of a sweep, and one metric against another.
- `headline_figure/` shows what each configuration gave up at one point.
- `over_time/` plots availability and stale reads in the course of a partition.
- `comparison/` has the table and the figure of `capray compare`.
- `single_trial/` shows the timeline, the messages and the violation of one trial.
- `study_reports/` has the figures and the page that studies share.
"""
