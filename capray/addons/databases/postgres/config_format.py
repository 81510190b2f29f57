"""Read the configuration of PostgreSQL with or without repmgr, including Bitnami's charts.

- An included file applies at its `include` line, and `postgresql.auto.conf` applies last.
  Containers without replication between them count as standalone servers.
- Replication needs WAL senders and a `wal_level` above `minimal`. If the files describe standbys,
  `synchronous_standby_names` must list their names. If `shared_preload_libraries` is set, an
  automatic failover needs `repmgr` in it.
- The official image has no environment variables for the modelled settings. Like those of PostGIS
  and pgvector, it reads `postgresql.conf.sample`, and `postgresql.conf` and `postgresql.auto.conf`
  in the data directory.
- Bitnami's image reads the configuration directories below `/bitnami` and `/opt/bitnami`, and its
  `conf.d` overrides the variables. The image `postgresql-repmgr` reads `postgresql.conf` and
  `repmgr.conf` in `/bitnami/repmgr/conf`, and PostgreSQL's `conf.d`. In Bitnami's chart,
  `extendedConfiguration` overrides the other values.
- Bitnami's images apply `POSTGRESQL_NUM_SYNCHRONOUS_REPLICAS`, or the chart's `syncReplication`,
  only to their first primary. A promoted standby is therefore simulated as asynchronous, unless a
  file sets `synchronous_standby_names`.
- Bitnami's chart `postgresql-ha` has a grace period of 30 s, and a hook that is not simulated.
"""

import re
from collections.abc import Sequence

from capray.addons.configs.cluster import LATER_FAILOVER, NODES, Draft
from capray.addons.configs.contradictions import (
    check_member_list,
    check_sources,
    find_tools,
    report_failover_tools,
)
from capray.addons.configs.entries import (
    Entry,
    Section,
    defaults,
    fold_case_and_dashes,
    last_entry,
    last_value,
    printable,
)
from capray.addons.configs.file_formats.bitnami import chart_section
from capray.addons.configs.file_formats.stop_keys import CHART_HOOK
from capray.addons.configs.file_formats.yaml_cursor import Cursor
from capray.addons.configs.format import (
    Chart,
    ConfigFormat,
    Image,
    ReadPaths,
    official_image,
)
from capray.addons.configs.premise import (
    FAILOVER,
    TOPOLOGY,
    Premise,
    has_several_nodes,
    nodes_premise,
    reads_premise,
)
from capray.addons.configs.topology import (
    container_entries,
    count_listed,
    drop_container,
    drop_variable,
    file_name,
    separate_unlinked_servers,
    unconfigured_servers,
)
from capray.addons.configs.values import parse_boolean
from capray.addons.databases.postgres.config_harms import HARMS
from capray.addons.databases.postgres.config_replication import check_replication
from capray.addons.databases.postgres.config_syntax import (
    find_short_options,
    find_subscriptions,
    parse_conf,
    parse_settings_table,
    spell_value,
)
from capray.policies.postgres.config_keys import NO_STANDBYS

MOST_IMPLIED_NODES = 20  # synchronous_standby_names alone never selects a larger cluster.
SERVER_NOT_MODELLED: dict[str, str | None] = {
    "full_page_writes": "on",
    "recovery_min_apply_delay": "0",
    **dict.fromkeys(("wal_keep_size", "wal_keep_segments")),
}
SERVER_HARMLESS = (
    "wal_keep_size wal_keep_segments max_standby_streaming_delay "
    "wal_sender_timeout wal_receiver_timeout wal_receiver_status_interval "
    "wal_retrieve_retry_interval default_transaction_isolation max_pred_locks_per_page"
)
# These keys decide whether and when a standby streams again, for which synchronous commits wait.
SERVER_AFFECTS_OUTAGES = (
    "wal_sender_timeout",
    "wal_receiver_timeout",
    "wal_retrieve_retry_interval",
)
SERVER_KEYS = """listen_addresses port max_connections superuser_reserved_connections data_directory
    hba_file ident_file unix_socket_directories ssl ssl_cert_file ssl_key_file password_encryption
    shared_buffers work_mem maintenance_work_mem effective_cache_size huge_pages wal_buffers
    dynamic_shared_memory_type shared_preload_libraries max_worker_processes max_parallel_workers
    wal_level wal_log_hints wal_compression max_wal_size min_wal_size checkpoint_timeout
    checkpoint_completion_target archive_mode archive_command archive_timeout restore_command
    max_wal_senders max_replication_slots hot_standby primary_conninfo primary_slot_name
    random_page_cost effective_io_concurrency default_statistics_target logging_collector
    log_destination log_directory log_filename log_line_prefix log_timezone log_statement
    log_min_duration_statement autovacuum datestyle timezone lc_messages lc_monetary lc_numeric
    lc_time default_text_search_config cluster_name"""
