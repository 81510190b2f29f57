"""The nine-database sweep: what does each database give up during a network partition?

The script experiments/partition_sweep.py defines the sweep, so that users can read and copy the
experiment. This module offers that definition to `capray sweep`, the benchmarks and the tests.
"""

from capray.errors import invalid_value
from capray.sweep.grid import Grid, Sweep, Variant
from capray.sweep.study_framework.scripts import load_script

_script = load_script("partition_sweep")

SET_UPS: tuple[Variant, ...] = _script.CONFIGURATIONS
VARIANTS: tuple[Variant, ...] = _script.VARIANTS

GRIDS: dict[str, tuple[Grid, ...]] = _script.GRIDS
SEEDS: dict[str, int] = _script.SEEDS


def build_partition_sweep(scale: str, seeds: int | None = None) -> Sweep:
    """Return the sweep at the given scale. If `seeds` is given, every point gets exactly that many
    seeds. Raises InputError if the scale is unknown."""
    if scale not in GRIDS:
        raise invalid_value("scale", scale, "one of " + ", ".join(GRIDS))
    sweep: Sweep = _script.build_sweep(scale, seeds)
    sweep.validate()
    return sweep
