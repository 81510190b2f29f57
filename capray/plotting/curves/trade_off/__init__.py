"""Draw one metric against another. Start with `path_layout.py`."""
