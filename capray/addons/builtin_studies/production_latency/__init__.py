"""The study of databases with the latencies and partitions that were measured in production."""

from capray.addons.builtin_studies.production_latency.report import answer, table
from capray.addons.validation.policy_presets import ONE, QUORUM
from capray.scenario.links import LINKS

__all__ = ["LINKS", "ONE", "QUORUM", "answer", "table"]
