"""What each configuration gave up at one point of a sweep. Start with `summary_by_database.py`."""
