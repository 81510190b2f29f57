"""Read the configuration of Cassandra, with its keyspaces and data centers.

The resources are those of K8ssandra's operator 1.32, and the chart is Bitnami's cassandra 12.3.
"""

from __future__ import annotations

import re
from collections import Counter
from dataclasses import replace
from typing import get_args

from capray.configs.cluster import Draft
from capray.configs.entries import Entry, Section, defaults
from capray.configs.format import Chart, ConfigFormat, Image
from capray.configs.parsing.bitnami import chart_section
from capray.configs.parsing.comments import without_comments
from capray.configs.parsing.stop_keys import CHART_HOOK, read_pod_stop
from capray.configs.parsing.yaml_cursor import Cursor
from capray.configs.parsing.yaml_files import as_mapping
from capray.configs.topology import count_listed, drop_entries
from capray.policies.cassandra.settings import ReadLevel, WriteLevel

_KEYSPACE = re.compile(
    r"(?i)\bKEYSPACE\s+(?:IF NOT EXISTS\s+)?(\S{1,60})[^{};]{0,200}\{([^{}]{0,999})\}?([^;]{0,99})"
)
_FACTOR = re.compile(r"'([\w-]+)'\s*:\s*'?([\w$]+)")
_SNITCH = {"endpoint_snitch": "GossipingPropertyFileSnitch"}
_VARIABLES = "CASSANDRA_(?:ENDPOINT_SNITCH|NUM_TOKENS|RACK)"
_DRAIN_NOTE = "The pods' preStop hook drains the node, which the simulated SIGTERM does too."
_DRIVER_LEVEL = "request.consistency"


def parse_keyspaces(text: str) -> list[Entry]:
    """Parse CQL statements, and return the replication settings of one user keyspace.

    If there are several keyspaces, the one with the fewest replicas is chosen.

    With NetworkTopologyStrategy, the factor is the smallest of the data centers' factors. The
    gc_grace_seconds of tables are returned too.
    """
    text = re.sub(r"(?m)^[ \t]*--.*", "", without_comments(text))
    periods = re.findall(r"(?i)\b(?:WITH|AND) gc_grace_seconds ?= ?([\w$]+)", text)
    keyspaces: dict[str, tuple[int, list[Entry]]] = {}  # A later ALTER replaces a CREATE.
    for name, body, rest in _KEYSPACE.findall(text):
        factors = {
            key: value for key, value in _FACTOR.findall(body) if key != "class" and value != "0"
        }
        if not factors or name.startswith("system"):
            continue
        numbers = {value: int(value[:3]) if value.isdecimal() else 0 for value in factors.values()}
        own = {"replication_factor": min(numbers, key=lambda value: numbers[value])}
        is_simple = "SimpleStrategy" in body
        named = "all" if "replication_factor" in factors else str(len(factors))
        own["keyspace.datacenters"] = "none" if is_simple else named
        if len(numbers) > 1:
            own["NetworkTopologyStrategy"] = "unequal"
        if re.search(r"(?i)durable_writes\s*=\s*'?false", rest):
            own["durable_writes"] = "false"
        keyspaces[name] = min(numbers.values()), [Entry(key, value) for key, value in own.items()]
    weakest = min(keyspaces.values(), key=lambda pair: pair[0], default=(0, []))[1]
    return [*(Entry("gc_grace_seconds", seconds) for seconds in periods), *weakest]


def _find_statements(text: str) -> list[Section]:
    entries = parse_keyspaces(text)
    # A driver's application.conf may nest the key in braces.
    block = text.partition("datastax-java-driver {")[2].partition("profiles")[0]
    if level := re.search(r"(?<![\w-])consistency ?[=:] ?\"?(\w+)", block):
        entries.append(Entry(_DRIVER_LEVEL, level[1]))
    # Only the keyspace with the fewest replicas is simulated, but all of them have been compared.
    keyspaces = [match[0] for match in _KEYSPACE.finditer(text)]
    return [Section(entries, inactive=keyspaces)] if entries or keyspaces else []