_REPMGR_KEYS = "node_id node_name conninfo promote_command follow_command log_level pg_bindir"
_BITNAMI_VARIABLES = (
    r"POSTGRES(?:QL)?_(?:SYNCHRONOUS_COMMIT_MODE|NUM_SYNCHRONOUS_REPLICAS|REPLICATION_MODE|FSYNC"
    r"|TCP_KEEPALIVES_\w+)"
)
_PLAIN_VARIABLES = "POSTGRESQL_(?:EXTRA_FLAGS|DEFAULT_TRANSACTION_ISOLATION)"
_REPMGR_VARIABLES = "REPMGR_(?:FAILOVER|RECONNECT_(?:ATTEMPTS|INTERVAL)|USE_REPLICATION_SLOTS|MONITOR_INTERVAL_SECS)"
_HOST = re.compile(r"""(?:\bhost[= ]|(?<!\S)-h ?)['"]*([\w.,$-]+)""")
_MOUNTED_CONF = "/bitnami/postgresql/conf"
_REPLICATION = r"replica|repmgr|slave|standby|secondary|basebackup|primary_conninfo|wal_senders"
# Bitnami's postgresql.conf includes conf.d near its end, and the charts mount their blocks there.
_INCLUDED = r"\bconf\.d\b|\.auto\.conf|extendedConf"
_FAILOVER_TOOLS = {
    "repmgr": "repmgr",
    "Patroni": "patroni",
    "Pgpool": r"failover_command|pgpool\.conf",
    "pg_auto_failover": "pg.?auto.?(?:failover|ctl)",
    "Stolon": "stolon",
    "EFM": "(?<![a-z])efm(?![a-z])",
    "Pacemaker": "pacemaker",
}


def prepare_servers(draft: Draft) -> None:
    """Read postgresql.auto.conf after the other files, and leave out repmgr's witnesses."""
    files = [section for section in draft.sections if section.kind == "file"]
    for section in files:
        if file_name(section).endswith(".auto.conf"):
            section.role = "override"
    files.sort(key=lambda section: section.role == "override")
    draft.sections = [*files, *(section for section in draft.sections if section.kind != "file")]
    for section in draft.sections:
        if section.nodes and draft.value("node_type", section=section) == "witness":
            section.nodes = 0
            draft.report("witness")
        if section.kind == "bitnami" or ("bitnami" in section.image and not section.has_own_image):
            _check_bitnami_conditions(draft, section)
    _keep_empty_standby_names(draft)
    _drop_unrelated_servers(draft)
    separate_unlinked_servers(draft, "|".join([_REPLICATION, *_FAILOVER_TOOLS.values()]))


def _drop_unrelated_servers(draft: Draft) -> None:
    """Drop a server without keys for replication if the other servers name a different primary."""
    for server in unconfigured_servers(draft, _REPLICATION):
        others = [other for other in draft.servers if other is not server]
        hosts = {host for other in others for host in _primary_hosts(draft, other)}
        has_primary = any(other.container.name in hosts for other in others)
        has_script = re.search(r"\.sh\b|initdb", server.hints)  # It may take a base backup.
        if has_primary and not has_script and server.container.name not in hosts:
            drop_container(draft, server, "it is neither the primary nor configured as a standby")


def _primary_hosts(draft: Draft, server: Section) -> list[str]:
    """Return the hosts from which a container replicates or takes its base backup."""
    own = container_entries(draft, server)
    text = f"{server.container.command} {last_value(own, 'primary_conninfo')}"
    hosts = _HOST.findall(text)
    return list(filter(None, [*hosts, last_value(own, "master_host", "primary_host")]))


