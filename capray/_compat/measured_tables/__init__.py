"""The tables of real measurements as releases had them, rebuilt from the studies' TOML files.

capray itself uses none of these names. `plain_tables.py` holds the parsers of the old text tables.
"""

from __future__ import annotations

from capray.addons.builtin_studies.real_measurements import MeasurementFile


def list_causes(stored: MeasurementFile) -> dict[tuple[str, str], str]:
    """Return each known cause of a difference, by the measurement's name and the metric."""
    return {
        (measurement.name, metric): stored.causes[value.cause]
        for measurement in stored.measurements
        for metric, value in measurement.values.items()
        if value.cause
    }
