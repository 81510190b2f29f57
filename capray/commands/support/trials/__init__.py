"""Build the trials of `capray run` from its options, and start them. Start with `start_run.py`."""