def _read_datacenter(spec: Cursor, name: str, cluster: str, shared: list[Entry]) -> Section:
    options = spec["config.cassandraYaml"] or spec["config"].child("cassandra-yaml")
    entries = [*defaults("the operator", {**_SNITCH, "dc": name}), *shared, *options.mapping()]
    if racks := spec["racks"].children():
        entries += spec["racks"].entry("racks", str(len(racks)))
    section = Section(entries, nodes=spec["size"].count(0), kind="operator", cluster=cluster)
    # This is DefaultTerminationGracePeriodSeconds of cass-operator.
    read_pod_stop(section, spec["podTemplateSpec.spec.terminationGracePeriodSeconds"], "120s")
    section.notes.append(_DRAIN_NOTE)
    return section


def _read_k8ssandra(resource: Cursor) -> list[Section]:
    cassandra, name = resource["spec.cassandra"], resource["metadata.name"].text
    options = cassandra["config.cassandraYaml"]
    sections = [
        _read_datacenter(
            center, center["metadata.name"].text or center.key, name, options.mapping()
        )
        for center in cassandra["datacenters"].children()
    ]
    home = Section(
        kind="operator", cluster=name, homes={"cassandra.yaml": options.place("mapping")}
    )
    if resource["spec.externalDatacenters"]:
        home.unsafe.append("externalDatacenters")
    return [home, *sections]


def _read_cass_operator(resource: Cursor) -> list[Section]:
    spec = resource["spec"]
    has_secret = bool(spec["configSecret"])
    if has_secret:  # The operator then ignores `config` (ConfigSecret in its API's types).
        spec["config"].mark_inactive()
        spec = replace(spec, tree=as_mapping(spec.tree) | {"config": ""})
    section = _read_datacenter(spec, resource["metadata.name"].text, spec["clusterName"].text, [])
    if has_secret:
        section.unread.append("configSecret")
    else:
        section.homes["cassandra.yaml"] = spec["config"].child("cassandra-yaml").place("mapping")
    if spec["additionalSeeds"]:
        section.unsafe.append("additionalSeeds")
    return [section]


def _read_chart(values: Cursor) -> list[Section]:
    entries = values["cluster.endpointSnitch"].entry("endpoint_snitch")
    section = chart_section(values, "cassandra 12.3", entries, values["replicaCount"].count(1))
    if not values["lifecycleHooks"]:
        if values["persistence.enabled"].is_on(True):
            section.notes.append(_DRAIN_NOTE)
        else:  # The hook then decommissions the node.
            section.stop_keys.append(CHART_HOOK)
    if values["cluster.extraSeeds"]:
        section.unsafe.append("cluster.extraSeeds")
    section.unread += [key for key in ("initDBConfigMap", "initDBSecret") if values[key]]
    statements = "\n".join(script.text for script in values["initDB"].children())
    section.entries += [e._replace(file=values.loader.name) for e in parse_keyspaces(statements)]
    section.inactive += [match[0] for match in _KEYSPACE.finditer(statements)]
    return [section]


def prepare_cassandra(draft: Draft) -> None:
    """Keep the keyspace with the smallest replication factor, if several files define one."""
    factors = [draft.value("replication_factor", section=section) for section in draft.sections]
    least = min(filter(None, factors), key=lambda text: text.zfill(9), default="")
    stronger = [one for one, factor in zip(draft.sections, factors) if factor not in ("", least)]
    drop_entries(
        stronger, lambda entry: entry.key in ("replication_factor", "keyspace.datacenters")
    )


