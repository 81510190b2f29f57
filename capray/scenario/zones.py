"""Name and validate the availability zones of a scenario.

With `zones = 3`, node `i` is in zone `i % 3`, and the zones are called a, b and c. With `zones =
[4, 2]`, the nodes also take the zones in turn, until a zone is full. All zones belong to one data
centre. If the link has regions, as the preset `three-zones` has, those regions are the zones, and
give them their latencies and names. Without zones, the fault of a zone strikes a rack.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from string import ascii_lowercase
from typing import TYPE_CHECKING, Any

from capray.errors import invalid_value
from capray.replica.messages import Settings
from capray.replica.sites import RACK, Layout, format_layout, simplify_layout, site_count, site_of
from capray.scenario.links import LINKS
from capray.scenario.parse_settings import fields_of, is_declared_once
from capray.scenario.partition_shapes import ZONE, needs_zones
from capray.scenario.validation import MAX_NODES
from capray.scenario.workload import LEADER_ZONE

if TYPE_CHECKING:
    from capray.scenario.faults import Fault
    from capray.scenario.scenario import Scenario

ZONE_NAMES = tuple(ascii_lowercase)
NEEDS_ZONES = "a cluster with zones, so add --zones 3, or zones = 3 in a scenario"


def zone_names(scenario: Scenario) -> tuple[str, ...]:
    """Return the names of the zones, which are letters unless the link names its regions."""
    return scenario.link_used.names or ZONE_NAMES[: site_count(scenario.zones)]


def parse_zones(text: str | int | None) -> int | list[int] | None:
    """Parse the value of `--zones`, such as `3` or `4,2`. Raises InputError."""
    if not isinstance(text, str):
        return text
    try:
        sizes = [int(size) for size in text.split(",")]
    except ValueError:
        accepts = "a number of zones such as 3, or the size of each zone such as 4,2"
        raise invalid_value("zones", text, accepts) from None
    return sizes if len(sizes) > 1 else sizes[0]


def nodes_in_zones(zones: object) -> int | None:
    """Return the number of nodes if the unvalidated `zones` lists sizes, and otherwise None."""
    if isinstance(zones, (list, tuple)) and zones and all(type(size) is int for size in zones):
        return int(sum(zones))
    return None


def defaults_in_cluster(
    settings: Settings, zones: Layout, nodes: int, regions: int = 0
) -> Mapping[str, Any]:
    """Return the defaults that a policy derives from a cluster's size and sites, if they are valid."""
    if not 1 <= nodes <= MAX_NODES:
        return {}
    defaults = dict(settings.defaults_for_size(nodes))
    has_zones = min(zones, default=0) > 0 if isinstance(zones, tuple) else zones > 0
    if has_zones and (nodes_in_zones(zones) or nodes) == nodes:
        defaults |= settings.defaults_in_zones(tuple(site_of(node, zones) for node in range(nodes)))
    elif not zones and min(nodes, regions) > 1:
        defaults |= settings.defaults_in_regions(min(nodes, regions))
    return {name: it for name, it in defaults.items() if is_declared_once(type(settings), name)}


def adapt_to_zones(settings: Settings, zones: Layout) -> Settings:
    """Return a policy's settings for a cluster with zones, whose link has no data centres."""
    layout = simplify_layout(zones)
    local = settings.in_regions(0)
    return local.in_zones(layout) if isinstance(layout, int) else local.in_unequal_zones(layout)


def racks_as_zones(scenario: Scenario) -> tuple[str, ...]:
    """Return a zone's name for each node if racks are the cluster's only sites, and else ()."""
    if scenario.zones or scenario.link_used.regions or not 1 <= scenario.nodes <= MAX_NODES:
        return ()
    if list(scenario.sites) != [RACK] or len(scenario.sites[RACK]) > len(ZONE_NAMES):
        return ()
    names = {node: name for name, rack in zip(ZONE_NAMES, scenario.sites[RACK]) for node in rack}
    return tuple(names.get(node, "") for node in range(scenario.nodes))


def zone_problems(scenario: Scenario) -> Iterator[str]:
    """Yield an error message if the zones do not fit the nodes, link, settings or faults."""
    zones = site_count(scenario.zones)
    if not zones:
        missing = [text for fault in scenario.faults for text in missing_zone_problems(fault)]
        if missing and not scenario.has_zones:
            yield from missing
        return
    if isinstance(scenario.zones, tuple):
        yield from _size_problems(list(scenario.zones), scenario.nodes)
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


def _size_problems(sizes: list[int], nodes: int) -> Iterator[str]:
    """Yield an error message if `sizes` do not divide the cluster's nodes into zones."""
    if not 2 <= len(sizes) <= len(ZONE_NAMES) or min(sizes) < 1 or sum(sizes) > MAX_NODES:
        accepts = f"2 to {len(ZONE_NAMES)} sizes above 0, with up to {MAX_NODES} nodes in total"
        yield str(invalid_value("zones", sizes, accepts))
    if sum(sizes) != nodes:
        yield str(invalid_value("zones", sizes, f"sizes that add up to the {nodes} nodes"))


def _overridden_settings(scenario: Scenario) -> Iterator[str]:
    """Yield an error message for each explicit setting that the zones would replace.

    `Settings.in_zones` cannot report these, because an explicit default looks like no value to it.
    """
    given = scenario.settings_with_defaults
    adapted = adapt_to_zones(given, scenario.zones)
    for name, value in scenario.given_settings.items():
        is_default = value == fields_of(type(given))[name].default
        if value and is_default and (needed := getattr(adapted, name)) != value:
            shown = format_layout(needed) if isinstance(needed, tuple) else needed
            accepts = f"{shown} or no value in a cluster with {site_count(scenario.zones)} zones"
            yield str(invalid_value(f"setting {name}", value, accepts))


def missing_zone_problems(fault: Fault) -> Iterator[str]:
    """Yield an error message for each mention of a zone in a fault of a cluster without zones."""
    if needs_zones(fault.shape):
        yield str(invalid_value("partition", fault.shape, NEEDS_ZONES))
    for node in fault.nodes:
        if node == LEADER_ZONE or str(node).startswith(ZONE):
            yield str(invalid_value("fault.nodes", node, NEEDS_ZONES))
