"""Read the two files from which Cassandra's snitches take the data centres and the racks.

GossipingPropertyFileSnitch reads the node's own site from cassandra-rackdc.properties.
PropertyFileSnitch reads the sites of all nodes from cassandra-topology.properties. An installation
has samples of both files, so a file counts only if it belongs to the snitch.
"""

import re
from pathlib import Path
from typing import NamedTuple

from capray.addons.configs.cluster import NODES, Draft
from capray.addons.configs.entries import Entry, Section, last_value
from capray.addons.configs.file_formats.line_files import parse_lines, parse_properties
from capray.addons.configs.file_formats.loader import Loader
from capray.addons.configs.premise import TOPOLOGY as TOPOLOGY_PREMISE
from capray.addons.configs.topology import container_entries, mounted_files

GOSSIPING_SNITCH, FILE_SNITCH = "GossipingPropertyFileSnitch", "PropertyFileSnitch"
RACKDC, TOPOLOGY = "cassandra-rackdc.properties", "cassandra-topology.properties"
# The entries for a listed node and for all other nodes. They leave out the node's address.
LISTED_NODE, OTHER_NODES = "topology.node", "topology.default"
DEFAULT_RACK = "rack1"  # conf/cassandra-rackdc.properties
_RACKDC_LINE = re.compile(r"(?m)^[ \t]*(?:dc|rack|dc_suffix|prefer_local)[ \t]*[=:]")
_TOPOLOGY_LINE = re.compile(
    r"(?m)^[ \t]*(?:default|\w+(?:[.-]\w+|\\:\w*)+|\w+\d)[ \t]*=[^:=\n]+:[^:/\n]+$"
)


class Site(NamedTuple):
    """The data centre and the rack of one node."""

    datacenter: str
    rack: str


def parse_rack_file(text: str, loader: Loader, path: Path | None) -> list[Entry]:
    """Return the entries of either rack file, or of any other text with one key on each line."""
    if _RACKDC_LINE.search(text):
        return parse_properties(text, loader)
    is_topology = "topology" in path.name if path else _TOPOLOGY_LINE.search(text)
    if not is_topology:
        return parse_lines(text, loader)
    sites = {entry.key: entry.value for entry in parse_properties(text, loader)}
    if not all(
        re.fullmatch(r"[^:]+:[^:]+", site) and "$" not in key for key, site in sites.items()
    ):
        raise loader.refusal("not all of its lines have the form ADDRESS=DATACENTER:RACK")
    return [Entry(OTHER_NODES if key == "default" else LISTED_NODE, sites[key]) for key in sites]


def mark_rack_files(draft: Draft) -> None:
    """Give the rack files their roles, so that neither is mistaken for a cassandra.yaml."""
    for section in draft.sections:
        keys = {entry.key for entry in section.entries if not entry.parents}
        if section.kind != "file":
            continue
        if keys & {LISTED_NODE, OTHER_NODES}:
            section.role, section.homes = TOPOLOGY, {}
        elif keys & {"dc", "rack", "dc_suffix"}:
            section.role, section.homes = RACKDC, {}


def _files(draft: Draft, role: str) -> list[Section]:
    return [section for section in draft.sections if section.role == role]


def find_snitch(draft: Draft) -> str:
    """Return the snitch's class without its package, or "" for the default."""
    snitch = draft.value("endpoint_snitch", "snitch").rpartition(".")[2]
    if snitch or draft.servers or any("cassandra.yaml" in s.homes for s in draft.sections):
        return snitch
    for role, reader in ((RACKDC, GOSSIPING_SNITCH), (TOPOLOGY, FILE_SNITCH)):
        if _files(draft, role):
            draft.guess(TOPOLOGY_PREMISE, f"the snitch is {reader}")
            return reader
    return ""


