"""The constants that the study `kafka_cuts` had in releases."""

from capray._compat.measured_tables import list_causes
from capray.addons.builtin_studies.kafka_cuts.real_data import MEASUREMENTS

EXACT_S, COUNTED = 0.1, 0.01
WHY = {
    MEASUREMENTS.named(name).scenario["event"]: cause
    for (name, _), cause in list_causes(MEASUREMENTS).items()
}
