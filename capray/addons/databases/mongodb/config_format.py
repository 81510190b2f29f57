"""Read the configuration of a MongoDB replica set and of its clients.

- capray simulates the weakest write concern among the connection strings. A string without `w` uses
  the default. Bitnami's image makes that default `majority`.
- All servers need the same `replSet`.
- The official image has no environment variables for the modelled settings, and reads no file by
  itself. Bitnami's image reads the configuration directories below `/bitnami` and `/opt/bitnami`.
- Percona's operator has a grace period of 60 s and no hook.
"""

import re

from capray.addons.configs.cluster import NODES, Draft
from capray.addons.configs.contradictions import check_cluster_names, check_member_list
from capray.addons.configs.effective_keys.servers import list_servers
from capray.addons.configs.entries import DEFAULT_OF, Entry, Section, as_running, normalize
from capray.addons.configs.format import (
    Chart,
    ConfigFormat,
    Image,
    ReadPaths,
    official_image,
)
from capray.addons.configs.premise import (
    RELEASE,
    TOPOLOGY,
    Premise,
    has_several_nodes,
    nodes_premise,
    reads_premise,
    release_premise,
)
from capray.addons.configs.topology import (
    count_listed,
    drop_entries,
    keep_largest_cluster,
    keep_weakest,
    report_other_clusters,
    separate_unlinked_servers,
)
from capray.addons.configs.values import parse_boolean
from capray.addons.databases.mongodb import config_deployments as deployments
from capray.addons.databases.mongodb.config_harms import HARMS
from capray.addons.databases.mongodb.config_syntax import ADDS_MEMBERS, find_in_scripts
from capray.errors import InputError
from capray.policies import load
from capray.policies.mongodb.settings import MongoSettings
from capray.scenario.parse_settings import settings_of

# Version 4.2 removed the engine MMAPv1, and 5.0 renamed slaveDelay to secondaryDelaySecs.
_BEFORE_5 = ("slaveDelay", "mmapv1", "smallfiles", "noprealloc", "nssize")
_REPLICATION = r"repl.?set|replica.?set|rs\.initiate"


def _members(section: Section) -> list[dict[str, str]]:
    by_number: dict[str, dict[str, str]] = {}
    for entry in section.entries:
        if entry.parents[-2:-1] == ("members",):
            by_number.setdefault(entry.parent, {})[entry.key] = entry.value
    return list(by_number.values())


def _join_added_members(draft: Draft) -> None:
    """Move the members that separate scripts add to the replica set, if the files have only one."""
    scripts = [section for section in draft.sections if section.hints == ADDS_MEMBERS]
    sets = [one for one in draft.sections if _members(one) and one.hints != ADDS_MEMBERS]
    if len(sets) != 1 or sets[0].kind != "code":
        return
    for script in scripts:
        for member in _members(script):
            known = _members(sets[0])
            if all(other.get("host") != member["host"] for other in known):
                parents = ("members", str(len(known)))
                sets[0].entries += [Entry(key, value, parents) for key, value in member.items()]
        drop_entries([script], lambda entry: entry.parents[:1] == ("members",))


def _ignore_journals_of_arbiters(draft: Draft, members: list[dict[str, str]]) -> None:
    """Drop the journal's keys of the servers whose name or port shows that they hold no data."""
    for section in draft.sections:
        names = {draft.value("port", section=section), section.role.partition(" ")[0]} - {""}
        for name in names:
            matches = [member for member in members if name in member.get("host", "").split(":")]
            if matches and all(parse_boolean(one.get("arbiterOnly", "")) for one in matches):
                drop_entries([section], lambda e: e.parent == "journal" or e.key == "nojournal")


def prepare_mongodb(draft: Draft) -> None:
    """Keep one replica set that holds data, and the weakest write concern of its clients."""
    keep_largest_cluster(draft, "replica sets")
    is_sharded = any(re.search("shardsvr|configsvr|mongos\\b", s.hints) for s in draft.sections)
    if is_sharded or draft.value("clusterRole"):
        draft.nearest = "One shard is simulated, without the routers and the config servers"
    data = [
        s
        for s in draft.sections
        if "configsvr" not in s.hints + draft.value("clusterRole", section=s)
    ]
    draft.sections = data if any(s.nodes or _members(s) for s in data) else draft.sections
    _join_added_members(draft)
    sets = [section for section in draft.sections if _members(section)]
    if sets:
        largest = max(sets, key=lambda section: len(_members(section)))
        draft.sections = [s for s in draft.sections if s is largest or not _members(s)]
        if largest.kind == "code":  # Only rs.reconfig() changes a set that exists.
            largest.entries = as_running(largest.entries)
        if len({str(_members(section)) for section in sets}) > 1:
            draft.notes.append("Only the largest replica set in the files is simulated.")
            report_other_clusters(draft, "replica sets")
        _ignore_journals_of_arbiters(draft, _members(largest))
    else:
        separate_unlinked_servers(draft, _REPLICATION)
        for server in draft.servers:
            if server.kind == "container":
                name = draft.value("replSet", "replica_set_name", section=server)
                server.cluster = name or (
                    "set" if re.search(_REPLICATION, server.hints) else "none"
                )
        keep_largest_cluster(draft, "replica sets")
    # The server's default applies only to the clients that give no write concern.
    clients = [section for section in draft.sections if section.role == "client"]
    if clients and all(draft.value("w", section=client) for client in clients):
        drop_entries([s for s in draft.sections if s.role == "default"], lambda e: e.key == "w")
    else:  # A client that asks for a majority must not hide the clients with the default.
        drop_entries(clients, lambda entry: (entry.key, entry.value) == ("w", "majority"))
    keep_weakest(draft, "w", (*"01234567", "majority"))


