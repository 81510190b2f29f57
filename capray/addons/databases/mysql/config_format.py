"""Read the configuration of MySQL, and refuse its relatives that replicate in other ways.

- Only server groups such as `[mysqld]` apply. capray follows `!include` and `!includedir`. An image
  of version 8.0 selects that version's defaults.
- Replication needs a binary log, and all members of a group need the same
  `group_replication_group_name`. Semisynchronous replication needs `rpl_semi_sync_replica_enabled`,
  and is asynchronous if no replica enables it. Options with the prefix `loose` also need their
  plugin loaded.
- If the files have a replication group, but also a failover tool or replication from a source, the
  answer is unconfirmed until you choose one with `--set replication`.
- `SET GLOBAL` in `/docker-entrypoint-initdb.d` has no effect, because the image restarts MySQL
  after those scripts. `SET PERSIST` and `SET PERSIST_ONLY` there apply to each server that mounts
  the script.
- In any other script, `SET GLOBAL` lasts until the next restart, and `SET PERSIST_ONLY` applies
  only from then on. If a restart would change a value, or if a script has `RESET PERSIST`, the
  answer is unconfirmed, so use `SET PERSIST` or an option file. A script that `init_file` names
  runs at each start, and its values count. `SHOW VARIABLES` does not say which values last, so
  capray assumes that all of them do.
- The official image has no environment variables for the modelled settings. It reads `/etc/my.cnf`,
  `/etc/mysql/my.cnf` and `/etc/mysql/conf.d/*.cnf`, and in version 5 also `mysql.conf.d`. Your own
  `/etc/my.cnf` replaces the includes, and `--defaults-file` replaces all these files.
- Oracle's image `mysql/mysql-server` reads `/etc/my.cnf` and `/etc/mysql/my.cnf`. Bitnami's reads
  `my.cnf` and `my_custom.cnf` in `/opt/bitnami/mysql/conf`.
- Bitnami's image and chart make a replica try to reconnect every 10 s, so with the default of 10
  attempts it gives up after 100 s. `SOURCE_CONNECT_RETRY` and `SOURCE_RETRY_COUNT` apply wherever a
  script gives them a literal value.
- The grace period is 120 s under Oracle's operator and 600 s under Percona's. Their hooks are not
  simulated.
"""

import re
from collections.abc import Sequence

from capray.addons.configs.cluster import Draft
from capray.addons.configs.contradictions import (
    check_sources,
    find_tools,
    report_failover_tools,
)
from capray.addons.configs.entries import Entry, Section, last_value
from capray.addons.configs.format import (
    Chart,
    ConfigFormat,
    Image,
    ReadPaths,
    official_image,
)
from capray.addons.configs.premise import RELEASE, TOPOLOGY
from capray.addons.configs.topology import (
    container_entries,
    count_listed,
    drop_container,
    drop_entries,
    is_referred_to,
    parse_version,
    separate_unlinked_servers,
    unconfigured_servers,
)
from capray.addons.configs.values import parse_boolean
from capray.addons.databases.mysql import config_deployments as deployments
from capray.addons.databases.mysql import config_orchestrator as orchestrator
from capray.addons.databases.mysql.config_harms import HARMS
from capray.addons.databases.mysql.config_premises import PREMISES, has_failover, has_replicas
from capray.addons.databases.mysql.config_replication import (
    REPLICA_SWITCH,
    check_binary_logs,
    check_replication,
)
from capray.addons.databases.mysql.config_restarts import (
    report_deferred_values,
    report_transient_values,
)
from capray.addons.databases.mysql.config_semisync import (
    SOURCE_SWITCH,
    report_later_failovers,
    report_unacknowledged_source,
    separate_source_switch,
)
from capray.addons.databases.mysql.config_syntax import (
    find_statements,
    parse_options,
    parse_variables,
    spell_number,
    without_modifiers,
)

