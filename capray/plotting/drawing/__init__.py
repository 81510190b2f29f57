"""The tools that all figures share: `canvas.py` for plain SVG, and `style.py` for Plotly."""
