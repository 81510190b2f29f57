"""Read the configuration of Patroni, and of the operators that are simulated as Patroni.

The precedence follows `_build_effective_configuration` in config.py of Patroni 4.1.

- The output of `patronictl show-config` replaces `bootstrap.dcs`, and a member's own `postgresql`
  section overrides both.
- The grace period is 300 s under Zalando's operator, and 30 s under Crunchy's and Percona's. With
  all three, a rolling restart switches over first.
"""

import re
from pathlib import Path

from capray.addons.configs.cluster import Affects, Draft
from capray.addons.configs.entries import Entry, Section, as_running, normalize
from capray.addons.configs.file_formats.loader import Loader
from capray.addons.configs.file_formats.yaml_cursor import Cursor
from capray.addons.configs.format import ConfigFormat, Image
from capray.addons.configs.premise import (
    COORDINATION,
    EFFECTIVE_SETTINGS,
    RELEASE,
    Premise,
    coordinator_options,
    has_several_nodes,
    nodes_premise,
)
from capray.addons.configs.topology import drop_entries
from capray.addons.configs.values import keys_by_name
from capray.addons.databases.cloudnativepg.config_format import CHART as CLOUDNATIVEPG_CHART
from capray.addons.databases.patroni import config_operators as operators
from capray.addons.databases.patroni.config_harms import HARMS
from capray.addons.databases.patroni.config_store import describe_store, place_store
from capray.addons.databases.postgres.config_format import (
    READS_PREMISE,
    SERVER_AFFECTS_OUTAGES,
    SERVER_HARMLESS,
    SERVER_KEYS,
    SERVER_NOT_MODELLED,
)
from capray.addons.databases.postgres.config_syntax import spell_value
from capray.policies.common.render_config_files import ConfigKey

_QUORUM_COMMIT = "quorum-commit"  # The name with which the user accepts the stand-in.
_CLUSTER_WIDE = (
    *("ttl", "loop_wait", "retry_timeout", "primary_start_timeout", "failsafe_mode"),
    *("synchronous_mode", "maximum_lag_on_failover", "replication_slots"),
)
_FIXED = {
    "zalando": "use_pg_rewind replication_slots primary_start_timeout",
    "crunchy": "use_pg_rewind",
    "cloudnativepg": "ttl loop_wait retry_timeout primary_start_timeout maximum_lag_on_failover "
    "failsafe_mode use_pg_rewind replication_slots synchronous_mode_strict",
}


def _is_member_file(section: Section) -> bool:
    return section.kind in ("file", "container") and any(
        (*entry.parents, entry.key)[0] in ("scope", "name", "bootstrap", "restapi")
        for entry in section.entries
    )


def prepare_patroni(draft: Draft) -> None:
    """Apply Patroni's precedence, and tell the clusters of containers apart.

    The output of `patronictl show-config` replaces `bootstrap.dcs`, and a member's own
    `postgresql` section overrides both.
    """
    services = [
        section for section in draft.sections if section.kind == "container" and section.nodes
    ]
    for number, section in enumerate(services):
        if inline := draft.entry("SPILO_CONFIGURATION", "PATRONI_CONFIGURATION", section=section):
            path = (*inline.place.path, inline.key) if inline.place else ()
            for entry in Cursor(inline.value, Loader(Path(inline.file)), path).document():
                is_initial = entry.parents[:1] == ("bootstrap",)
                section.entries += as_running([entry]) if is_initial else [entry]
        # If every service has several replicas, each service is a cluster of its own.
        scope = [draft.value(key, section=section) for key in ("scope", "citus_group")]
        section.cluster = str(number if all(other.nodes > 1 for other in services) else scope)
    for section in draft.sections:  # A short dynamic configuration has only PostgreSQL's keys.
        has_parameters = any(e.parents == ("postgresql", "parameters") for e in section.entries)
        if section.kind == "variables" and has_parameters:
            section.product, section.kind = "patroni", "file"
    files = [section for section in draft.sections if section.kind == "file"]
    current = [s for s in files if s.product == "patroni" and not _is_member_file(s)]
    for section in files:
        section.homes = {}  # Patroni writes postgresql.conf, and reads bootstrap.dcs only once.
        if custom := draft.value("custom_conf", section=section):
            name = custom.rpartition("/")[2]
            section.unread.append(name if re.fullmatch(r"[\w.-]{1,60}", name) else "custom_conf")
    for section in current:
        section.entries = as_running(section.entries)
    if current:
        drop_entries(draft.sections, lambda entry: entry.parents[:1] == ("bootstrap",))
    members = [section for section in draft.sections if _is_member_file(section)]
    local = [
        entry
        for section in members
        for entry in section.entries
        if entry.parents == ("postgresql", "parameters")
        or (entry.parents, entry.key) == (("postgresql",), "use_pg_rewind")
    ]
    keys, own = {entry.key for entry in local}, set(map(id, local))
    drop_entries([*members, *current], lambda entry: entry.key in keys and id(entry) not in own)
    # Patroni's postgresql.conf includes the original file first, and ALTER SYSTEM overrides both.
    draft.sections.sort(key=_precedence)


