"""Constants of the built-in partition sweep that only programs written for released versions
read."""

from __future__ import annotations

from capray.scenario.policy_presets import ONE, QUORUM
from capray.studies.partition_sweep import VARIANTS

LEVEL = {"ONE": ONE, "QUORUM": QUORUM}
SETTINGS = {
    variant.label: variant.settings for variant in VARIANTS if variant.policy == "cassandra"
}
