"""The constants that the study `mongodb` had in releases."""

from capray._compat.measured_tables import list_causes
from capray.addons.builtin_studies.mongodb.real_data import MEASUREMENTS

WHY = {
    f"{real.source} {real.scenario['fault']}": cause
    for (name, _), cause in list_causes(MEASUREMENTS).items()
    for real in [MEASUREMENTS.named(name)]
}