def list_sites(draft: Draft, snitch: str) -> list[Site]:
    """Return the site of each node, or an empty list if the files do not give the nodes."""
    draft.consulted.update((LISTED_NODE, OTHER_NODES))
    is_own_rack = snitch in ("", "SimpleSnitch", GOSSIPING_SNITCH)
    suffixes = {draft.value("dc_suffix", section=file) for file in _files(draft, RACKDC)}
    # Only the clouds' snitches read the suffix.
    if len(suffixes) > 1 and not is_own_rack and snitch != FILE_SNITCH:
        draft.report("dc_suffix", reason="the nodes differ in dc_suffix, which is not modelled")
    if not is_own_rack and (files := _files(draft, RACKDC)):
        draft.notes.append(f"The snitch takes no site from {RACKDC}.")
        draft.sections = [section for section in draft.sections if section not in files]
    for key in ("dc", "rack") if snitch == GOSSIPING_SNITCH else ():
        if not all(draft.value(key, section=file) for file in _files(draft, RACKDC)):
            draft.report(
                key, reason=f"a {RACKDC} lacks {key}, without which its node does not start"
            )
    if snitch == FILE_SNITCH:
        sites = _listed_sites(draft)
    else:
        sites = _container_sites(draft) if draft.servers else _host_sites(draft, snitch)
    if any("$" in site.datacenter for site in sites) and _files(draft, RACKDC):
        draft.report("dc", reason="the name of a server's data center is a placeholder")
    return sites


def _own_site(entries: list[Entry]) -> Site:
    return Site(
        last_value(entries, "dc", "datacenter"), last_value(entries, "rack") or DEFAULT_RACK
    )


def _topology(draft: Draft, key: str) -> list[Site]:
    """Return the sites with this key in the last topology file, and report files that differ."""
    lists = [
        [Site(*map(str.strip, e.value.split(":"))) for e in file.entries if e.key == key]
        for file in _files(draft, TOPOLOGY)
    ]
    if len({tuple(sorted(sites)) for sites in lists}) > 1:
        draft.report(TOPOLOGY, reason=f"the servers disagree on {TOPOLOGY}")
    return lists[-1] if lists else []


def _listed_sites(draft: Draft) -> list[Site]:
    """Return the sites for PropertyFileSnitch, under which unlisted nodes have the default site."""
    if not _files(draft, TOPOLOGY):
        draft.report(TOPOLOGY, reason=f"{FILE_SNITCH} reads {TOPOLOGY}, which was not given")
        return _container_sites(draft)
    sites = _topology(draft, LISTED_NODE)
    count = len(draft.servers) or draft.nodes or len(sites)
    sites += _topology(draft, OTHER_NODES) * (count - len(sites))
    if len(sites) < count or len(sites) > len(draft.servers) > 1:
        clause = f"{TOPOLOGY} is right, although it lists {len(sites)} of {count} servers"
        draft.guess(TOPOLOGY_PREMISE, clause)
    elif not draft.servers:
        draft.guess(NODES, f"{TOPOLOGY} lists exactly the cluster's nodes")
    return sites or _container_sites(draft)


def _container_sites(draft: Draft) -> list[Site]:
    """Return the site of each server that a container, a chart or an operator starts."""
    mounted = [file for server in draft.servers for file in mounted_files(draft, server)]
    loose = [file for file in _files(draft, RACKDC) if file not in mounted]
    if len({_own_site(file.entries) for file in loose}) > 1:
        draft.report("rack", reason=f"the files do not say which server has which {RACKDC}")
    if draft.value(LISTED_NODE) and draft.servers:
        draft.notes.append(f"{TOPOLOGY} is not applied, because the snitch is not {FILE_SNITCH}.")
    sites: list[Site] = []
    for server in draft.servers:
        site = _own_site(container_entries(draft, server))
        listed = draft.value("racks", section=server)
        if re.fullmatch(r"[1-9]\d{0,3}", listed):  # An operator fills its racks in turn.
            earlier = sum(other.datacenter == site.datacenter for other in sites)
            site = site._replace(rack=str(earlier % int(listed)))
        sites.append(site)
    return sites


def _host_sites(draft: Draft, snitch: str) -> list[Site]:
    """Return the sites of an installation on plain hosts, each of which has its own rack file."""
    own = [_own_site(file.entries) for file in _files(draft, RACKDC)]
    listed = _topology(draft, LISTED_NODE)
    # A cluster that has moved to gossip keeps the old file, unless that file is only the sample.
    if snitch == GOSSIPING_SNITCH and 0 < len(own) < len(listed) and set(own) <= set(listed):
        draft.guess(NODES, f"{TOPOLOGY} lists exactly the cluster's nodes")
        return listed
    if listed:
        draft.notes.append(f"{TOPOLOGY} is not applied, because the snitch is not {FILE_SNITCH}.")
    if len(own) == 1:
        draft.guess(TOPOLOGY_PREMISE, f"the only {RACKDC} gives the rack of all nodes")
        return []
    if own:
        draft.guess(NODES, f"each of the {len(own)} files {RACKDC} belongs to one node")
    return own
