"""Constants of the nine-database sweep that only programs written for released versions
read."""

from __future__ import annotations

from typing import Any

from capray.addons.builtin_studies.partition_sweep import GRIDS, NOTES, VARIANTS, _script
from capray.addons.builtin_studies.policy_presets import ONE, QUORUM
from capray.sweep.grid import Variant
from capray.sweep.running.adaptive_seeds import SeedStoppingRule

LEVEL = {"ONE": ONE, "QUORUM": QUORUM}
SETTINGS = {
    variant.label: variant.settings for variant in VARIANTS if variant.policy == "cassandra"
}
FIRST_SEEDS = 3
ENOUGH = SeedStoppingRule(measure="availability_during", width=0.3, max_seeds=8)
CLUSTER_RATE = 25
LARGE = ("rdbms", "zookeeper", "write-all", "cassandra")
ALL_DURATIONS = GRIDS["full"][0].durations
AT_ALL_SIZES = tuple(GRIDS["full"][-1].labels)
RING = NOTES["cassandra ONE, RF 3"].as_built
QUICK_TO_REACT, SLOW_TO_REACT = (grid.labels for grid in GRIDS["default"][:2])
DENSE_EARLY, DENSE_LATE = (grid.durations for grid in GRIDS["default"][:2])

FURTHER: tuple[Variant, ...] = _script.FURTHER
EVERY_NODE: dict[str, Any] = {"replication_factor": "nodes"}
MYSQL_FAILOVER: dict[str, Any] = _script.MYSQL.settings
PATRONI: str = _script.POSTGRES.label
STANDBY_IN_MAJORITY: str = _script.POSTGRES_SYNC.label
CORE: tuple[str, ...] = _script.CORE
# The labels of the configurations that have curves, and of those that also run on 25 nodes.
PLOTTED = tuple(dict.fromkeys(label for grid in GRIDS["default"] for label in grid.labels))
