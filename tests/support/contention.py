"""Scenarios in which requests for one key meet, and every node is asked many times a second.

Tests of consistency and of exact timing need that, and the default workload is too sparse for them.
"""

from capray.scenario.scenario import Scenario, from_dict
from capray.scenario.workload import override_workload

WORKLOAD = {"rate": 20, "keys": 5}


def contended(fields: dict) -> Scenario:
    """Build and validate a scenario whose workload extends `WORKLOAD`."""
    return from_dict(
        {**fields, "workload": override_workload(WORKLOAD, fields.get("workload", {}))}
    )
