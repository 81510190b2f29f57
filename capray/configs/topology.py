"""Derive each product's nodes, roles and defaults from its files.

Each `complete_*` function runs after the reader has converted the keys that map directly to
settings. It sets the number of nodes, adds the settings that follow from several keys or from a
container image, and states its assumptions in notes.
"""

from __future__ import annotations

import re
from collections import Counter

from capray.configs.cluster import Draft
from capray.configs.entries import Entry, Section
from capray.configs.values import parse_boolean

_NO_FAILOVER = "24h"  # No fault in a trial lasts this long.


def complete_plain(draft: Draft) -> None:
    """Set the number of nodes to the number of servers in the container files or the Helm values.

    This is the last step of reading a product that needs no step of its own.
    """
    draft.set_nodes(len(draft.servers))


def _count_listed(text: str) -> int:
    """Return the number of hosts in a list such as `a:2380,b:2380`, or 0 if the whole list is one
    placeholder.
    """
    items = [item for item in re.split(r"[,\s]+", text) if item]
    return 0 if len(items) == 1 and "$" in text else len(items)


def _count_servers(draft: Draft, member_list: str) -> int:
    """Return the number of containers, or 0 if the only container has an unknown list of peers."""
    return 0 if len(draft.servers) == 1 and "$" in member_list else len(draft.servers)


def _image_version(draft: Draft) -> tuple[int, int] | None:
    """Return the major and minor version in the tag of the servers' image, if it has one."""
    for section in draft.sections:
        if tag := re.search(r":v?(\d{1,3})(?:\.(\d{1,3}))?", section.image.rpartition("/")[2]):
            return int(tag[1]), int(tag[2] or 0)
    return None


def complete_postgres(draft: Draft) -> None:
    """Count the PostgreSQL servers, and apply the defaults of Bitnami's images.

    Every node but the first becomes a standby, unless the setting `standby` is given.
    """
    servers = draft.servers
    count = len(servers) + any("readreplicas" in server.role for server in servers)
    names = re.findall(r"\d+", str(draft.settings.get("synchronous_standby_names", "")))
    needed = max(map(int, names), default=0) + 1
    count = count or _count_listed(draft.value("partner_nodes")) or (needed if needed > 3 else 0)
    draft.set_nodes(count)
    if draft.nodes == 1:
        draft.settings.pop("promotion", None)
        draft.used.pop("promotion", None)
        return
    if not draft.is_set("standby"):
        draft.settings["standbys"] = list(range(1, draft.nodes))
    if re.fullmatch("[1-9]", waits := draft.value("num_synchronous_replicas")):
        note = f"Bitnami's image makes commits wait for {waits} of the standbys."
        draft.assume(note, synchronous_standby_names=f"FIRST {waits} (*)")
    if draft.has_image("postgresql-repmgr"):
        note = (
            "Bitnami's repmgr image fails over automatically, by default after 3 attempts of 5 s."
        )
        draft.assume(note, promotion="automatic", reconnect_attempts=3, reconnect_interval="5s")
    if draft.settings.get("promotion") == "automatic":
        draft.notes.append("An old primary is assumed to be rewound when it meets the new primary.")
    elif "promotion" not in draft.overridden:
        draft.notes.append("The files configure no automatic failover, so no standby is promoted.")


def complete_mysql(draft: Draft) -> None:
    """Count the MySQL servers by containers or group seeds, and recognize Group Replication."""
    name, seeds = (
        draft.value(f"group_replication_group_{key}", f"loose_group_replication_group_{key}")
        for key in ("name", "seeds")
    )
    draft.set_nodes(max(len(draft.servers), _count_listed(seeds)))
    if name and "replication" not in draft.overridden:
        draft.settings["replication"] = "group"
    has_replicas = draft.nodes > 1 and draft.settings.get("replication") != "group"
    if has_replicas and not draft.is_set("promote_after"):
        draft.notes.append(
            "MySQL promotes no replica by itself. If you run a failover tool, add "
            "--set promote_after=15s."
        )


