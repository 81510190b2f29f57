"""Check that every MySQL server has what its kind of replication needs.

Semisynchronous replication has a plugin and a switch for each side. A replica without its switch
never registers for acknowledgements (repl_semi_slave_request_dump in the replica's plugin). The
first commit then times out, and the source stays asynchronous (commitTrx in semisync_source.cc).
"""

from collections.abc import Sequence

from capray.addons.configs.cluster import Draft
from capray.addons.configs.contradictions import check_cluster_names
from capray.addons.configs.effective_keys.servers import Server, list_servers
from capray.addons.configs.entries import last_entry
from capray.addons.configs.values import parse_boolean
from capray.addons.databases.mysql.config_semisync import (
    SOURCE_SWITCH,
    report_unacknowledged_source,
)

REPLICA_SWITCH = ("rpl_semi_sync_replica_enabled", "rpl_semi_sync_slave_enabled")
GROUP_NAME = "group_replication_group_name"


def check_replication(draft: Draft) -> None:
    """Switch off or report the replication that only some of the servers are configured for."""
    servers = list_servers("mysql", draft)
    mode = draft.settings.get("replication")
    if mode == "group":
        names = [server.value(GROUP_NAME).lower() for server in servers]
        check_cluster_names(draft, names, GROUP_NAME)
    elif mode == "semisync":
        _check_replica_switch(draft, servers)
        _check_plugins(draft, servers)


def check_binary_logs(draft: Draft, is_group: bool) -> None:
    """Report the servers without a binary log, which every kind of replication needs."""
    servers = list_servers("mysql", draft)
    unlogged = [one for one in servers if one.value("log_bin").upper() == "OFF"]
    if unlogged:
        draft.report("log_bin", reason="a server without a binary log cannot be a source")
        if not is_group and all(server.is_replica for server in unlogged):
            draft.only_after_failover.append("log_bin")


def _check_replica_switch(draft: Draft, servers: Sequence[Server]) -> None:
    """Simulate asynchronous replication if no replica acknowledges, and report any other gap."""
    entry = draft.entry(*REPLICA_SWITCH)
    key = REPLICA_SWITCH[1] if draft.value(SOURCE_SWITCH[1]) else REPLICA_SWITCH[0]
    primaries = [server for server in servers if not server.is_replica]
    has_known_source = len(primaries) == 1 < len(servers)
    replicas = [one for one in servers if one.is_replica or not has_known_source]
    switches = {parse_boolean(server.value(*REPLICA_SWITCH)) for server in replicas}
    if entry and switches == {False} and not _describes_only_source(draft, servers):
        draft.apply("replication", "async", entry, key)
        draft.notes.append(f"Replication is asynchronous, because {key} is off on the replicas.")
        report_unacknowledged_source(draft)
    elif switches != {True}:
        draft.report(key, reason=f"the files do not switch on {key} for every replica")
    elif has_known_source and not parse_boolean(primaries[0].value(*REPLICA_SWITCH)):
        draft.report(key, reason=f"the source lacks {key}, which it needs after a failover")
        draft.only_after_failover.append(key)


def _describes_only_source(draft: Draft, servers: Sequence[Server]) -> bool:
    """Return whether the files belong to one server, and say nothing about its replicas."""
    if len(servers) > 1 or servers[0].is_replica or len(draft.servers) > 1:
        return False
    return draft.has_kind("running") or bool(draft.value("server_id"))


def _check_plugins(draft: Draft, servers: Sequence[Server]) -> None:
    """Report a switch with the prefix `loose` if the files do not load the switch's plugin.

    Without that prefix, a server that lacks the plugin does not start, so the plugin must exist.
    """
    for server in servers:
        plugins = " ".join(e.value for e in server.entries if e.names[0].startswith("pluginload"))
        for names in (SOURCE_SWITCH, REPLICA_SWITCH):
            # A file for several versions has both generations of names, and one suffices.
            missing = {
                name: _missing_plugin(server, name, plugins)
                for name in names
                if parse_boolean(server.value(name))
            }
            if missing and all(missing.values()):
                key, plugin = min(missing.items())
                reason = f"loose_{key} has no effect unless the plugin {plugin} is installed"
                draft.report(plugin, reason=reason)


def _missing_plugin(server: Server, key: str, plugins: str) -> str:
    """Return the plugin that the switch `key` needs and that may be absent, or ""."""
    switch = last_entry(server.entries, key)
    is_loose = switch and switch.place and switch.place.key.lower().startswith("loose")
    plugin = f"semisync_{key.split('_')[3]}"
    return plugin if is_loose and plugin not in plugins else ""
