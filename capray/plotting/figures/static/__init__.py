"""Figures that are drawn as plain SVG, so that they need no script. Start with `canvas.py`."""