def complete_mongodb(draft: Draft) -> None:
    """Take the members, arbiters and priorities from the replica set's configuration."""
    listed = [member for section in draft.sections for member in _members(section)]
    members = listed or [_container_member(draft, server) for server in draft.servers]
    draft.consulted.update(("host", "arbiterOnly", "priority", "_id"))
    # The members of a chart or an operator follow from a number, which may be a default.
    if all(server.kind == "container" for server in draft.servers):
        started = 0 if draft.nearest else len(draft.servers)  # Other shards have other members.
        check_member_list(draft, started, len(listed), "the replica set's list of members")
    if listed and not draft.nearest:
        _check_set_names(draft, len(listed))
    seeds = count_listed(draft.value("seeds"))
    if not members and seeds > 1:
        draft.guess(NODES, "the connection string lists all members")
    if draft.set_nodes(len(members) or (seeds if seeds > 1 else 0)) and members:
        _apply_roles(draft, members)
        if listed:
            draft.settle(TOPOLOGY)
    _apply_version(draft)
    for server in draft.servers:  # See libmongodb.sh of Bitnami's image.
        is_off = parse_boolean(draft.value("MONGODB_ENABLE_JOURNAL", section=server)) is False
        if is_off and not parse_boolean(_container_member(draft, server)["arbiterOnly"]):
            draft.report("journal.enabled")
    words = " ".join(f"{s.role} {s.hints}" for s in draft.sections) + draft.value("replSetName")
    is_set = re.search(f"{_REPLICATION}|members", words) or draft.value("replSetName")
    if len(draft.servers) == draft.nodes == 1 and not is_set:
        draft.assume("A standalone server has the default write concern w=1.", w=1)


def _check_set_names(draft: Draft, members: int) -> None:
    """Report containers that must be among the `members`, but lack the replica set's name."""
    if len(draft.servers) <= members:  # Surplus containers are reported as such.
        keys = ("replSet", "replSetName", "replica_set_name")
        servers = list_servers("mongodb", draft)
        check_cluster_names(draft, [server.value(*keys) for server in servers], "replSet")


def _container_member(draft: Draft, server: Section) -> dict[str, str]:
    """Return the fields of the member that a container becomes without a script of the user's."""
    mode = draft.value("replica_set_mode", section=server)
    member = {"arbiterOnly": str("arbiter" in (mode or server.role))}
    is_first = mode == "primary" and "bitnami" in server.image and len(draft.servers) > 1
    return member | ({"priority": deployments.BITNAMI_FIRST_PRIORITY} if is_first else {})


def _apply_version(draft: Draft) -> None:
    """Select the model's version, and the default write concern that Bitnami's image sets."""
    words = {normalize(word) for entry in draft.entries for word in (*entry.parents, entry.key)}
    words.add(draft.value("engine", "storageEngine").lower())
    if draft.is_older_than(3, 2) and draft.nodes > 1:
        draft.guess(RELEASE, "the members hold elections as they have since version 3.2")
    if draft.version[:1] > (8,):
        draft.guess(RELEASE, "they behave like MongoDB 8, which is the newest model")
    if draft.version:
        modelled = min(max(draft.version[0], 4), 8)
        draft.assume(f"The image's tag selects the model of MongoDB {modelled}.", version=modelled)
    elif old := next((key for key in _BEFORE_5 if normalize(key) in words), ""):
        draft.assume(f"Only versions before 5 have {old}, so MongoDB 4 is simulated.", version=4)
    # The image's script calls setDefaultRWConcern whenever it adds a member (mongodb_set_dwc).
    is_added = draft.has_image("bitnami") and draft.value("replica_set_mode")
    is_bitnami = draft.nodes > 1 and (is_added or draft.has_kind("bitnami"))
    if is_bitnami and draft.settings.get("version") != 4 and not draft.is_set("w"):
        draft.settings["w"], draft.used["w"] = "majority", f"{DEFAULT_OF} Bitnami's image: w"


