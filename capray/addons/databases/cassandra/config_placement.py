"""Derive where Cassandra stores its replicas from a user's files: data centres, racks and tokens."""

import re
from collections import Counter
from collections.abc import Iterable

from capray.addons.configs.cluster import NODES, Draft
from capray.addons.configs.premise import TOPOLOGY
from capray.addons.configs.topology import count_listed
from capray.addons.databases.cassandra.config_hints import apply_hints
from capray.addons.databases.cassandra.config_rack_files import (
    FILE_SNITCH,
    GOSSIPING_SNITCH,
    Site,
    find_snitch,
    list_sites,
)
from capray.policies.common.render_config_files import format_value
from capray.replica.sites import simplify_layout
from capray.scenario.zones import ZONE_NAMES

_RACK_AWARE = (GOSSIPING_SNITCH, FILE_SNITCH)
# These snitches report the cloud's availability zone as the rack (conf/cassandra.yaml).
_CLOUD_SNITCH = re.compile(
    r"(?:Ec2|Ec2MultiRegion|GoogleCloud|Azure|AlibabaCloud|Cloudstack)Snitch$"
)
Centres = dict[str, Counter[str]]  # the number of servers in each rack of each data centre


def shipped_tokens(version: str) -> int:
    """Return num_tokens in the cassandra.yaml of a release. CASSANDRA-13701 lowered it in 4.0."""
    return 256 if version.partition(".")[0] in ("2", "3") else 16


def apply_placement(draft: Draft) -> None:
    """Set the nodes, data centres, factors, racks, tokens and hints."""
    snitch = find_snitch(draft)
    centres = _count_servers(list_sites(draft, snitch))
    is_simple_snitch = not snitch or snitch.endswith("SimpleSnitch")
    if len(centres) > 1 and is_simple_snitch:
        draft.report("CASSANDRA_DC", is_unsafe=False)
        draft.notes.append(
            "CASSANDRA_DC or dc has no effect with the default SimpleSnitch, so one data center is "
            "simulated.",
        )
        # The servers of each named data centre can still fail together.
        centres = {"": Counter({name: racks.total() for name, racks in centres.items()})}
    count = _apply_datacenters(draft, centres)
    names_all = all(centres) and sum(racks.total() for racks in centres.values()) == draft.nodes
    if snitch.endswith("SimpleSnitch") or (snitch in _RACK_AWARE and names_all):
        draft.settle(TOPOLOGY)
    _apply_factors(draft, list(centres), count)
    if snitch in _RACK_AWARE:
        # Both snitches order the replicas alike (AbstractNetworkTopologySnitch).
        if not draft.is_set("endpoint_snitch"):
            draft.settings["endpoint_snitch"] = "gossiping_property_file"
            draft.not_modelled = [key for key in draft.not_modelled if key != "endpoint_snitch"]
        _check_keyspace_names(draft, centres)
    if not draft.is_set("racks"):
        _apply_racks(draft, centres, count, snitch)
    has_racks = draft.is_set("racks") or _CLOUD_SNITCH.search(snitch)
    draft.lacks_racks = not (has_racks or draft.is_set("zones_as_racks"))
    # SimpleSnitch puts every node into datacenter1.
    apply_hints(draft, {"datacenter1"} if is_simple_snitch else {*centres} or {""})
    _assume_tokens(draft)
    _report_single_token(draft, count)


def _count_servers(sites: Iterable[Site]) -> Centres:
    """Return the servers in each rack of each data centre, beginning with the largest centre."""
    centres: Centres = {}
    for site in sites:
        centres.setdefault(site.datacenter, Counter())[site.rack] += 1
    return dict(sorted(centres.items(), key=lambda item: -item[1].total()))


def _check_keyspace_names(draft: Draft, centres: Centres) -> None:
    """Report a keyspace that names a data centre which no node has. The names are case-sensitive."""
    named = set(draft.value("keyspace.names").split())
    if centres and all(name and "$" not in name for name in centres) and not named <= {*centres}:
        reason = "the keyspace names a data center that no server belongs to"
        draft.report("NetworkTopologyStrategy", reason=reason)


def _keyspace_factors(draft: Draft) -> dict[str, int]:
    """Return the keyspace's factors by name if they differ, with 0 for a placeholder."""
    pairs = re.findall(r"([^:,]+):(\d{1,3})", draft.value("keyspace.factors"))
    return {name: int(factor) for name, factor in pairs}


def _apply_datacenters(draft: Draft, centres: Centres) -> int:
    """Set the nodes, the data centres and the strategy, and return the number of data centres."""
    sizes = [racks.total() for racks in centres.values()]
    named = draft.value("keyspace.datacenters")
    count = int(named) if named.isdecimal() else 1
    if draft.value("dc", "datacenter") or any(centres):
        count = len(sizes) or count
    elif sizes and count > 1:  # The servers get their data centers from files that were not read.
        draft.guess(
            TOPOLOGY, f"the servers form the keyspace's {count} data centers, of equal sizes"
        )
        if sum(sizes) % count:
            draft.report("size", reason=f"the servers do not divide into {count} data centers")
    factor = max(3, draft.settings.get("replication_factor", 0), *_keyspace_factors(draft).values())
    at_least = max(count_listed(draft.value("seeds")), count * factor)
    given = sum(sizes)
    needed = max(count_listed(draft.value("seeds")), draft.settings.get("replication_factor", 0))
    if 0 < given < needed and not (draft.servers or draft.nodes):
        draft.guess(NODES, f"the rack files give only {given} of the nodes")
        draft.nodes = at_least
    fits = draft.set_nodes(given or (at_least if at_least > 3 else 0))
    count = min(count, draft.nodes)
    layout = sizes if count > 1 and fits and not _is_even(sizes) else count
    if draft.overrides.get("datacenters") == format_value(layout):  # The user repeats the files.
        draft.overridden -= {"datacenters"}
    if count > 1 and "datacenters" not in draft.overridden:
        draft.settings["datacenters"] = layout
        if named != "none":
            draft.assume("Every data center holds replicas.", strategy="network_topology")
    if named.isdecimal() and int(named) != count:
        reason = "the keyspace and the servers do not have the same data centers"
        draft.report("NetworkTopologyStrategy", reason=reason)
    if named == "none":  # Otherwise, a scenario's zones would select another strategy.
        draft.assume("The keyspace has SimpleStrategy.", strategy="simple")
    elif named and count == 1:
        draft.assume("The keyspace has NetworkTopologyStrategy.", strategy="network_topology")
    return count


