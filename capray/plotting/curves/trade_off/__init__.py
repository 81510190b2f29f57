"""The curves with one metric against another. Start with `metric_paths.py`."""