_REPLICATION = r"replica|slave|secondary|server.id|relay.log|gtid|semi.sync|router|source_host"
_MARIADB_KEY = re.compile(r"(?i)aria_|gtid.(?:domain.id|strict.mode)|mariadb")
_FAILOVER_TOOLS = {
    "Orchestrator": "orchestrator",
    "MHA": r"(?<![a-z])mha(?![a-z])|masterha",
    "replication-manager": "replication.manager",
    "mysqlfailover": "mysqlfailover",
    "Pacemaker": "pacemaker",
}
_OFFICIAL = official_image("mysql")
_ONE_FILE = "--defaults-file|--no-defaults"
# See the Dockerfiles of docker-library/mysql up to 7f30fdb0. Oracle's images include no directory.
_READ_PATHS = (
    ReadPaths(
        rf"{_OFFICIAL}|\bmysql/(?:mysql|community)-server",
        r"(?:/etc/|/etc/mysql/|/usr/etc/|.*/\.)my\.cnf",
        _ONE_FILE,
    ),
    ReadPaths(_OFFICIAL, r"/etc/mysql/conf\.d/[^/]+\.cnf", rf"{_ONE_FILE}|/etc/my\.cnf(?!\S)"),
    # The older images, which are based on Debian, do not have their includes in /etc/my.cnf.
    ReadPaths(
        rf"{_OFFICIAL}(?:[5$]|8\.0\.[12]|.*(?:debian|bookworm))",
        r"/etc/mysql/conf\.d/[^/]+\.cnf",
        _ONE_FILE,
    ),
    ReadPaths(rf"{_OFFICIAL}[5$]", r"/etc/mysql/(?:mysql|mysql\.conf\.d/[^/]+)\.cnf", _ONE_FILE),
    # See mysql_initialize in libmysql.sh.
    ReadPaths("bitnami", r"/opt/bitnami/mysql/conf/(?:my|(?:bitnami/)?my_custom)\.cnf"),
)


def refusal(section: Section) -> str:
    """Return the name of the product that a section's keys reveal, unless it is modelled."""
    entries = list(map(without_modifiers, section.entries))
    provider = last_value(entries, "wsrep_provider", "wsrep_cluster_address").lower()
    if provider not in ("", "none") and parse_boolean(last_value(entries, "wsrep_on")) is not False:
        return "Galera"
    if "mariadb" in last_value(entries, "version", "version_comment").lower() or any(
        _MARIADB_KEY.match(word) for entry in entries for word in (entry.key, *entry.parents)
    ):
        return "MariaDB"
    if any(re.match("aurora_|rds_|cloudsql_", entry.key) for entry in entries):
        return "a managed service such as RDS, Aurora or Cloud SQL"
    if parse_boolean(last_value(entries, "ndbcluster")) or last_value(entries, "ndb_connectstring"):
        return "NDB Cluster"
    if parse_boolean(last_value(entries, "group_replication_single_primary_mode")) is False:
        return "multi-primary Group Replication"
    return ""


def prepare_mysql(draft: Draft) -> None:
    """Resolve the prefixes of options, and drop the options that do not select a mode."""
    for section in draft.sections:
        section.entries = list(map(without_modifiers, section.entries))
    _drop_unrelated_servers(draft)
    separate_unlinked_servers(draft, "|".join([_REPLICATION, *_FAILOVER_TOOLS.values()]))
    # A group needs a name. If only the plugin is loaded, a script may set the name later.
    if not _has_group_plugin(draft):
        drop_entries(draft.sections, lambda e: e.names[0] == "groupreplicationsingleprimarymode")


def _drop_unrelated_servers(draft: Draft) -> None:
    """Drop the servers without options for replication, such as Orchestrator's own database.

    A source with the default options can have replicas, so a server stays unless the others show
    that it cannot be their source.
    """
    plain = unconfigured_servers(draft, _REPLICATION)
    configured = [one for one in draft.servers if all(one is not other for other in plain)]
    if not plain or len(configured) < 2:
        return
    options = [container_entries(draft, server) for server in configured]
    roles = set(map(_is_replica, options))
    # The default server_id is 1, which must be unique, and GTIDs are off by default.
    has_source = roles == {True, False} or any(
        last_value(own, "server_id") == "1" or parse_boolean(last_value(own, "gtid_mode"))
        for own in options
    )
    for server in plain:
        is_backend = "orchestrator" in draft.value("MYSQL_DATABASE", section=server).lower()
        is_backend = is_backend or draft.value(orchestrator.BACKEND_HOST) == server.container.name
        may_be_set = is_referred_to(server, configured) or any(
            last_value(one.entries, "server_id") for one in draft.sections if one.kind == "code"
        )
        if is_backend or (has_source and not may_be_set):
            drop_container(draft, server, "it lacks the other servers' options for replication")


