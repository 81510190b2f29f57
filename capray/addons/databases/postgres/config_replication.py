"""Check that the PostgreSQL servers have what their replication and their failover need."""

import re
from collections.abc import Sequence

from capray.addons.configs.cluster import Draft
from capray.addons.configs.effective_keys.servers import Server, list_servers

_NAMES = "synchronous_standby_names"
_APPLICATION = re.compile(r"""\bapplication_name ?= ?[\\'"]*([^\s&\\'"]*)""")


def check_replication(draft: Draft) -> None:
    """Report the keys with which a server cannot take the part that the model gives it."""
    servers = list_servers("postgres", draft)
    for key, value in (("wal_level", "minimal"), ("max_wal_senders", "0")):
        unable = [server for server in servers if server.value(key).lower() == value]
        if unable:
            draft.report(key, reason=f"a server with {key} = {value} cannot stream to standbys")
            if all(server.is_replica for server in unable):
                draft.only_after_failover.append(key)
    if draft.settings.get(_NAMES) and _NAMES not in draft.overridden:
        _check_standby_names(draft, servers)
    if draft.settings.get("promotion") == "automatic" and "promotion" not in draft.overridden:
        # repmgrd exits without its library (see "repmgrd setup and configuration" in its manual).
        libraries = [server.value("shared_preload_libraries") for server in servers]
        if any(listed and not re.search(r"repmgr|\$", listed) for listed in libraries):
            reason = "repmgrd cannot start on a server whose shared_preload_libraries lacks repmgr"
            draft.report("shared_preload_libraries", reason=reason)


def _check_standby_names(draft: Draft, servers: Sequence[Server]) -> None:
    """Report standbys whose names are not those for which the primary's commits wait.

    The model numbers the listed names, so it assumes that each of them is a standby's.
    """
    text = draft.value(_NAMES).lower()
    listed = {name.strip(' ")') for name in text.rpartition("(")[2].split(",")}
    names = [_standby_name(server) for server in servers if server.value("primary_conninfo")]
    matching = sum(name in listed or "$" in name for name in names)
    if text and "*" not in listed and matching < min(len(listed), len(names)):
        reason = f"{_NAMES} does not list the application_name of enough standbys"
        draft.report("application_name", reason=reason)


def _standby_name(server: Server) -> str:
    """Return a standby's name by the rule in the manual's entry on synchronous_standby_names."""
    conninfo = server.value("primary_conninfo")
    if option := _APPLICATION.search(conninfo):
        return option[1].lower()
    return (server.value("PGAPPNAME") or server.value("cluster_name") or "walreceiver").lower()
