"""Naive oracles for the result columns that `plotted_metric_oracles` does not cover.

An oracle follows a metric's definition in the manual, and shares no code with capray's metrics.
It is a function that takes a `Trial` and yields columns with their expected values. An oracle yields
nothing for a trial that it does not understand. Its decorator `checks` declares its metrics, and
tests/measures/test_plotted_metrics_oracle.py fails unless each of them had a value other than 0.
"""

from . import leaders, outages, reads, replicas, requests
from .trial import ORACLES

__all__ = ["ORACLES", "leaders", "outages", "reads", "replicas", "requests"]