def _find_sources(draft: Draft) -> list[Entry]:
    """Return an entry with the upstream server's address for each section that names one."""
    sources = []
    for section in draft.sections:
        conninfo = last_entry(section.entries, "primary_conninfo")
        variable = last_entry(section.entries, "master_host", "primary_host")
        backup = re.search(r"pg_basebackup[^;&|\n]*", section.container.command)
        if conninfo and (host := _HOST.search(conninfo.value)):
            port = re.search(r"\bport ?= ?(\d+)", conninfo.value)
            sources.append(conninfo._replace(value=f"{host[1]}:{port[1] if port else 5432}"))
        elif variable and last_value(section.entries, "replication_mode") != "master":
            sources.append(variable._replace(value=f"{variable.value}:5432"))
        elif backup and section.path and (host := _HOST.search(backup[0])):
            sources.append(Entry("host", f"{host[1]}:5432", file=printable(section.path.name)))
    return sources


def _keep_empty_standby_names(draft: Draft) -> None:
    """Let an empty synchronous_standby_names override others, although empty values are skipped."""
    key = "synchronous_standby_names"
    if last_value(draft.entries, key, "num_synchronous_replicas"):
        for section in draft.sections:
            section.entries = [
                entry._replace(value=entry.value or NO_STANDBYS) if entry.key == key else entry
                for entry in section.entries
            ]


def _check_bitnami_conditions(draft: Draft, server: Section) -> None:
    """Drop or report the variables that Bitnami's images apply only under a condition.

    See postgresql_initialize in libpostgresql.sh of version 17. A mounted directory may or may not
    hold the file that disables a variable, so the answer is then unconfirmed.
    """
    is_synchronous = draft.value("num_synchronous_replicas", section=server) not in ("", "0")
    mode = draft.entry("synchronous_commit_mode", section=server)
    if mode and not is_synchronous:
        drop_variable(draft, server, mode)
        draft.notes.append(
            "The variable for synchronous_commit has no effect without synchronous replicas."
        )
    if "repmgr" in server.image:
        return
    mounts = {path.rstrip("/") for path in server.mounts}
    if fsync := draft.entry("POSTGRESQL_FSYNC", "POSTGRES_FSYNC", section=server):
        if f"{_MOUNTED_CONF}/postgresql.conf" in mounts:
            drop_variable(draft, server, fsync)
            draft.notes.append(
                "The variable for fsync has no effect with a mounted postgresql.conf."
            )
        elif _MOUNTED_CONF in mounts:
            draft.report(
                "fsync", reason="a mounted postgresql.conf disables the variable for fsync"
            )
    has_own_rules = parse_boolean(draft.value("use_custom_pghba_initialization", section=server))
    if is_synchronous and has_own_rules and mounts:
        reason = "a mounted pg_hba.conf disables the variables for synchronous replication"
        draft.report("num_synchronous_replicas", reason=reason)


def complete_postgres(draft: Draft) -> None:
    """Count the PostgreSQL servers, and apply the defaults of Bitnami's images.

    Every node but the first becomes a standby, unless the setting `standby` is given.
    """
    names = re.findall(r"\d+", str(draft.settings.get("synchronous_standby_names", "")))
    needed = max(map(int, names), default=0) + 1
    if needed > MOST_IMPLIED_NODES and not (draft.nodes or draft.servers):
        draft.unreadable.append("synchronous_standby_names")
        needed = 0
    count = _count_servers(draft)
    if not count and needed > 3:
        draft.guess(NODES, "synchronous_standby_names lists all standbys")
    draft.set_nodes(count or (needed if needed > 3 else 0))
    if draft.nodes == 1:
        draft.unset("promotion")
        return
    if not draft.is_set("standby"):
        draft.settings["standbys"] = list(range(1, draft.nodes))
    if draft.has_image("postgresql-repmgr"):
        note = (
            "Bitnami's repmgr image fails over automatically, by default after 3 attempts of 5 s."
        )
        draft.assume(note, promotion="automatic", reconnect_attempts=3, reconnect_interval="5s")
    # Two servers form no chain, even if each names the other in preparation for a failover.
    sources = _find_sources(draft)
    check_sources(draft, sources[:1] if draft.nodes == 2 else sources, draft.nodes - 1)
    _apply_synchronous_replicas(draft)
    _apply_connect_timeout(draft)
    check_replication(draft)
    if draft.has_kind("bitnami") and not draft.is_set("promotion"):  # The chart lacks repmgr.
        draft.fixed += ["promotion", "reconnect_attempts", "reconnect_interval", "monitor_interval"]
    if draft.settings.get("promotion") == "automatic":
        draft.notes.append("An old primary is assumed to be rewound when it meets the new primary.")
    elif "promotion" not in draft.overridden:
        report_failover_tools(draft, _find_failover_tools(draft), "standby")
    elif draft.setting("promotion") == "manual" and not draft.is_set("promote_at"):
        draft.ignore_replicas()