def _has_group_plugin(draft: Draft) -> bool:
    plugins = (entry for entry in draft.entries if entry.names[0].startswith("pluginload"))
    return any("group_replication" in entry.value for entry in plugins)


def _separate_roles(draft: Draft) -> None:
    """Report the values that a restart changes, and then separate the source's semisync switch.

    The report comes first, because the separation can move the switch out of its script's section.
    """
    report_transient_values(draft)
    report_deferred_values(draft)
    separate_source_switch(draft)


def complete_mysql(draft: Draft) -> None:
    """Count the MySQL servers by containers or group seeds, and recognize Group Replication."""
    name = draft.entry("group_replication_group_name")
    seeds = count_listed(draft.value("group_replication_group_seeds")) if name else 0
    ids = {draft.value("server_id", section=section) for section in draft.sections} - {""}
    count = max(len(draft.servers), seeds) or (len(ids) if len(ids) > 1 else 0)
    draft.set_nodes(count)
    if "replication" not in draft.overridden:
        _decide_replication(draft, name)
        if draft.nodes > 1:
            check_replication(draft)
        elif draft.settings.get("replication") == "semisync":
            report_unacknowledged_source(draft)
    is_group = draft.overrides.get("replication", draft.settings.get("replication")) == "group"
    if draft.nodes > 1:
        check_binary_logs(draft, is_group)
    if not is_group:
        check_sources(draft, _find_sources(draft), draft.nodes - 1)
    elif draft.has_kind("operator"):  # The operator starts the group itself.
        draft.settle(TOPOLOGY)
    _apply_version(draft, is_group)
    is_bitnami = draft.has_kind("bitnami") or (
        draft.has_image("bitnami") and draft.value("replication_mode")
    )
    if is_bitnami and has_replicas(draft):  # See mysql_configure_replication in libmysql.sh.
        note = "Bitnami's image makes a replica try to reconnect every 10 s."
        draft.assume(note, source_connect_retry="10s")
    if draft.value("innodb_flush_method").lower() in ("nosync", "littlesync"):
        draft.report("innodb_flush_method")
    if draft.value("sync_relay_log") == "1":  # This is safer than the default.
        draft.unsafe = [key for key in draft.unsafe if key != "sync_relay_log"]
    if has_replicas(draft):
        _decide_failover(draft)


def _find_sources(draft: Draft) -> list[Entry]:
    """Return the entries that give the address of a replica's source, also as Bitnami's variable."""
    return [
        entry
        for section in draft.sections
        for entry in section.entries
        if entry.value and entry.names[1] in ("sourcehost", "masterhost")
        if last_value(section.entries, "replication_mode") != "master"
    ]


def _decide_replication(draft: Draft, name: Entry | None) -> None:
    """Choose between a group and a source with replicas, and report signs of both.

    `name` is the entry with the group's name, if the files have one.
    """
    has_router = any(re.search("mysql.?router", section.hints) for section in draft.sections)
    if not (name or (draft.nodes > 1 and (has_router or _has_group_plugin(draft)))):
        return
    switch = draft.entry(*SOURCE_SWITCH)
    is_semisync = switch and parse_boolean(switch.value)
    signs = ["semisynchronous replication"] if is_semisync else _signs_of_a_source(draft)
    if signs:
        reason = f"the files mention both a replication group and {signs[0]}"
        draft.report("group_replication_group_name", reason=reason)
        draft.disputed_settings.add("replication")
    is_idle = parse_boolean(draft.value("group_replication_start_on_boot")) is False
    if switch and is_semisync:
        if draft.settings.get("replication") != "semisync":
            draft.apply("replication", "semisync", switch, "rpl_semi_sync_source_enabled")
        draft.guess(TOPOLOGY, "the group is not started")
    elif signs and (is_idle or not name):
        draft.unset("replication")
        draft.guess(TOPOLOGY, "the group is not started")
    elif name:
        draft.apply("replication", "group", name, "group_replication_group_name")
    else:
        draft.settings["replication"] = "group"


