"""The values and the caption of the figure over time. Start with `time_curves.py`."""