def _precedence(section: Section) -> int:
    if section.product != "postgres":
        return 1
    is_altered = any(entry.file.endswith(".auto.conf") for entry in section.entries)
    return 2 if is_altered or section.kind == "running" else 0


def _fold_key(name: str) -> str:
    """Ignore the case of PostgreSQL's parameters, but not the case of Patroni's own keys."""
    return name.lower() if normalize(name) in keys_by_name("postgres") else name


def patroni_ignores(entry: Entry, section: Section, setting: str) -> str:
    """Return why Patroni does not read a key at this place, or "" if it does."""
    if section.kind == "variables":
        return ""
    if entry.parents[:1] == ("bootstrap",) and "dcs" not in entry.parents:
        return "it is outside bootstrap.dcs, where Patroni does not read it"
    if entry.parent == "postgresql" and setting.startswith(
        ("synchronous_commit", "fsync", "wal_", "hot_")
    ):
        return "it is outside postgresql.parameters, where Patroni does not read it"
    if not setting.startswith(_CLUSTER_WIDE):
        return ""
    own_parents = ("postgresql",) if setting == "replication_slots" else ()
    if entry.parents == ("bootstrap", "dcs", *own_parents):
        return ""
    if entry.parents in ((), own_parents) and not _is_member_file(section):
        return ""
    return "it is outside bootstrap.dcs, where Patroni does not read it"


def complete_patroni(draft: Draft) -> None:
    """Count the Patroni nodes, place the consensus store, and apply the defaults of Spilo."""
    members = {entry.value for entry in draft.entries if entry.key == "name" and not entry.parents}
    is_operated = draft.has_kind(*_FIXED)
    servers = len(draft.servers) or len(members)
    # A single member's file says nothing about the others.
    place_store(draft, servers if servers > 1 or is_operated else 0, is_operated)
    has_dynamic = any(draft.is_set(setting) for setting in _CLUSTER_WIDE)
    if not (has_dynamic or is_operated):
        draft.guess(EFFECTIVE_SETTINGS, "the dynamic configuration has the defaults")
    draft.guess(RELEASE)  # An image's tag gives the version of PostgreSQL or of Spilo.
    if draft.has_image("spilo"):
        note = "The Spilo image enables use_pg_rewind, and allows a lag of 32 MB, by default."
        lag = operators.SPILO["maximum_lag_on_failover"]
        draft.assume(note, use_pg_rewind=True, maximum_lag_on_failover=lag)
    if any(draft.value("STANDBY_HOST", section=server) for server in draft.servers):
        draft.report("standby_cluster")  # See configure_spilo.py of Spilo.
    if (
        draft.value("synchronous_mode").lower() == "quorum"
        and "synchronous_mode" not in draft.overridden
    ):
        reason = "synchronous_mode: quorum is simulated as true, which waits for one chosen standby instead of any"
        draft.report_effect(_QUORUM_COMMIT, reason, Affects.OUTAGES)
        draft.pessimistic.append(_QUORUM_COMMIT)
    is_synchronous = (
        draft.settings.get("synchronous_mode") or "synchronous_mode" in draft.overridden
    )
    if draft.settings.get("synchronous_mode_strict") and not is_synchronous:
        draft.unset("synchronous_mode_strict")
        draft.notes.append("synchronous_mode_strict has no effect without synchronous_mode.")
    if any("bootstrap" in entry.parents for entry in draft.entries):
        draft.notes.append(
            "bootstrap.dcs is only the initial configuration. `patronictl show-config` prints the "
            "current configuration, which --config also reads."
        )
    draft.fixed = [name for kind in _FIXED if draft.has_kind(kind) for name in _FIXED[kind].split()]
    if "pause" in draft.not_modelled:
        draft.nearest = "The paused cluster, which does not fail over, is simulated as if resumed"
    if draft.has_kind("cloudnativepg"):
        draft.nearest = (
            "CloudNativePG is simulated as Patroni, which stops an isolated primary sooner (open "
            "connections can write for smartShutdownTimeout longer, and before 1.27 indefinitely)"
        )
        if is_synchronous:
            draft.nearest += " and waits for one chosen standby instead of any"
            draft.pessimistic.append("CloudNativePG")
        if draft.server_count > 1:
            reason = "CloudNativePG can lose more writes and fail over later than Patroni"
            draft.report("CloudNativePG", reason=reason)


