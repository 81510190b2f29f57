"""Constants of the built-in partition sweep that only programs written for released versions
read."""

from __future__ import annotations

from capray.studies.partition_sweep import GRIDS, VARIANTS
from capray.studies.policy_presets import ONE, QUORUM
from capray.sweep.adaptive_seeds import SeedStoppingRule

LEVEL = {"ONE": ONE, "QUORUM": QUORUM}
SETTINGS = {
    variant.label: variant.settings for variant in VARIANTS if variant.policy == "cassandra"
}
FIRST_SEEDS = 3
ENOUGH = SeedStoppingRule(measure="availability_during", width=0.3, max_seeds=8)
CLUSTER_RATE = 25
LARGE = ("rdbms", "zookeeper", "write-all", "cassandra")
ALL_DURATIONS = GRIDS["full"][0].durations
QUICK_TO_REACT, SLOW_TO_REACT = (grid.labels for grid in GRIDS["default"][:2])
DENSE_EARLY, DENSE_LATE = (grid.durations for grid in GRIDS["default"][:2])