def _apply_synchronous_replicas(draft: Draft) -> None:
    """Apply the synchronous_standby_names that Bitnami's images write on their first primary.

    See repmgr_initialize in librepmgr.sh, and postgresql_initialize in libpostgresql.sh.
    """
    entry = draft.entry("num_synchronous_replicas")
    if not (entry and re.fullmatch("[1-9]", entry.value)):
        return
    method = "ANY" if draft.value("synchronous_replicas_mode").upper() == "ANY" else "FIRST"
    if draft.is_set("synchronous_standby_names"):
        return
    note = f"Bitnami's image makes commits wait for {entry.value} of the standbys."
    draft.assume(note, synchronous_standby_names=f"{method} {entry.value} (*)")
    promotes = draft.setting("promotion") == "automatic" or draft.is_set("promote_at")
    if not promotes or draft.is_set("after_promotion"):
        return
    if all(server.has_own_image for server in draft.servers):
        draft.notes.append("Your image is assumed to make a promoted standby wait too.")
        return
    draft.settings["after_promotion"] = "async"
    reason = (
        f"Bitnami's image applies the synchronous replicas of {entry.file} only to the first "
        "primary, so a later failover can lose writes unless every server's file sets "
        "synchronous_standby_names"
    )
    draft.report_for_several_faults(LATER_FAILOVER, reason)


def _count_servers(draft: Draft) -> int:
    """Count the containers, or repmgr's partners if some of them run on other hosts."""
    started = len(draft.servers)
    partners = count_listed(draft.value("partner_nodes"))
    check_member_list(draft, started, partners, "REPMGR_PARTNER_NODES")
    if started and "witness" in draft.unsafe:  # The partners may include the witness.
        return started
    return max(started, partners)


def _find_failover_tools(draft: Draft) -> list[str]:
    """Return the failover tools in the files, without repmgr if it is known to promote nobody."""
    tools = find_tools(draft, _FAILOVER_TOOLS, draft.value("shared_preload_libraries"))
    # Every repmgr.conf has a conninfo, and its failover is manual by default.
    is_manual = draft.is_set("promotion") or draft.value("conninfo")
    return [tool for tool in tools if not (tool == "repmgr" and is_manual)]


def _apply_connect_timeout(draft: Draft) -> None:
    """Give repmgrd's checks the connect_timeout of conninfo, which Bitnami's image writes there."""
    if draft.settings.get("promotion") != "automatic" and "promotion" not in draft.overridden:
        return
    conninfo, variable = draft.entry("conninfo"), draft.entry("REPMGR_CONNECT_TIMEOUT")
    option = conninfo and re.search(r"\bconnect_timeout ?= ?([^\s&]*)", conninfo.value)
    entry, seconds = (conninfo, option[1]) if option else (variable, variable and variable.value)
    if entry and seconds and re.fullmatch("[1-9][0-9]{0,5}", seconds):
        draft.apply("conninfo_timeout", f"{seconds}s", entry, "connect_timeout")
    elif entry and not draft.is_set("conninfo_timeout"):
        draft.unreadable.append("conninfo_timeout")
    elif draft.has_image("postgresql-repmgr"):
        draft.assume("Bitnami's image gives each check of the primary 5 s.", conninfo_timeout="5s")


def _is_standby(entries: Sequence[Entry]) -> bool:
    has_primary = bool(last_value(entries, "primary_conninfo"))
    return has_primary or last_value(entries, "replication_mode") == "slave"


def refusal(section: Section) -> str:
    """Return the name of a managed service if a section has one of its parameters."""
    is_managed = any(re.match(r"(?:rds|cloudsql|azure)\.", e.key) for e in section.entries)
    return "a managed service such as RDS, Cloud SQL or Azure Database" if is_managed else ""


