"""Draw availability and stale reads over time. Start with `time_svg.py`."""
