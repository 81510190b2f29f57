"""Run capray entirely in a browser, for the interactive pages and the course exercises.

Start with `pages.py`, which renders those pages. `packaging/` builds the engine that they load,
`runtime/` is the Python code that runs in the browser, and `course/` reads and grades exercises.
"""