def complete_patroni(draft: Draft) -> None:
    """Count the Patroni nodes, and apply the defaults of the Spilo image.

    If the files start separate etcd members, those members get the nodes after the PostgreSQL
    servers, unless the user asks for another number of nodes.
    """
    members = {entry.value for entry in draft.entries if entry.key == "name" and not entry.parents}
    servers = _largest_patroni_cluster(draft) or len(members)
    servers = servers if servers > 1 else 0  # A single member's file says nothing about the others.
    etcd = sum(section.nodes for section in draft.others if section.product == "etcd")
    if draft.set_nodes(servers + etcd if servers else 0) and etcd:
        draft.settings["etcd"] = list(range(servers, draft.nodes))
        draft.settings["standbys"] = list(range(1, servers))
    elif not draft.is_set("etcd"):
        draft.notes.append("Every node is assumed to run an etcd member beside PostgreSQL.")
    if draft.has_image("spilo"):
        draft.assume("The Spilo image enables use_pg_rewind by default.", use_pg_rewind=True)
    if draft.value("synchronous_mode").lower() == "quorum":
        draft.not_modelled.append("synchronous_mode: quorum (simulated as true)")
    is_synchronous = (
        draft.settings.get("synchronous_mode") or "synchronous_mode" in draft.overridden
    )
    if draft.settings.get("synchronous_mode_strict") and not is_synchronous:
        del draft.settings["synchronous_mode_strict"], draft.used["synchronous_mode_strict"]
        draft.notes.append("synchronous_mode_strict has no effect without synchronous_mode.")
    if any("bootstrap" in entry.parents for entry in draft.entries):
        draft.notes.append(
            "bootstrap.dcs is only the initial configuration. `patronictl show-config` prints the "
            "current configuration, which --config also reads."
        )


def _largest_patroni_cluster(draft: Draft) -> int:
    """Return the number of containers in the largest Patroni cluster, such as one group of Citus.

    Containers form one cluster if they share a scope and a Citus group. If every service has
    several replicas, each service is a cluster of its own instead.
    """
    services = [section for section in draft.sections if section.nodes]
    is_replicated = all(section.nodes > 1 for section in services)
    sizes: Counter[object] = Counter()
    for number, section in enumerate(services):
        scope = tuple(draft.value(key, section=section) for key in ("scope", "citus_group"))
        sizes[number if is_replicated else scope] += section.nodes
    if len(sizes) > 1:
        draft.notes.append(
            "The files start several Patroni clusters, and the largest is simulated."
        )
    return max(sizes.values(), default=0)


def patroni_ignores(entry: Entry, section: Section, setting: str) -> str:
    """Return why Patroni does not read a key at this place, or "" if it does."""
    cluster_wide = ("ttl", "loop_wait", "retry_timeout", "primary_start_timeout", "failsafe_mode")
    if entry.parents[:1] == ("bootstrap",) and "dcs" not in entry.parents:
        return "it is outside bootstrap.dcs, where Patroni does not read it"
    if entry.parent == "postgresql" and setting.startswith(("synchronous_commit", "wal_", "hot_")):
        return "it is outside postgresql.parameters, where Patroni does not read it"
    if not setting.startswith((*cluster_wide, "synchronous_mode", "maximum_lag_on_failover")):
        return ""
    is_member_file = any(
        other.key == "scope" or other.parents[:1] in (("bootstrap",), ("restapi",))
        for other in section.entries
    )
    is_read = entry.parent in ("dcs", "patroni", "dynamicconfiguration")
    if is_read or not (entry.parents or is_member_file):
        return ""
    return "it is outside bootstrap.dcs, where Patroni does not read it"


def complete_kafka(draft: Draft) -> None:
    """Place the brokers on the first nodes, and dedicated controllers after them."""
    roles = [_kafka_roles(draft, server) for server in draft.servers]
    if not roles:  # Several server.properties files describe one node each.
        by_id = {draft.value("node.id", "broker.id", section=file): file for file in draft.sections}
        roles = [_kafka_roles(draft, section) for number, section in by_id.items() if number]
        roles = roles if len(roles) > 1 else []
    voters = draft.value("controller.quorum.voters", "controller.quorum.bootstrap.servers")
    own_role = draft.value("process.roles").lower()
    if not roles and _count_listed(voters) and own_role in ("broker", "controller"):
        roles = ["broker"] * 3 + ["controller"] * _count_listed(voters)
        draft.notes.append("The files do not give the number of brokers, so 3 are assumed.")
    elif len(roles) < _count_listed(voters) and all("controller" in role for role in roles):
        roles = ["broker,controller"] * _count_listed(voters)
    roles.sort(key=lambda role: "broker" not in role)
    controllers = [node for node, role in enumerate(roles) if "controller" in role]
    brokers = [node for node, role in enumerate(roles) if "broker" in role]
    if draft.set_nodes(len(roles)) and controllers and brokers and controllers != brokers:
        draft.settings |= {"brokers": brokers, "controllers": controllers}
    elif not controllers and not draft.is_set("controllers"):
        draft.notes.append("Every broker is assumed to be a KRaft controller too.")
    _apply_topic_factor(draft)
    draft.assume(
        "default.replication.factor is not set, so Kafka's default of 1 applies. If you create "
        "topics with their own factor, add --set default.replication.factor=N.",
        default_replication_factor=1,
    )
    if not draft.is_set("acks"):
        draft.notes.append("No producer configuration sets acks, so the default acks=all applies.")


