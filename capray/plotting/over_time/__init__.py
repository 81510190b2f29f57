"""The figure that follows a partition over time. Start with `time_curves.py`."""
