"""Load the measurements of transactions on a real PostgreSQL server from measurements.toml."""

from capray.addons.validation.real_measurements import load_measurements

MEASUREMENTS = load_measurements("capray.addons.validation.transactions")
MEASURES = MEASUREMENTS.titles
