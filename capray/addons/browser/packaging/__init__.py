"""Build the script that runs capray in a browser. Start with `engine_bundle.py`."""
