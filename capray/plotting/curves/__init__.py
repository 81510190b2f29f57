"""The curves figure, which plots each metric of each configuration against an axis of a sweep.

Start with `panels.py`, which computes the values. `curves_svg.py` draws them with the parts in
`layout/`, and `plotly_sheet.py` repeats that drawing in Plotly. `curves_plotly.py` builds the Plotly
figure that users can restyle, and `caption.py` writes the caption. `trade_off/` has the variant whose
horizontal axis is another metric.
"""
