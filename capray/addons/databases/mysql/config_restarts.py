"""Check that a restarted MySQL server still has the values that a script gives it.

A restart discards the values of `SET GLOBAL`, and keeps those of the option files and of
`SET PERSIST` (observed on 8.4.2). The values of `SET PERSIST_ONLY` apply only after a restart (manual,
"Persisted System Variables"). The simulated servers have the same settings before and after.
"""

from collections.abc import Sequence
from pathlib import PurePosixPath

from capray.addons.configs.cluster import Draft
from capray.addons.configs.effective_keys.servers import Server, list_servers, meaning_of
from capray.addons.configs.entries import Entry, Section, last_value, normalize
from capray.addons.configs.products import formats
from capray.addons.configs.topology import image_version
from capray.addons.configs.values import is_same_value, keys_by_name, parse_boolean
from capray.addons.databases.mysql.config_replication import GROUP_NAME, REPLICA_SWITCH
from capray.addons.databases.mysql.config_semisync import SOURCE_SWITCH
from capray.common.theme import join_names

# These variables select a kind of replication, and so have no setting with a default of its own.
_DEFAULTS = {
    SOURCE_SWITCH: "OFF",
    REPLICA_SWITCH: "OFF",
    (GROUP_NAME,): "",
    ("group_replication_single_primary_mode",): "ON",
}


def servers_at_start(draft: Draft) -> list[Server]:
    """Return the servers with only the sections that are known to apply after a restart.

    The output of a running server does not say where its values come from, so it counts only if
    there is no other section.
    """
    servers = []
    for server in list_servers("mysql", draft):
        lasting = [one for one in server.sections if not _is_transient(draft, one)]
        files = [one for one in lasting if not _is_output(one)]
        has_files = any(section.entries for section in files)
        servers.append(Server(files if has_files else lasting, server.is_replica))
    return servers


def report_transient_values(draft: Draft) -> None:
    """Report each variable to which `SET GLOBAL` gives another value than a restart does."""
    scripts = [section for section in draft.sections if _is_transient(draft, section)]
    reason = (
        "a restart discards what {file} gives to {keys} with SET GLOBAL, so use SET PERSIST or an "
        "option file instead"
    )
    if scripts:
        _report_changes(draft, scripts, servers_at_start(draft), reason)


def report_deferred_values(draft: Draft) -> None:
    """Report each variable to which `SET PERSIST_ONLY` gives another value than the running one."""
    scripts = [section for section in draft.sections if section.lifetime == "deferred"]
    reason = (
        "what {file} gives to {keys} with SET PERSIST_ONLY applies only after a restart, so use "
        "SET PERSIST or an option file instead"
    )
    if scripts:
        running = [
            Server(
                [one for one in server.sections if one.lifetime != "deferred"], server.is_replica
            )
            for server in list_servers("mysql", draft)
        ]
        _report_changes(draft, scripts, running, reason)


def _report_changes(
    draft: Draft, scripts: Sequence[Section], servers: Sequence[Server], reason: str
) -> None:
    """Report the variables in which `scripts` differ from `servers`. `reason` is a template."""
    final = {entry.names[0]: entry for script in scripts for entry in script.entries}
    changed: dict[str, list[str]] = {}  # The keys by the name of their script.
    for name, entry in final.items():
        keys = keys_by_name("mysql").get(name, [])
        if not draft.overridden.isdisjoint(key.setting for key in keys):
            continue
        if key := _key_that_changes(draft, entry, servers):
            changed.setdefault(entry.file, []).append(key)
    for file, names in changed.items():
        clause = reason.format(file=file, keys=join_names(names))
        for key in names:
            draft.report(key, key not in formats()["mysql"].harmless.split(), clause)


def _key_that_changes(draft: Draft, entry: Entry, servers: Sequence[Server]) -> str:
    """Return the name of a statement's variable if it matters and differs on `servers`, or ""."""
    for names, default in _DEFAULTS.items():
        if key := next((name for name in names if normalize(name) == entry.names[0]), ""):
            kept = [is_same_value(one.value(*names) or default, entry.value) for one in servers]
            if names == SOURCE_SWITCH and parse_boolean(entry.value):  # Only the source needs it.
                return "" if any(kept) else key
            return "" if all(kept) else key
    index = keys_by_name("mysql")
    if not (keys := index.get(entry.names[0])):
        return ""
    spellings = [name for name in index if index[name] is keys]
    values = [server.value(*spellings) or None for server in servers]
    if None in values and _may_have_older_default(draft, keys[0].name):
        return keys[0].name
    meanings = {meaning_of("mysql", keys, value) for value in (entry.value, *values)}
    return keys[0].name if len(meanings) > 1 else ""


def _may_have_older_default(draft: Draft, key: str) -> bool:
    """Return whether the image's version may have another default for a key than the policy has."""
    version = image_version(draft)
    return (5, 0) <= version < (5, 7) or (key.startswith("group_") and (5,) <= version < (8, 4))


def _is_transient(draft: Draft, section: Section) -> bool:
    """Return whether a section has statements of `SET GLOBAL` that do not run at each start."""
    if section.lifetime != "transient":
        return False
    init_file = PurePosixPath(last_value(draft.entries, "init_file")).name
    return any(entry.file != init_file for entry in section.entries)


def _is_output(section: Section) -> bool:
    is_persisted = any(entry.file.endswith("auto.cnf") for entry in section.entries)
    return section.kind == "running" and not is_persisted