def _apply_topic_factor(draft: Draft) -> None:
    """Use the smallest replication factor of the topics that the files define, if there are any."""
    topics = {entry.parents for entry in draft.entries if entry.key == "partitions"}
    factors = [
        (int(entry.value), entry.file)
        for entry in draft.entries
        if entry.parents in topics
        and entry.names[0] in ("replicas", "replicationfactor")
        and re.fullmatch("[1-9][0-9]?", entry.value)
    ]
    if factors:
        setting, (factor, file) = "default_replication_factor", min(factors)
        draft.settings[setting], draft.used[setting] = factor, f"{file}: a topic's factor"
        draft.notes.append("The topic with the smallest replication factor is simulated.")


def _kafka_roles(draft: Draft, section: Section) -> str:
    roles = draft.value("process.roles", section=section).lower() or section.role
    if section.role == "chart controller" and not any("broker" in s.role for s in draft.servers):
        return "broker,controller"  # In Bitnami's chart, controllers are brokers too by default.
    return roles if "controller" in roles else "broker"


def kafka_ignores(entry: Entry, section: Section, setting: str) -> str:
    """Return why a producer's key is ignored in a broker's configuration, or "" for other keys."""
    if setting not in ("acks", "linger", "request_timeout", "retry_backoff", "metadata_max_age"):
        return ""
    broker_keys = {"processroles", "brokerid", "nodeid", "logdirs"}
    is_broker = section.nodes or any(broker_keys & {*other.names} for other in section.entries)
    return "a broker's configuration does not apply to producers" if is_broker else ""


def complete_redis(draft: Draft) -> None:
    """Put one Sentinel on each node, and give surplus Sentinels nodes of their own."""
    sentinels = sum("sentinel" in server.role for server in draft.servers)
    servers = len(draft.servers) - sentinels
    replicas = sum(
        section.nodes
        for section in draft.sections
        if section.role != "sentinel" and draft.value("replicaof", "slaveof", section=section)
    )
    if 0 < replicas < servers - 1:
        servers = replicas + 1
        draft.notes.append("Only one primary and the servers with --replicaof are simulated.")
    has_sentinel_keys = any(entry.parent == "sentinel" for entry in draft.entries)
    if not has_sentinel_keys and any(server.role == "chart replica" for server in draft.servers):
        servers += 1  # Without Sentinel, Bitnami's chart counts the primary separately.
    if draft.set_nodes(max(servers, sentinels) if servers else 0) and sentinels > servers:
        draft.settings["sentinel_only"] = list(range(servers, sentinels))
    if 0 < sentinels < servers:
        draft.not_modelled.append("fewer Sentinels than Redis servers")
    if draft.value("appendfsync").lower() == "no" and parse_boolean(draft.value("appendonly")):
        draft.not_modelled.append("appendfsync no (simulated as appendonly no)")
    if draft.has_image("bitnami", "/redis:"):
        draft.assume("Bitnami's image enables appendonly by default.", appendonly="everysec")
    if draft.has_image("bitnami", "/redis-sentinel"):
        note = "Bitnami's image sets down-after-milliseconds to 60000 by default."
        draft.assume(note, down_after="60s")
    is_monitored = sentinels or has_sentinel_keys or draft.is_set("quorum")
    if servers > 1 and not is_monitored and "cluster-enabled" not in draft.not_modelled:
        note = "The files start no Sentinel, so no replica is promoted."
        draft.assume(note, down_after=_NO_FAILOVER)
    elif draft.nodes > 1:
        draft.notes.append("Every node is assumed to run one Sentinel.")
        if not draft.is_set("down_after"):
            draft.notes.append(
                "down-after-milliseconds is not set, so the default of 30 s applies."
            )


def complete_etcd(draft: Draft) -> None:
    """Count the members, and take the version from the image, because it decides pre-vote."""
    members = draft.value("initial-cluster")
    draft.set_nodes(max(_count_servers(draft, members), _count_listed(members)))
    version = _image_version(draft)
    if version and version[0] == 3:
        modelled = f"3.{min(max(version[1], 4), 6)}"
        draft.assume(f"The image's tag selects the model of etcd {modelled}.", version=modelled)
    elif not draft.is_set("pre_vote"):
        note = "The files do not give the version, so etcd 3.5 is assumed, which has pre-vote."
        draft.assume(note, version="3.5")