def _signs_of_a_source(draft: Draft) -> list[str]:
    """Return what suggests that the servers replicate from a source, and not in a group."""
    if draft.has_kind("operator"):  # The operator starts the group itself.
        return []
    has_source = draft.value("source_host", "master_host", "replication_mode")
    return ["asynchronous replication"] if has_source else find_tools(draft, _FAILOVER_TOOLS)


def _decide_failover(draft: Draft) -> None:
    """Simulate Orchestrator, or else assume that no replica is promoted and report any other tool."""
    orchestrator.apply_orchestrator(draft)
    tools = find_tools(draft, _FAILOVER_TOOLS)
    if orchestrator.is_recovery_off(draft):
        tools.remove(orchestrator.NAME)
    if has_failover(draft):
        report_later_failovers(draft)
        if orchestrator.NAME in tools or draft.has_kind("orchestrator"):
            orchestrator.report_recovery_block(draft)
        return
    report_failover_tools(draft, [] if draft.is_set("promote_after") else tools, "replica")


def _is_replica(entries: Sequence[Entry]) -> bool:
    is_read_only = parse_boolean(last_value(entries, "read_only", "super_read_only"))
    return bool(is_read_only) or last_value(entries, "replication_mode") == "slave"


def _apply_version(draft: Draft, is_group: bool) -> None:
    """Apply the defaults that differ before MySQL 8.4.

    Members wait before an expulsion and rejoin by themselves only since 8.0.21 (manual 8.0, "Expel
    Timeout").
    """
    reported = parse_version(f"mysql:{draft.value('version')}")
    version = draft.version
    if len(reported) == 3:
        version = reported
        draft.settle(RELEASE)
    if len(version) < 2:  # The tag 8 stands for 8.4.
        version = (5, 7) if version == (5,) else ()
    if not version and draft.value("query_cache_size", "query_cache_type", "query_cache_limit"):
        version = (5, 7)  # Version 8.0 removed the query cache.
    draft.version = version
    if not version or version >= (8, 4):
        return
    note = f"The defaults are those of MySQL {version[0]}.{version[1]}."
    if draft.is_older_than(5, 7, 2) and draft.settings.get("replication") == "semisync":
        # Version 5.7.2 added rpl_semi_sync_master_wait_point, whose default is AFTER_SYNC.
        draft.assume(note, rpl_semi_sync_source_wait_point="AFTER_COMMIT")
    if draft.is_older_than(5, 7, 7):  # See "Replication Defaults in MySQL-5.7.7" in the MySQL blog.
        draft.assume(note, sync_binlog=0)
        draft.guess(RELEASE, "the other defaults, such as slave_net_timeout, are those since 5.7.7")
    if is_group:
        action = "READ_ONLY"
        draft.assume(
            note,
            group_replication_consistency="EVENTUAL",
            group_replication_exit_state_action=action,
        )
        if draft.is_older_than(8, 0, 21):
            draft.assume(
                note,
                group_replication_member_expel_timeout="0s",
                group_replication_autorejoin_tries=0,
            )
    elif draft.nodes > 1 and version < (8, 1):
        draft.assume(note, source_retry_count=86_400)


