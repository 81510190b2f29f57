"""Read the resources of MySQL's Kubernetes operators, and the values of its charts.

The defaults come from these sources:

- Oracle's operator 9.1.0-2.2.2 (cluster_controller.py) and its chart mysql-innodbcluster.
- Percona's operator for MySQL 1.2 (ps-entrypoint.sh and orchestrator.conf.json).
- Bitnami's chart mysql 14.0 (values.yaml).
"""

from capray.addons.configs.entries import Entry, Place, Section, defaults
from capray.addons.configs.file_formats.bitnami import (
    FLAGS,
    GRACE,
    VARIABLES,
    chart_section,
    read_role_block,
)
from capray.addons.configs.file_formats.stop_keys import OPERATOR_HOOK, read_pod_stop
from capray.addons.configs.file_formats.yaml_cursor import Cursor
from capray.addons.databases.mysql.config_syntax import parse_options

_GROUP = {
    "group_replication_group_name": "generated",
    "group_replication_exit_state_action": "ABORT_SERVER",
}


def _cluster(source: str, fixed: dict[str, str], options: Cursor, count: int, tag: str) -> Section:
    entries = [*defaults("the operator", fixed), *options.lines(parse_options)]
    section = Section(entries, nodes=count, image=f"server:{tag}", kind="operator")
    section.homes["my.cnf"] = options.place("text")
    section.notes.append(f"The defaults are those of {source}.")
    return section


def _oracle_cluster(spec: Cursor, options: Cursor, count: int, version: str) -> Section:
    """Read a cluster of Oracle's operator, which ignores later changes of its options."""
    section = _cluster("Oracle's operator 2.2", _GROUP, options, count, version)
    running = Place(spec.loader.name, "running", resource="InnoDBCluster")
    section.entries = [e._replace(place=running) if e.place else e for e in section.entries]
    section.homes["my.cnf"] = running
    read_pod_stop(section, spec["podSpec"][GRACE], "120s")  # See cluster_objects.py.
    section.stop_keys.append(OPERATOR_HOOK)
    return section


def read_innodb_cluster(resource: Cursor) -> list[Section]:
    """Read an `InnoDBCluster` of Oracle's operator."""
    spec = resource["spec"]
    count, version = spec["instances"].count(1), spec["version"].text
    section = _oracle_cluster(spec, spec["mycnf"], count, version)
    if spec["router"] and spec["router.instances"].text != "0":
        resource.loader.proxies.add("MySQL Router")
    section.cluster = f"oracle {resource['metadata.name'].text}"
    return [section]


def read_innodb_cluster_chart(values: Cursor) -> list[Section]:
    """Read the values of Oracle's chart mysql-innodbcluster."""
    count, version = values["serverInstances"].count(3), values["serverVersion"].text
    if "0" not in (values["routerInstances"].text, values["router.instances"].text):
        values.loader.proxies.add("MySQL Router")
    return [_oracle_cluster(values, values["serverConfig.mycnf"], count, version)]


def read_percona(resource: Cursor) -> list[Section]:
    """Read a `PerconaServerMySQL`, which is a group unless its type is `async`."""
    server = resource["spec.mysql"]
    is_group = server["clusterType"].text != "async"
    fixed = {**_GROUP, "group_replication_unreachable_majority_timeout": "5"} if is_group else {}
    count, tag = server["size"].count(0), server["image"].text.rpartition(":")[2]
    section = _cluster("Percona's operator 1.2", fixed, server["configuration"], count, tag)
    section.cluster = f"percona {resource['metadata.name'].text}"
    read_pod_stop(section, server["gracePeriod"], "600s")
    section.stop_keys.append(OPERATOR_HOOK)
    if resource["spec.proxy.router.enabled"].is_on():
        resource.loader.proxies.add("MySQL Router")
    if not is_group and resource["spec.orchestrator.enabled"].is_on(True):
        section.kind = "orchestrator"
    return [section]


def read_bitnami_chart(values: Cursor) -> list[Section]:
    """Read the values of Bitnami's chart, whose replicas are asynchronous and never promoted."""
    primary = values["primary"]
    is_replicated = values["architecture"].text == "replication"
    count = 1 + (values["secondary.replicaCount"].count(1) if is_replicated else 0)
    entries = primary["configuration"].lines(parse_options)
    section = chart_section(
        values,
        "mysql 14.0",
        entries,
        count,
        primary,
        tag="9.4.0",
        renders=(VARIABLES, FLAGS, GRACE),
    )
    section.homes["my.cnf"] = primary["extraFlags"].place("flags")
    secondary = values["secondary"]
    if count == 1:
        secondary.mark_inactive()
        return [section]
    entries = [Entry("replication_mode", "slave"), *secondary["configuration"].lines(parse_options)]
    replicas = read_role_block(Section(entries, nodes=count - 1, kind="bitnami"), secondary)
    replicas.homes["my.cnf"] = secondary["extraFlags"].place("flags")
    section.nodes = 1
    return [section, replicas]
