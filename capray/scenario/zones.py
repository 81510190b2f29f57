"""Name and validate the availability zones of a scenario.

With `zones = 3`, node `i` is in zone `i % 3`, and the zones are called a, b and c. All zones belong
to one data centre. If the link has regions, as the preset `three-zones` has, those regions are the
zones, and give them their latencies and names.
"""

from __future__ import annotations

from collections.abc import Iterator
from string import ascii_lowercase
from typing import TYPE_CHECKING

from capray.errors import invalid_value
from capray.scenario.links import LINKS
from capray.scenario.parse_settings import fields_of, settings_of
from capray.scenario.partition_shapes import ZONE, needs_zones
from capray.scenario.workload import LEADER_ZONE

if TYPE_CHECKING:
    from capray.scenario.faults import Fault
    from capray.scenario.scenario import Scenario

ZONE_NAMES = tuple(ascii_lowercase)
NEEDS_ZONES = "a cluster with zones, so add --zones 3, or zones = 3 in a scenario"


def zone_names(scenario: Scenario) -> tuple[str, ...]:
    """Return the names of the zones, which are letters unless the link names its regions."""
    return scenario.link_used.names or ZONE_NAMES[: scenario.zones]


def zone_problems(scenario: Scenario) -> Iterator[str]:
    """Yield an error message if the zones do not fit the nodes, link, settings or faults."""
    zones = scenario.zones
    if not zones:
        for fault in scenario.faults:
            yield from missing_zone_problems(fault)
        return
    most = min(scenario.nodes, len(ZONE_NAMES))
    if not 2 <= zones <= most:
        accepts = f"a number from 2 to {most} for {scenario.nodes} nodes, or 0 for no zones"
        yield str(invalid_value("zones", zones, accepts if most > 1 else "two or more nodes"))
    regions = scenario.link_used.regions
    if regions == LINKS["wan-3dc"].regions:
        accepts = "a link within one data centre, such as lan or three-zones, if there are zones"
        yield str(invalid_value("link", "wan-3dc", accepts))
    if regions and len(regions) != zones:
        accepts = f"only {len(regions)}, because the link's {len(regions)} regions are the zones"
        yield str(invalid_value("zones", zones, accepts))
    yield from _overridden_settings(scenario)


def _overridden_settings(scenario: Scenario) -> Iterator[str]:
    """Yield an error message for each explicit setting that the zones would replace.

    `Settings.in_zones` cannot report these, because an explicit default looks like no value to it.
    """
    given = settings_of(scenario.policy_class, scenario.settings)
    adapted = given.in_regions(0).in_zones(scenario.zones)
    for name, value in scenario.given_settings.items():
        is_default = value == fields_of(type(given))[name].default
        if value and is_default and (needed := getattr(adapted, name)) != value:
            accepts = f"{needed} or no value in a cluster with {scenario.zones} zones"
            yield str(invalid_value(f"setting {name}", value, accepts))


def missing_zone_problems(fault: Fault) -> Iterator[str]:
    """Yield an error message for each mention of a zone in a fault of a cluster without zones."""
    if needs_zones(fault.shape):
        yield str(invalid_value("partition", fault.shape, NEEDS_ZONES))
    for node in fault.nodes:
        if node == LEADER_ZONE or str(node).startswith(ZONE):
            yield str(invalid_value("fault.nodes", node, NEEDS_ZONES))