def complete_cassandra(draft: Draft) -> None:
    """Derive the cluster's layout and consistency levels from a user's configuration files.

    `draft` is the scenario that is being built from those files. It receives the numbers of nodes
    and data centers, and the consistency levels that a driver's configuration sets.
    """
    sizes = _datacenter_sizes(draft)
    named = draft.value("keyspace.datacenters")
    factor = draft.settings.get("replication_factor", 0)
    centers = int(named) if named.isdecimal() else 1
    if draft.value("dc", "datacenter"):
        centers = len(sizes) or centers
    elif sizes and centers > 1:  # The servers get their data centers from files that were not read.
        draft.decide(f"the servers form the keyspace's {centers} data centers, of equal sizes")
        if sum(sizes) % centers:
            draft.report("size", reason=f"the servers do not divide into {centers} data centers")
    at_least = max(count_listed(draft.value("seeds")), centers * max(factor, 3))
    if not sizes and not draft.nodes and at_least > 3:
        draft.decide(f"the cluster has {at_least} nodes")
    fits = draft.set_nodes(sum(sizes) or (at_least if at_least > 3 else 0))
    centers = min(centers, draft.nodes)
    if centers > 1 and "datacenters" not in draft.overridden:
        draft.settings["datacenters"] = centers
        if named != "none":
            draft.assume("Every data center holds replicas.", strategy="network_topology")
        # The model assigns the nodes to the data centers in turn.
        if fits and sizes and max(sizes) - min(sizes) > 1:
            draft.report("size")
            draft.nearest = (
                "The data centers are simulated with equal sizes, which they do not have"
            )
    if named.isdecimal() and int(named) != centers:
        draft.report("NetworkTopologyStrategy")
    if named not in ("", "none") and centers == 1:
        draft.assume("The keyspace has NetworkTopologyStrategy.", strategy="network_topology")
    if not draft.is_set("replication_factor"):
        assumed = min(3, draft.nodes // centers)
        draft.decide(
            f"keyspaces have {assumed} replicas" if assumed > 1 else "keyspaces have 1 replica",
            f"No keyspace is defined, so a replication factor of {assumed} is assumed. "
            "Pass your schema with --config, or use --set replication_factor=N.",
            lacking=["replication_factor"],
        )
    if draft.value("commit_failure_policy").lower() == "ignore":
        draft.report("commit_failure_policy")  # The node keeps serving without its commit log.
    _apply_racks(draft)
    _apply_driver_levels(draft)


def _apply_racks(draft: Draft) -> None:
    """Set the number of racks from the user's files, or report a layout that is not modelled."""
    if not draft.value("rack", "racks") or draft.is_set("racks"):
        return
    count = _count_even_racks(draft)
    snitch = draft.value("endpoint_snitch", "snitch")
    is_rack_aware = snitch.endswith(_SNITCH["endpoint_snitch"])
    if count > 1 and is_rack_aware and draft.value("keyspace.datacenters") != "none":
        note = f"NetworkTopologyStrategy spreads the replicas over {count} racks."
        draft.assume(note, racks=count, strategy="network_topology")
    elif count != 1:
        draft.report("rack", is_unsafe=False)


def _count_even_racks(draft: Draft) -> int:
    """Return the number of racks per data center, or 0 if the racks are unknown or uneven."""
    centers: dict[str, Counter[str]] = {}
    for server in draft.servers:
        sizes = centers.setdefault(draft.value("dc", "datacenter", section=server), Counter())
        rack = draft.value("rack", section=server)
        listed = draft.value("racks", section=server)
        if re.fullmatch(r"[1-9]\d{0,3}", listed):  # An operator fills its racks in turn.
            rack = str(sizes.total() % int(listed))
        sizes[rack] += 1
    counts = {len(sizes) for sizes in centers.values()}
    are_known = all("" not in sizes for sizes in centers.values())
    are_even = all(max(sizes.values()) - min(sizes.values()) <= 1 for sizes in centers.values())
    return counts.pop() if len(counts) == 1 and are_known and are_even else 0


def _apply_driver_levels(draft: Draft) -> None:
    """Set the read and write consistency levels from the Java driver's configuration file.

    Execution profiles named `reads` and `writes` take precedence over the driver's default level.
    """
    for action, levels in (("read", ReadLevel), ("write", WriteLevel)):
        if entry := draft.entry(f"{action}s.basic.{_DRIVER_LEVEL}") or draft.entry(_DRIVER_LEVEL):
            level = entry.value.upper().replace("-", "_")
            if level in get_args(levels):
                draft.apply(f"{action}_consistency", level, entry, _DRIVER_LEVEL)
            else:
                draft.report(_DRIVER_LEVEL)


def _datacenter_sizes(draft: Draft) -> list[int]:
    """Return the number of servers in each data center."""
    sizes = Counter(draft.value("dc", "datacenter", section=server) for server in draft.servers)
    snitch = draft.value("endpoint_snitch", "snitch")
    if len(sizes) > 1 and (not snitch or snitch.endswith("SimpleSnitch")):
        draft.report("CASSANDRA_DC", is_unsafe=False)
        draft.decide(
            "the nodes form one data center",
            "CASSANDRA_DC has no effect with the default SimpleSnitch, so one data center is "
            "simulated.",
        )
        return [sum(sizes.values())]
    return list(sizes.values())


FORMAT = ConfigFormat(
    names=r"cassandra|k8ssandra|\.cql$",
    priority=70,
    server_keys=r"(?:commitlog_sync|endpoint_snitch|num_tokens|^cassandra_seeds)$",
    prefixes=r"cassandra(?:_cfg(?:_yaml|_rackdc)?)?",
    client_keys=r"(?:cassandra|java\.driver\.(?:basic|profiles))\."
    r"((?:(?:read|write)s\.basic\.)?request\.consistency)$",
    clients="cqlsh",
    tools="reaper|stargate|medusa",
    is_yaml=True,
    not_modelled={
        "paxos_variant": "v1",
        "disk_failure_policy": "ignore",
        "dynamic_snitch_badness_threshold": "1.0",
        "durable_writes": "true",
        "commit_failure_policy": "stop",
        "NetworkTopologyStrategy": None,
    },
    harmless="paxos_variant disk_failure_policy dynamic_snitch_badness_threshold endpoint_snitch "
    "commit_failure_policy",
    known_keys="""cluster_name partitioner authenticator authorizer role_manager listen_address
        rpc_address broadcast_address broadcast_rpc_address storage_port native_transport_port
        data_file_directories commitlog_directory saved_caches_directory hints_directory
        concurrent_reads concurrent_writes concurrent_counter_writes memtable_allocation_type
        key_cache_size row_cache_size auto_snapshot incremental_backups keystore_password
        range_request_timeout counter_write_request_timeout counter_write_request_timeout_in_ms
        truncate_request_timeout request_timeout internode_compression commitlog_segment_size""",
    refused={"scylla": "ScyllaDB"},
    find_in_code=_find_statements,
    resources={
        "k8ssandra.io/K8ssandraCluster": _read_k8ssandra,
        "cassandra.datastax.com/CassandraDatacenter": _read_cass_operator,
    },
    companions=r"(?:medusa|reaper|stargate|control|config|replication)\.k8ssandra\.io/",
    charts=(
        Chart(
            "cassandra",
            "Bitnami",
            _read_chart,
            ("dbUser", "cluster.seedCount", "cluster.endpointSnitch"),
        ),
    ),
    server_files=("cassandra.yaml",),
    identity=("listen_address",),
    prepare=prepare_cassandra,
    images=(
        Image(  # See libcassandra.sh of 5.0.
            "bitnami",
            rf"{_VARIABLES}|CASSANDRA_(?:DATACENTER|CFG_YAML_\w+|CFG_RACKDC_(?:DC|RACK))",
            is_complete=False,
            own_file=r"/bitnami/cassandra/conf/cassandra\.yaml",
            replaced=r"CASSANDRA_(?:ENDPOINT_SNITCH|NUM_TOKENS|CFG_YAML_\w+)",
        ),
        # See docker-entrypoint.sh of docker-library/cassandra 0e270a93.
        Image("cassandra", f"{_VARIABLES}|CASSANDRA_DC"),
    ),
    derived_keys=("dc", "datacenter", "rack"),
    complete=complete_cassandra,
)
