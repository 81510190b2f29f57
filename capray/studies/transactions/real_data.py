"""Load the measurements of transactions on a real PostgreSQL server from measurements.toml."""

from __future__ import annotations

from capray.studies.framework.real_measurements import load_measurements

MEASUREMENTS = load_measurements("capray.studies.transactions")
MEASURES = MEASUREMENTS.titles
