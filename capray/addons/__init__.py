"""Optional tools that are built on the core. No package of the core imports them.

- `real_servers/` runs a scenario on real database servers (`--engine real`).
- `configs/` reads a cluster's configuration files (`--config`), and `choose/` recommends settings.
- `searching/` looks for faults that violate the `guarantees/`, and `why/` explains a failure.
- `play/` and `browser/` hold the interactive player and the course.
- `validation/` compares capray with papers and real servers, and `benchmarks/` times capray.
- `partition_sweep.py` loads the script that `capray sweep` runs by default.
- `databases/` has what these tools know about each database.
"""
