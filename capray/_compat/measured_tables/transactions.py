"""The constants that the study `transactions` had in releases."""

import math

from capray._compat.measured_tables import list_causes
from capray.addons.builtin_studies.real_measurements import Measurement
from capray.addons.builtin_studies.transactions.real_data import MEASUREMENTS

NEVER = "never"


def _format_median(real: Measurement, metric: str) -> str:
    """Format a median with the digits that were recorded, which its precision gives."""
    median, precision = real.values[metric].median, MEASUREMENTS.precision_of(real, metric)
    digits = round(-math.log10(2 * precision)) if precision else 0
    return NEVER if median == math.inf else f"{median:.{digits}f}"


MEDIANS = {
    real.name: {metric: _format_median(real, metric) for metric in real.values}
    for real in MEASUREMENTS.measurements
}
WHY = list_causes(MEASUREMENTS)
TABLES = "".join(
    f"\nsetting | {' '.join(medians)}\n{name} | {' '.join(medians.values())}\n"
    for name, medians in MEDIANS.items()
)
DIFFERENCES = "".join(f"\n{metric} | {name}: {cause}" for (name, metric), cause in WHY.items())
