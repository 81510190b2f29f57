"""Check which servers have the source's switch of semisynchronous replication.

The plugin waits after every commit that reaches the binary log, even in a replica's applier
(commitTrx in semisync_source.cc, and observed on 8.4.2). Nobody acknowledges a replica, so a replica
with that switch stalls for the whole timeout after each start. The model gives the switch to
whichever server is the source, whereas a real failover tool has to move it.
"""

from collections.abc import Mapping, Sequence

from capray.addons.configs.cluster import LATER_FAILOVER, Draft
from capray.addons.configs.effective_keys.servers import Server, list_servers, meaning_of
from capray.addons.configs.entries import Section, last_entry, last_value, normalize
from capray.addons.configs.topology import drop_entries, image_version
from capray.addons.configs.values import keys_by_name, parse_boolean
from capray.errors import InputError, duration_us
from capray.replica import SECOND

SOURCE_SWITCH = ("rpl_semi_sync_source_enabled", "rpl_semi_sync_master_enabled")
_TIMEOUT = ("rpl_semi_sync_source_timeout", "rpl_semi_sync_master_timeout")
_DEFAULT_TIMEOUT_US = 10 * SECOND
_STALL = "semisync-stall"  # The name with which the user accepts a wait that nobody ends.
_ONLY_SOURCE = "only the source"  # The role of the section with a switch that no replica has.


def has_long_timeout(settings: Mapping[str, object]) -> bool:
    """Return whether capray's `settings` give a longer timeout than the default."""
    text = str(settings.get(f"{_TIMEOUT[0]}_us") or settings.get(_TIMEOUT[0]) or 0)
    try:
        return duration_us(int(text) if text.isdecimal() else text) > _DEFAULT_TIMEOUT_US
    except InputError:  # The value is a placeholder, or is too large for a duration.
        return True


def separate_source_switch(draft: Draft) -> None:
    """Report the replicas that have the source's switch, or else apply the source's value alone."""
    if draft.nodes == 1 or not draft.value(*SOURCE_SWITCH):
        return
    servers = list_servers("mysql", draft)
    # A script, or the output of one writable server, is taken to be the source's.
    of_source = [section for section in draft.sections if section.kind == "code"]
    outputs = [section for section in draft.sections if section.kind == "running"]
    if len(outputs) == 1 and not parse_boolean(last_value(outputs[0].entries, "read_only")):
        of_source += outputs
    own = [
        Server([s for s in one.sections if s not in of_source], one.is_replica) for one in servers
    ]
    holders = [server for server in own if parse_boolean(server.value(*SOURCE_SWITCH))]
    writable = [server for server in holders if not server.is_replica]
    if len(writable) == 1 and _is_one_server(draft, writable[0], own):
        holders.remove(writable[0])
        of_source = [*writable[0].sections, *of_source]
    switch = last_entry(Server(of_source, False).entries, *SOURCE_SWITCH)
    if holders:
        _check_replicas(draft, holders)
    elif switch and parse_boolean(switch.value):
        names = set(map(normalize, SOURCE_SWITCH))
        drop_entries(draft.sections, lambda entry: names.intersection(entry.names))
        draft.sections.append(Section([switch], "mysql", role=_ONLY_SOURCE, kind="code"))


def _is_one_server(draft: Draft, server: Server, servers: Sequence[Server]) -> bool:
    """Return whether a configuration belongs to a single server, so that no replica shares it."""
    if len(servers) == 1:
        return len(draft.servers) == 1 and not draft.nodes
    scaled = [section for section in server.sections if section.nodes > 1]
    return all(section in other.sections for section in scaled for other in servers)


def _check_replicas(draft: Draft, replicas: Sequence[Server]) -> None:
    """Record where replicas get the source's switch, and report those that stall for long."""
    places = draft.peers.setdefault(SOURCE_SWITCH[0], [])
    keys = keys_by_name("mysql")[normalize(_TIMEOUT[0])]
    for server in replicas:
        switch = last_entry(server.entries, *SOURCE_SWITCH)
        assert switch is not None, "the caller has selected the servers with the switch"
        if switch.place and switch.place not in places:
            places.append(switch.place)
        timeout = meaning_of("mysql", keys, server.value(*_TIMEOUT) or draft.value(*_TIMEOUT))
        if _logs_updates(draft, server) and has_long_timeout(
            {_TIMEOUT[0]: timeout, **draft.overrides}
        ):
            reason = (
                f"{switch.file} turns on {SOURCE_SWITCH[0]} for a replica, which then stops "
                f"applying transactions for the whole {_TIMEOUT[0]} after each start"
            )
            if len(replicas) == 1 and not (server.is_replica or draft.servers):
                reason += " (if only the source has this file, pass a replica's file too)"
            draft.report(_STALL, reason=reason)


def _logs_updates(draft: Draft, replica: Server) -> bool:
    """Return whether a replica's applier writes a binary log, which is the default since 8.0."""
    given = parse_boolean(replica.value("log_replica_updates", "log_slave_updates"))
    is_on = image_version(draft)[:1] != (5,) if given is None else given
    return is_on and replica.value("log_bin").upper() != "OFF"


def report_unacknowledged_source(draft: Draft) -> None:
    """Report a source without an acknowledging replica if it waits longer than by default."""
    if has_long_timeout({**draft.settings, **draft.overrides}):
        reason = (
            f"no replica acknowledges the source, whose commits then hang for the whole "
            f"{_TIMEOUT[0]} after each start"
        )
        draft.report(_STALL, reason=reason)
        draft.reasons[_STALL] = reason  # This stall precedes that of any replica.


def report_later_failovers(draft: Draft) -> None:
    """Say that a promoted replica lacks the source's switch, unless the tool turns it on."""
    for section in draft.sections:
        if section.role == _ONLY_SOURCE:
            reason = (
                f"only the first source is taken to have {SOURCE_SWITCH[0]} (from "
                f"{section.entries[0].file}), so a later failover can lose writes unless the "
                "failover tool moves that switch"
            )
            draft.report_for_several_faults(LATER_FAILOVER, reason)