def _read_chart(values: Cursor) -> list[Section]:
    primary, replication = values["primary"], values["replication"]
    is_replicated = values["architecture"].text == "replication"
    standbys = values["readReplicas.replicaCount"].count(1) if is_replicated else 0
    extended = primary["extendedConfiguration"]
    entries = primary["configuration"].lines(parse_conf)
    # The chart passes neither value to the image while the level is off, and the image writes the
    # level only if there are synchronous replicas (libpostgresql.sh).
    has_level = standbys and replication["synchronousCommit"].text not in ("", "off")
    is_synchronous = replication["numSynchronousReplicas"].text not in ("", "0")
    if has_level and is_synchronous:
        entries += replication["synchronousCommit"].entry("synchronous_commit")
        entries += replication["numSynchronousReplicas"].entry("num_synchronous_replicas")
    else:
        replication.mark_inactive()
    if not standbys:
        values["readReplicas"].mark_inactive()
    entries += extended.lines(parse_conf)
    section = chart_section(values, "postgresql 17.1", entries, 1 + standbys, primary)
    if has_level and not is_synchronous:
        section.notes.append("synchronousCommit has no effect without numSynchronousReplicas.")
    if primary["configuration"]:
        section.mounts.append(f"{_MOUNTED_CONF}/postgresql.conf")
    section.homes["postgresql.conf"] = extended.place("text")
    return [section]


def _read_ha_chart(values: Cursor) -> list[Section]:
    server = values["postgresql"]
    count = server["replicaCount"].count(3)
    chart = {"failover": "automatic", "reconnect_attempts": 2, "reconnect_interval": 3}
    entries = [
        *defaults("the chart", chart | {"REPMGR_CONNECT_TIMEOUT": 5}),
        *server["repmgrConnectTimeout"].entry("REPMGR_CONNECT_TIMEOUT"),
        *server["repmgrReconnectAttempts"].entry("reconnect_attempts"),
        *server["repmgrReconnectInterval"].entry("reconnect_interval"),
        *server["syncReplicationMode"].entry("synchronous_replicas_mode"),
    ]
    for key in ("repmgrConfiguration", "configuration", "extendedConf"):
        entries += server[key].lines(parse_conf)
    if server["syncReplication"].is_on():
        entries += server["syncReplication"].entry("num_synchronous_replicas", str(count - 1))
    section = chart_section(values, "postgresql-ha 16.3", entries, count, server)
    section.image = f"repmgr-{section.image}"
    if not server["lifecycleHooks"]:
        section.stop_keys.append(CHART_HOOK)
    values.loader.proxies.add("Pgpool")
    if values["witness.create"].is_on():
        section.unsafe.append("witness")
    if server["repmgrFenceOldPrimary"].is_on():
        section.unsafe.append("repmgrFenceOldPrimary")
    section.homes = {
        "postgresql.conf": server["extendedConf"].place("text"),
        "reconnect_attempts": server["repmgrReconnectAttempts"].own_place(),
        "reconnect_interval": server["repmgrReconnectInterval"].own_place(),
    }
    return [section]


def _describe_failover(draft: Draft) -> str:
    is_automatic = draft.setting("promotion") == "automatic"
    return f"{'repmgr' if is_automatic else 'no tool'} promotes a standby"