FORMAT = ConfigFormat(
    names=r"mysql|^my[\w.-]*\.cnf|^percona(?:-server)?$",
    priority=40,
    server_keys=r"(?:gtid_mode|log_bin|semi_sync_\w+_enabled|group_replication_group_name)$"
    r"|^(?:mysqld|galera|mariadbd?)_(?!exporter)|^wsrep_",
    prefixes="mysql",
    publishers="mysql|percona",
    servers="mysqld",
    clients="mysqlsh|mysqlrouter",
    tools="router|orchestrator",
    not_modelled={
        **HARMS,
        "rpl_semi_sync_source_wait_no_replica": "on",
        "rpl_semi_sync_master_wait_no_slave": "on",
        "group_replication_member_weight": "50",
        "group_replication_bootstrap_group": "off",
        "gtid_mode": "on",
        "innodb_doublewrite": "on",
        "sync_relay_log": "10000",
        "default_storage_engine": "innodb",
        **dict.fromkeys(("source_delay", "master_delay"), "0"),
        **dict.fromkeys(("replica_skip_errors", "slave_skip_errors"), "off"),
        **dict.fromkeys(("binlog_do_db", "binlog_ignore_db")),
        **dict.fromkeys(("replicate_do_db", "replicate_ignore_db")),
        **dict.fromkeys(("replicate_do_table", "replicate_wild_do_table")),
    },
    harmless="group_replication_member_weight gtid_mode max_connections transaction_isolation "
    "wait_timeout innodb_lock_wait_timeout",
    affects_outages=("max_connections", "wait_timeout", "innodb_lock_wait_timeout"),
    data_paths="datadir innodb_data_home_dir innodb_doublewrite_dir innodb_log_group_home_dir "
    "innodb_undo_directory log_bin relay_log",
    known_keys="""server_id port socket datadir basedir tmpdir pid_file user bind_address log_bin
        log_error binlog_format binlog_checksum expire_logs_days max_binlog_size relay_log
        enforce_gtid_consistency report_host plugin_load plugin_load_add character_set_server
        collation_server skip_name_resolve host_cache_size max_allowed_packet sql_mode slow_query_log
        long_query_time default_authentication_plugin table_open_cache
        innodb_buffer_pool_size innodb_log_file_size innodb_file_per_table innodb_flush_method
        rpl_semi_sync_replica_enabled rpl_semi_sync_slave_enabled group_replication_local_address
        root_password""",
    refused={
        r"galera|xtradb|pxc": "Galera",
        r"mariadb": "MariaDB",
        r"mysql-cluster$|\bndb": "NDB Cluster",
        r"vitess": "Vitess",
        r"tidb": "TiDB",
    },
    refusal=refusal,
    parse=parse_options,
    parse_output=parse_variables,
    parse_schema=lambda text: [],
    find_in_code=lambda text: orchestrator.parse_orchestrator(text) or find_statements(text),
    resources={
        "mysql.oracle.com/InnoDBCluster": deployments.read_innodb_cluster,
        "ps.percona.com/PerconaServerMySQL": deployments.read_percona,
    },
    companions=r"mysql\.oracle\.com/mysqlbackup|percona\.com/perconaservermysql(?:backup|restore)",
    charts=(
        Chart(
            "mysql",
            "Bitnami",
            deployments.read_bitnami_chart,
            ("secondary", "primary.configuration", "auth.rootPassword", "architecture"),
            ("secondary.replicaCount",),
            ("replication", "slave", "master"),
        ),
        Chart(
            "mysql-innodbcluster",
            "Oracle",
            deployments.read_innodb_cluster_chart,
            ("serverInstances", "routerInstances", "credentials.root", "serverConfig"),
            ("serverInstances",),
        ),
    ),
    container_homes=(("^(?!.*bitnami)", "my.cnf", ""),),
    dump="`SHOW VARIABLES`",
    server_files=("my.cnf",),
    identity=("server_id",),
    is_replica=_is_replica,
    prepare=prepare_mysql,
    spell=spell_number,
    images=(
        Image("bitnami", "MYSQL_EXTRA_FLAGS|MYSQL_REPLICATION_MODE", is_complete=False),
        Image(""),
    ),
    proxies={"MySQL Router": "(?:mysql|community).?router"},
    image_keys=("replication_mode",),
    complete=complete_mysql,
    premises=PREMISES,
    sizes=("spec.instances", "spec.mysql.size"),
    derived_keys=(*REPLICA_SWITCH, *(f"loose_{name}" for name in REPLICA_SWITCH)),
    fold_key=lambda name: name.replace("-", "_"),  # See getopt_compare_strings in my_getopt.cc.
    read_paths=_READ_PATHS,
    separate_roles=_separate_roles,
)
