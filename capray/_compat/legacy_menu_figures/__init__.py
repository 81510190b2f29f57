"""Figures that are drawn with plotly. `style.py` has their common colours and layout."""
