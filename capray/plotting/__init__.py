"""Figures of results, in SVG and in Plotly.

A figure of a sweep gets its values and its caption from `capray.summaries`, and `capray.reports`
puts it into a page or a file. Each folder imports only from those above it in this list:

- `drawing/` has the SVG canvas and the Plotly style.
- `curves/` plots metrics against the axes of a sweep, and one metric against another.
- `headline_figure/` shows what each configuration gave up at one point.
- `over_time/` plots availability and stale reads in the course of a partition.
- `single_trial/` shows the timeline, the messages and the violation of one trial.
- `study_reports/` has the figures that studies share.
"""
