"""The code that runs inside the browser, in a web worker. Start with `worker.py`."""
