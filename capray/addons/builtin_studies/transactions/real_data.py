"""Load the measurements of transactions on a real PostgreSQL server from measurements.toml."""

from capray.addons.builtin_studies.real_measurements import load_measurements

MEASUREMENTS = load_measurements("capray.addons.builtin_studies.transactions")
MEASURES = MEASUREMENTS.titles
