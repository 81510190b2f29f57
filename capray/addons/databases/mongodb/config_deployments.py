"""Read the resources of MongoDB's Kubernetes operators, and the values of Bitnami's chart.

The defaults come from MongoDB's community operator 0.13 (mongodbcommunity_types.go), Percona's
operator 1.22 (psmdb_types.go and mgo.go), and Bitnami's chart mongodb 17.0 (values.yaml).
"""

import re

from capray.addons.configs.entries import Entry, Section, defaults
from capray.addons.configs.file_formats.bitnami import FLAGS, GRACE, VARIABLES, chart_section
from capray.addons.configs.file_formats.stop_keys import read_pod_stop
from capray.addons.configs.file_formats.yaml_cursor import Cursor

BITNAMI_FIRST_PRIORITY = "5"  # The image gives every other member 1 (libmongodb.sh).


def _members(data: int, arbiters: int) -> list[Entry]:
    """Return the entries that `rs.conf()` has for these numbers of members."""
    return [
        Entry("arbiterOnly", str(number >= data), ("members", str(number)))
        for number in range(data + arbiters)
    ]


def read_community(resource: Cursor) -> list[Section]:
    """Read a `MongoDBCommunity`, whose arbiters come in addition to its members."""
    spec = resource["spec"]
    data, arbiters = spec["members"].count(0), spec["arbiters"].count(0)
    settings = spec["automationConfig.replicaSet.settings"]
    entries = [
        *_members(data, arbiters),
        *settings.mapping(),
        *spec["additionalMongodConfig"].mapping(),
    ]
    for member in spec["memberConfig"].children()[:data]:
        entries += [entry._replace(parents=("members", member.key)) for entry in member.mapping()]
    name = resource["metadata.name"].text
    servers = Section(entries, nodes=data + arbiters, role="members", kind="operator", cluster=name)
    servers.image = f"server:{spec['version'].text}"
    servers.homes["settings of rs.reconfig()"] = settings.place("mapping")
    servers.refused = (
        "a sharded cluster of this operator" if spec["type"].text == "ShardedCluster" else ""
    )
    read_pod_stop(servers, spec["statefulSet.spec.template.spec"][GRACE])
    options = spec["additionalConnectionStringConfig"].mapping()
    return [
        servers,
        *([Section(options, role="client", kind="operator", cluster=name)] if options else []),
    ]


def read_percona(resource: Cursor) -> list[Section]:
    """Read a `PerconaServerMongoDB`. Each of its replica sets is a cluster of its own."""
    spec, sections = resource["spec"], []
    is_sharded, concern = spec["sharding.enabled"].is_on(), spec["defaultRWConcern.writeConcern"]
    for replset in spec["replsets"].children():
        name = f"{resource['metadata.name'].text} {replset.key}"
        data = replset["size"].count(0)
        arbiters = replset["arbiter.size"].count(1) if replset["arbiter.enabled"].is_on() else 0
        entries = [*_members(data, arbiters), *replset["configuration"].document()]
        servers = Section(entries, nodes=data + arbiters, role="members", image=spec["image"].text)
        servers.kind, servers.cluster = "operator", name
        servers.notes.append("The defaults are those of Percona's operator 1.22.")
        servers.unsafe += [
            key for key in ("nonvoting", "hidden") if replset[key]["enabled"].is_on()
        ]
        servers.unsafe += [key for key in ("externalNodes", "replsetOverrides") if replset[key]]
        read_pod_stop(servers, replset[GRACE], "60s")
        servers.hints = "shardsvr" if is_sharded else ""
        # The operator sets the default, because with an arbiter the implicit default is w=1.
        preset = defaults("the operator", {"w": "majority"} if arbiters or is_sharded else {})
        default = Section(
            [*preset, *concern.entry("w")], role="default", kind="operator", cluster=name
        )
        sections += [servers, default]
    return sections


def read_bitnami_chart(values: Cursor) -> list[Section]:
    """Read the values of Bitnami's chart, whose replica set has an arbiter by default."""
    is_replicated = values["architecture"].text == "replicaset"
    data = values["replicaCount"].count(2) if is_replicated else 1
    arbiters = int(is_replicated and values["arbiter.enabled"].is_on(True))
    entries = [*_members(data, arbiters), *values["configuration"].document()]
    if data > 1:
        entries.append(Entry("priority", BITNAMI_FIRST_PRIORITY, ("members", "0")))
    settings = values["replicaSetConfigurationSettings"]
    for entry in settings["configuration"].mapping() if settings["enabled"].is_on() else ():
        member = re.fullmatch(r"members\[(\d{1,2})\]\.(\w+)", entry.key)
        entries.append(
            entry._replace(key=member[2], parents=("members", member[1])) if member else entry
        )
    section = chart_section(
        values,
        "mongodb 17.0",
        entries,
        data + arbiters,
        tag="8.0.13",
        renders=(VARIABLES, FLAGS, GRACE),
    )
    section.role = "members" if is_replicated else "standalone"
    if is_replicated and values["hidden.enabled"].is_on():
        section.unsafe.append("hidden")
    values["enableJournal"].mark_inactive()  # This is not the clients' option `journal`.
    if not values["enableJournal"].is_on(True):
        section.unsafe.append("enableJournal")
    return [section]
