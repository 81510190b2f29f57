"""Draw the curves figure from the panels of `capray.summaries.curves`.

Start with `curves_svg.py`, which draws the panels as SVG with the parts in `layout/`.
`plotly_sheet.py` repeats that layout in Plotly, and `curves_plotly.py` frees the axes of that
figure, so that users can restyle it.
"""
