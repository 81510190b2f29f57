"""The table of a sweep's points, with the sentences around it. Start with `summary.py`."""
