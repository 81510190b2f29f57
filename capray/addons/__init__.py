"""Optional tools that are built on the core. No package of the core imports them.

- `real_servers/` runs a scenario on real database servers (`--engine real`).
- `configs/` reads a cluster's configuration files (`--config`), and `choose/` recommends settings.
- `searching/` looks for faults that violate the `guarantees/`, and `why/` explains a failure.
- `play/` and `browser/` hold the interactive player and the course.
- `builtin_studies/` has the code of capray's own experiments, and `benchmarks/` times capray.
- `databases/` has what these tools know about each database.
"""