def _apply_roles(draft: Draft, members: list[dict[str, str]]) -> None:
    arbiters = [n for n, one in enumerate(members) if parse_boolean(one.get("arbiterOnly", ""))]
    if arbiters:
        draft.settings["arbiters"] = arbiters
    texts = ["0" if n in arbiters else one.get("priority", "1") for n, one in enumerate(members)]
    if not all(re.fullmatch(r"[0-9]{1,4}(?:\.[0-9]+)?", text) for text in texts):
        if not draft.is_set("priorities"):
            draft.unreadable.append("priority")
    elif any("priority" in member for member in members):
        ranks = sorted({0.0, *map(float, texts)})  # Only the order of priorities matters.
        draft.settings["priorities"] = [ranks.index(float(text)) for text in texts]


def mongodb_ignores(entry: Entry, section: Section, setting: str) -> str:
    """Return why a server's option that resembles a client's write concern is ignored, or "" for
    other keys.
    """
    is_server_option = section.nodes > 0 or entry.parent in ("storage", "getlasterrordefaults")
    if setting in ("j", "w", "wtimeout") and is_server_option:
        return "it is an option of the server and not the write concern of a client"
    return ""


def _write_concern(draft: Draft) -> dict[str, object] | None:
    """Return the simulated write concern, whose default depends on the version and the arbiters."""
    if draft.is_set("w"):
        return {}
    given = {name: draft.setting(name) for name in ("version", "arbiters") if draft.is_set(name)}
    try:
        settings = settings_of(load("mongodb"), given)
    except InputError:  # The scenario's validation reports a malformed --set.
        return None
    assert isinstance(settings, MongoSettings)
    return {"w": settings.default_w(draft.nodes)}


PREMISES = (
    nodes_premise("`rs.conf()`"),
    Premise(
        TOPOLOGY,
        "every member votes, with arbiters={arbiters} and priorities={priorities}",
        "`rs.conf()`",
        "pass its output with --config, or use --set arbiters=NODES --set priorities=NUMBERS",
        ("arbiters", "priorities"),
        applies=has_several_nodes,
    ),
    Premise(
        "write-concern",
        "clients write with w={w}",
        "your connection strings and `getDefaultRWConcern`",
        "give the weakest value with --set w=1 or majority",
        ("w",),
        options=_write_concern,
    ),
    reads_premise("read_preference", "primary or another mode", "your connection strings"),
    release_premise(
        "MongoDB {version}",
        "`db.version()`",
        "give a major version from 4 to 8 with --set version=N, or else accept the premise",
        ("version",),
    ),
)
FORMAT = ConfigFormat(
    names=r"mongo|psmdb",
    priority=50,
    server_keys=r"replsetname$|^mongodb_replica_set_mode$|^storage_dbpath$",
    prefixes="mongodb",
    publishers="mongodb|percona",
    servers="mongod",
    clients="mongosh|mongos|mongo",
    tools=r"mongos\b",
    is_yaml=True,
    not_modelled={
        **HARMS,
        **dict.fromkeys(("secondaryDelaySecs", "slaveDelay"), "0"),
        **dict.fromkeys(("oplogSizeMB", "oplogSize")),
        "votes": "1",
        "hidden": "false",
        "nojournal": "false",
        "journal.enabled": "true",
        "enableMajorityReadConcern": "true",
        "writeConcernMajorityJournalDefault": "true",
        "inMemory": None,
    },
    harmless="oplogSizeMB oplogSize hidden enableMajorityReadConcern readConcernLevel",
    data_paths="dbPath",
    known_keys="""dbPath bindIp bind_ip bind_ip_all port keyFile authorization destination logAppend
        path fork pidFilePath timeZoneInfo cacheSizeGB directoryPerDB engine replicaSet authSource
        appName tls maxPoolSize buildIndexes replSetName shardsvr""",
    refused={"ferretdb": "FerretDB", "mongodb-sharded": "Bitnami's sharded MongoDB"},
    find_in_code=find_in_scripts,
    resources={
        "mongodbcommunity.mongodb.com/MongoDBCommunity": deployments.read_community,
        "psmdb.percona.com/PerconaServerMongoDB": deployments.read_percona,
    },
    companions=r"percona\.com/perconaservermongodb(?:backup|restore)",
    charts=(
        Chart(
            "mongodb",
            "Bitnami",
            deployments.read_bitnami_chart,
            ("architecture", "arbiter", "replicaSetName", "auth.replicaSetKey"),
            ("replicaCount", "hidden.replicaCount"),
            ("replicaSet",),
        ),
    ),
    dump="`rs.conf()`",
    prepare=prepare_mongodb,
    ignores=mongodb_ignores,
    images=(Image("bitnami", "MONGODB_EXTRA_FLAGS", is_complete=False), Image("")),
    complete=complete_mongodb,
    premises=PREMISES,
    sizes=("spec.members", "spec.replsets.size"),
    fold_key=str.lower,
    read_paths=(
        ReadPaths(official_image("mongo")),
        # See MONGODB_CONF_DIR and MONGODB_MOUNTED_CONF_DIR in mongodb-env.sh.
        ReadPaths("bitnami", r"(?:/opt)?/bitnami/mongodb/conf/mongodb\.conf"),
    ),
)