READS_PREMISE = reads_premise(
    "standby_reads", "false or true", "`pg_stat_activity` on the standbys"
)
PREMISES = (
    nodes_premise("`pg_stat_replication` on each server"),
    Premise(
        TOPOLOGY,
        "every standby streams directly from the primary",
        "`pg_stat_replication` on the primary",
        "list its standbys as in --set standbys={standbys}",
        ("standbys",),
        applies=has_several_nodes,
    ),
    Premise(
        FAILOVER,
        _describe_failover,
        "the key `failover` in `repmgr.conf` or your own failover tool",
        "pass the file of repmgr or Patroni, or use --set promotion=manual or automatic",
        ("promotion",),
        applies=has_several_nodes,
    ),
    READS_PREMISE,
)
FORMAT = ConfigFormat(
    names=r"postgres|repmgr|postgis|timescale|pgvector",
    priority=30,
    server_keys=r"(?:^wal_level|^conninfo|^repmgr_node_name|^postgresql_replication_mode)$",
    prefixes=r"postgresql|postgres|repmgr",
    publishers="postgis|timescale|pgvector",
    servers=r"pg_ctl|pg_basebackup(?=.{0,300}\s-R)|postgres(?= +-D| +-c +\w+=)",
    clients=r"psql|pg_dump",
    tools=r"pgpool|bouncer|postgrest|pgbackrest",
    parse_schema=lambda text: [],
    other_files=r"pg_(?:hba|ident)",
    not_modelled={
        **SERVER_NOT_MODELLED,
        **HARMS,
        "priority": "100",
        "location": "default",
        "primary_visibility_consensus": "false",
        **dict.fromkeys(("failover_validation_command", "child_nodes_disconnect_command")),
    },
    harmless=SERVER_HARMLESS,
    affects_outages=SERVER_AFFECTS_OUTAGES,
    affects_staleness=SERVER_AFFECTS_OUTAGES,
    data_paths="data_directory PGDATA",
    known_keys=f"{SERVER_KEYS} {_REPMGR_KEYS}",
    refused={
        r"pg.?auto.?failover": "pg_auto_failover",
        "stolon": "Stolon",
        "kubegres": "Kubegres",
        "cockroach": "CockroachDB",
        "yugabyte": "YugabyteDB",
    },
    parse=parse_conf,
    parse_output=parse_settings_table,
    find_in_code=lambda text: [*find_short_options(text), *find_subscriptions(text)],
    charts=(
        Chart(
            "postgresql",
            "Bitnami",
            _read_chart,
            (
                "readReplicas",
                "auth.postgresPassword",
                "auth.enablePostgresUser",
                "replication.synchronousCommit",
                "primary.extendedConfiguration",
            ),
            ("readReplicas.replicaCount",),
            ("replication.enabled", "replication.readReplicas", "replication.slaveReplicas"),
        ),
        Chart(
            "postgresql-?ha",
            "Bitnami",
            _read_ha_chart,
            (
                "pgpool",
                "witness",
                "postgresql.replicaCount",
                "postgresql.repmgrPassword",
                "postgresql.repmgrReconnectAttempts",
                "postgresql.repmgrReconnectInterval",
                "postgresql.syncReplication",
            ),
            ("postgresql.replicaCount", "witness.replicaCount"),
        ),
    ),
    container_homes=(("^(?!.*bitnami)", "postgresql.conf", ""),),
    refusal=refusal,
    dump="`SHOW ALL`",
    server_files=("postgresql.conf", "repmgr.conf"),
    is_replica=_is_standby,
    prepare=prepare_servers,
    spell=spell_value,
    images=(
        # See postgresql-env.sh of Bitnami's images postgresql 17 and postgresql-repmgr 15.
        Image(
            "bitnami.*repmgr",
            f"{_BITNAMI_VARIABLES}|{_REPMGR_VARIABLES}",
            is_complete=False,
            included=_INCLUDED,
        ),
        Image(
            "bitnami",
            f"{_BITNAMI_VARIABLES}|{_PLAIN_VARIABLES}",
            is_complete=False,
            included=_INCLUDED,
        ),
        Image("", "POSTGRES_INITDB_ARGS"),
    ),
    image_keys=("num_synchronous_replicas", "replication_mode"),
    complete=complete_postgres,
    premises=PREMISES,
    fold_key=fold_case_and_dashes,
    read_paths=(
        ReadPaths(  # initdb copies the sample file into the data directory.
            f"{official_image('postgres')}|postgis/postgis|pgvector/pgvector",
            r"/var/lib/postgresql/(?:data|\d+/docker)/postgresql(?:\.auto)?\.conf"
            r"|/usr/(?:local/)?share/postgresql/(?:\d+/)?postgresql\.conf\.sample",
        ),
        ReadPaths(  # See postgresql_initialize in libpostgresql.sh.
            "bitnami",
            r"(?:/opt)?/bitnami/postgresql/conf/conf\.d/[^/]+\.conf"
            r"|/bitnami/postgresql/data/postgresql\.auto\.conf",
        ),
        ReadPaths("bitnami(?!.*repmgr)", r"(?:/opt)?/bitnami/postgresql/conf/postgresql\.conf"),
        # librepmgr.sh overwrites the postgresql.conf below /bitnami/postgresql.
        ReadPaths("bitnami.*repmgr", r"/bitnami/repmgr/conf/(?:postgresql|repmgr)\.conf"),
    ),
)
