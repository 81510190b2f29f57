"""Decide in which sites a scenario's nodes are, from its zones, its link and its policy's settings."""

from __future__ import annotations

from typing import TYPE_CHECKING

from capray.replica.sites import (
    RACK,
    ZONE,
    Layout,
    Sites,
    simplify_layout,
    site_count,
    site_members,
    site_order,
)
from capray.scenario.links import region_names
from capray.scenario.zones import racks_as_zones, zone_names

if TYPE_CHECKING:
    from capray.scenario.scenario import Scenario


def region_layout(scenario: Scenario) -> Layout:
    """Return the layout of the zones, or else that of the policy's data centres."""
    return simplify_layout(scenario.zones or getattr(scenario.policy_settings, "datacenters", 1))


def name_regions(scenario: Scenario) -> tuple[str, ...]:
    """Return the value of `Scenario.regions`, in which names repeat if the sizes are unequal."""
    layout = region_layout(scenario)
    if scenario.zones:
        names = zone_names(scenario)
    elif scenario.link_used.regions:
        names = region_names(scenario.link_used)
    elif site_count(layout) > 1:
        names = tuple(map(str, range(site_count(layout))))
    else:
        return racks_as_zones(scenario)
    if isinstance(layout, int) or len(names) != len(layout):  # The latter fails validation.
        return names
    return tuple(names[site] for site in site_order(layout))


def list_sites(scenario: Scenario) -> dict[str, Sites]:
    """Return the value of `Scenario.sites`. Racks that equal the zones are listed only as zones."""
    sites = dict(scenario.profile.sites(scenario.policy_settings, scenario.nodes))
    if scenario.zones:
        sites[ZONE] = site_members(scenario.zones, scenario.nodes)
        if sites.get(RACK) == sites[ZONE]:
            del sites[RACK]
    return {kind: members for kind, members in sites.items() if len(members) > 1}