def complete_zookeeper(draft: Draft) -> None:
    """Count the voting servers, and apply the defaults of the official image."""
    lines = {e.key: e.value for e in draft.entries if re.fullmatch(r"server\.\d+", e.key)}
    draft.consulted.update(lines)
    listed = list(lines.values()) or re.split(r"[,\s]+|;(?=[A-Za-z])", draft.value("servers"))
    listed = [server for server in listed if ":" in server]
    voters = sum("observer" not in server for server in listed)
    if voters < len(listed):
        draft.not_modelled.append("observers")
    draft.set_nodes(voters or _count_servers(draft, draft.value("servers")))
    if any(re.match(r"(?:[\w.]+/library/)?zookeeper(?::|$)", node.image) for node in draft.servers):
        note = "The official image has the defaults initLimit=5 and syncLimit=2."
        draft.assume(note, init_limit=5, sync_limit=2)


def complete_cassandra(draft: Draft) -> None:
    """Count the Cassandra nodes, and limit the replication factor to that number.

    If no keyspace defines a replication factor, a note states the factor that is assumed.
    """
    seeds = _count_listed(draft.value("seeds"))
    factor = draft.settings.get("replication_factor", 0)
    at_least = max(seeds, factor)
    draft.set_nodes(len(draft.servers) or (at_least if at_least > 3 else 0))
    if factor > draft.nodes:
        draft.settings["replication_factor"] = draft.nodes
        draft.not_modelled.append("a replication_factor above the number of nodes")
    if not draft.is_set("replication_factor"):
        draft.notes.append(
            f"No keyspace is defined, so a replication factor of {min(3, draft.nodes)} is assumed. "
            "Pass your schema with --config, or use --set replication_factor=N."
        )


def complete_mongodb(draft: Draft) -> None:
    """Take the members, arbiters and priorities from the replica set's configuration."""
    by_number: dict[str, dict[str, str]] = {}
    for entry in draft.entries:
        if entry.parents[-2:-1] == ("members",):
            by_number.setdefault(entry.parent, {})[entry.key] = entry.value
    members = list(by_number.values()) or _mongodb_containers(draft)
    draft.consulted.update(("host", "arbiterOnly", "priority", "_id"))
    if not by_number and len(members) != 1:
        draft.notes.append(
            "The files hold no rs.initiate() or rs.conf(), so the members are assumed to have "
            "equal priorities and the default timeouts."
        )
    seeds = _count_listed(draft.value("seeds"))
    if draft.set_nodes(len(members) or (seeds if seeds > 1 else 0)) and members:
        arbiters = [
            n for n, member in enumerate(members) if parse_boolean(member.get("arbiterOnly", ""))
        ]
        if arbiters:
            draft.settings["arbiters"] = arbiters
        texts = [
            "0" if n in arbiters else member.get("priority", "1")
            for n, member in enumerate(members)
        ]
        if not all(re.fullmatch(r"[0-9]{1,4}(?:\.[0-9]+)?", text) for text in texts):
            if not draft.is_set("priorities"):
                draft.unreadable.append("priority")
        elif any("priority" in member for member in members):
            ranks = sorted({0.0, *map(float, texts)})  # Only the order of priorities matters.
            draft.settings["priorities"] = [ranks.index(float(text)) for text in texts]
    if version := _image_version(draft):
        modelled = min(max(version[0], 4), 8)
        draft.assume(f"The image's tag selects the model of MongoDB {modelled}.", version=modelled)
    elif not draft.is_set("version"):
        draft.notes.append("The files do not give the version, so MongoDB 8 is assumed.")
    if not draft.is_set("w"):
        draft.notes.append("No connection string sets w, so the default write concern applies.")


def _mongodb_containers(draft: Draft) -> list[dict[str, str]]:
    """Return the members of the largest replica set that containers start, as in `rs.conf()`."""
    sets: dict[str, list[dict[str, str]]] = {}
    for server in draft.servers:
        role = f"{server.role} {draft.value('replica_set_mode', section=server)}"
        members = sets.setdefault(draft.value("replSet", section=server), [])
        members.append({"arbiterOnly": str("arbiter" in role)})
    if len(sets) > 1:
        draft.notes.append("The files start several replica sets, and the largest is simulated.")
    return max(sets.values(), key=len, default=[])


def mongodb_ignores(entry: Entry, section: Section, setting: str) -> str:
    """Return why a server's option that resembles a client's write concern is ignored, or "" for
    other keys.
    """
    is_server_option = section.nodes > 0 or entry.parent in ("storage", "getlasterrordefaults")
    if setting in ("j", "w", "wtimeout") and is_server_option:
        return "it is an option of the server and not the write concern of a client"
    return ""
