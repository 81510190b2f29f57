"""The constants that the study `postgres_failover` had in releases."""

from capray._compat.measured_tables import list_causes
from capray.addons.builtin_studies.postgres_failover.real_data import MEASUREMENTS, REWIND

APART_REWIND = {**REWIND, "standbys": [1, 2], "etcd": [3, 4, 5]}
SYNCHRONOUS = {"synchronous_mode": True}
RANGES = {real.name: real.spreads for real in MEASUREMENTS.measurements}
WHY = list_causes(MEASUREMENTS)


def _format_table(*metrics: str) -> str:
    lines = [["setting", *metrics]]
    for name, ranges in RANGES.items():
        cells = ("{:g} {:g}-{:g}".format(*ranges[key]) if key in ranges else "" for key in metrics)
        lines.append([name, *cells])
    return "".join(f"\n{'|'.join(line)}" for line in lines) + "\n"


TABLES = (
    _format_table("old_last", "promoted", "gap_majority", "gap_old_side"),
    _format_table("gap_patient", "lost", "back"),
)
