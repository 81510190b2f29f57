"""Estimate the metrics at each point of a sweep from its rows. Start with `plot_series.py`."""