def _spell(key: ConfigKey, text: str) -> str | None:
    return text if key.setting.startswith(_CLUSTER_WIDE) else spell_value(key, text)


PREMISES = (
    nodes_premise("`patronictl list`"),
    Premise(
        COORDINATION,
        describe_store,
        "`etcdctl member list` or your store's equivalent",
        "list the members' nodes as in --set etcd=0,1,2, where a number after the servers' adds a node",
        ("etcd",),
        applies=has_several_nodes,
        options=coordinator_options("etcd"),
    ),
    READS_PREMISE,
    Premise(
        RELEASE,
        "the servers behave like Patroni {version}",
        "`patronictl version CLUSTER`",
        "choose the nearer model with --set version=3.0.2 or 4.1.5",
        ("version",),
    ),
)
FORMAT = ConfigFormat(
    names=r"patroni|spilo|acid\.zalan|crunchydata",
    priority=90,
    server_keys=r"^patroni_configuration$|^patroni_(?:name|scope)|^spilo_|bootstrap_dcs|loop_wait$|^restapi_listen"
    r"|^(?:synchronous_mode|maximum_lag_on_failover|postgresql_use_slots)$",
    prefixes=r"patroni_postgresql|patroni|postgresql|postgres",
    publishers="zalando|acid",
    servers="patroni",
    is_yaml=True,
    not_modelled={
        **SERVER_NOT_MODELLED,
        **HARMS,
        **dict.fromkeys(("nofailover", "nosync", "nostream", "check_timeline", "pause"), "false"),
        **dict.fromkeys(("failover_priority", "synchronous_node_count"), "1"),
        "watchdog.mode": "off",
        "synchronous_standby_names": "",
        **dict.fromkeys(("standby_cluster", "citus", "replicatefrom")),
    },
    harmless=f"{SERVER_HARMLESS} watchdog.mode synchronous_node_count check_timeline",
    affects_outages=(*SERVER_AFFECTS_OUTAGES, "synchronous_node_count", "check_timeline"),
    affects_staleness=SERVER_AFFECTS_OUTAGES,
    data_paths="data_dir data_directory PGDATA",
    known_keys=f"""{SERVER_KEYS} scope namespace name listen connect_address host hosts data_dir
        bin_dir pgpass username password encoding noloadbalance clonefrom""",
    manages=("postgres", "etcd", "zookeeper"),
    refused={r"stackgres": "StackGres"},
    resources={
        "acid.zalan.do/postgresql": operators.read_zalando,
        "postgres-operator.crunchydata.com/PostgresCluster": operators.read_crunchy,
        "pgv2.percona.com/PerconaPGCluster": operators.read_crunchy,
        "postgresql.cnpg.io/Cluster": operators.read_cloudnativepg,
    },
    companions=r"zalan\.do/postgresteam|crunchydata\.com/pgadmin|percona\.com/perconapgbackup",
    charts=(CLOUDNATIVEPG_CHART._replace(read=operators.read_cloudnativepg_chart),),
    dump="`patronictl show-config`",
    prepare=prepare_patroni,
    ignores=patroni_ignores,
    spell=_spell,
    images=(Image("spilo", is_complete=False),),
    complete=complete_patroni,
    premises=PREMISES,
    sizes=("spec.numberOfInstances", "spec.instances", "spec.instances.replicas"),
    fold_key=_fold_key,
)