def _is_even(sizes: Iterable[int]) -> bool:
    return isinstance(simplify_layout(list(sizes)), int)


def _apply_factors(draft: Draft, names: list[str], count: int) -> None:
    """Give each of `count` data centres its own replication factor, if the factors differ."""
    by_name = _keyspace_factors(draft)
    if not by_name or "replication_factor" in draft.overridden:
        return
    usual = by_name.pop("replication_factor", 0)  # This applies to every other data centre.
    factors = [by_name.get(name, usual) for name in names] if by_name.keys() <= {*names} else []
    if not any(names) and (not usual or usual >= max(by_name.values())):
        factors = sorted(by_name.values(), reverse=True)
    is_overridden = not draft.overridden.isdisjoint(("datacenters", "strategy"))
    if len(factors) == count and all(factors) and not is_overridden:
        draft.settings["replication_factor"] = factors if count > 1 else factors[0]
    else:
        reason = "the keyspace's unequal factors could not be matched with the data centers"
        draft.report("NetworkTopologyStrategy", reason=reason)


def _apply_racks(draft: Draft, centres: Centres, count: int, snitch: str) -> None:
    """Set the racks of `count` data centres, or report racks that cannot be simulated."""
    sizes = [sorted(racks.values(), reverse=True) for racks in centres.values()]
    if all(len(racks) == 1 for racks in sizes):
        names = {draft.value("rack", section=section) for section in draft.sections} - {""}
        if names.difference(*centres.values()):
            reason = "the files do not say how many servers each rack has"
            draft.report("rack", is_unsafe=len(names) > 1, reason=reason)
        return
    draft.consulted.add("rack")
    all_sizes = [size for racks in sizes for size in racks]
    is_uniform = all(_is_even(racks) and len(racks) == len(sizes[0]) for racks in sizes)
    fits = sum(all_sizes) == draft.nodes and len(sizes) == count
    fits = fits and "datacenters" not in draft.overridden
    is_rack_aware = snitch in _RACK_AWARE
    if any("$" in name for racks in centres.values() for name in racks):
        draft.report("rack", reason="the name of a server's rack is a placeholder")
    elif is_rack_aware and (fits or is_uniform):
        draft.settings["racks"] = len(sizes[0]) if is_uniform else all_sizes
        if draft.value("keyspace.datacenters") == "none":
            draft.notes.append("The keyspace has SimpleStrategy, which ignores the racks.")
        else:
            note = "NetworkTopologyStrategy spreads the replicas over the racks."
            draft.assume(note, strategy="network_topology")
    elif fits and count == 1 and len(all_sizes) <= len(ZONE_NAMES):
        draft.zones = all_sizes
        draft.notes.append(
            "The snitch does not read the sites that the files name, so they are simulated as zones."
        )
    else:
        draft.report("rack", reason="the racks in the files cannot be simulated in this cluster")


def _assume_tokens(draft: Draft) -> None:
    """Apply the image's number of tokens. A cassandra.yaml that lacks the key gives one token."""
    has_own_file = any(s.kind == "file" and "cassandra.yaml" in s.homes for s in draft.sections)
    if has_own_file or draft.has_kind("operator"):
        draft.assume("Each node has one token, because the files lack num_tokens.", num_tokens=1)
    elif draft.has_kind("bitnami") or draft.has_image("bitnami"):
        # See CASSANDRA_NUM_TOKENS in the image's scripts, and cluster.numTokens in the chart.
        draft.assume("Each node has Bitnami's default of 256 tokens.", num_tokens=256)
    else:
        tokens = shipped_tokens(".".join(map(str, draft.version)))
        note = f"Each node has {tokens} tokens, as in the cassandra.yaml that Cassandra ships."
        draft.assume(note, num_tokens=tokens)


def _report_single_token(draft: Draft, centres: int) -> None:
    """Leave the loss of a site unconfirmed if only the order of single tokens spreads the replicas.

    The model's nodes take the tokens and the sites in turn, which is the best possible order.
    """
    if "num_tokens" in draft.overridden or draft.settings.get("num_tokens", 1) > 1:
        return
    factor = draft.settings.get("replication_factor", 3)
    if isinstance(factor, list) or draft.nodes <= factor:
        return
    reason = "each node has one token, and the order of the sites on the ring is unknown"
    is_simple = (
        "strategy" not in draft.overridden and draft.setting("strategy") != "network_topology"
    )
    if draft.zones or (is_simple and (centres > 1 or draft.is_set("racks"))):
        draft.report("num_tokens", reason=reason)
    elif draft.lacks_racks or is_simple:
        draft.unsafe_with_zones["num_tokens"] = reason
