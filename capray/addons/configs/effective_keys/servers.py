"""Apply each key only to the servers that set it and whose role uses it.

All simulated nodes share one set of settings, whereas each real server has its own container and
files. This module finds the sections of each server and compares them key by key. If the servers
disagree, the primary's value applies as far as the files reveal the primary, and the answer is
unconfirmed. The comparison also yields every place that a recommended change has to reach.
"""

from collections.abc import Sequence
from typing import NamedTuple

from capray.addons.configs.cluster import Draft
from capray.addons.configs.entries import Entry, Place, Section, last_entry, last_value, normalize
from capray.addons.configs.products import formats
from capray.addons.configs.topology import (
    drop_container,
    drop_entries,
    file_name,
    is_referred_to,
    mounted_files,
)
from capray.addons.configs.values import (
    UnmodelledValue,
    UnreadableValue,
    convert_value,
    keys_by_name,
)
from capray.errors import InputError
from capray.policies import load
from capray.policies.common.render_config_files import ConfigKey, config_files
from capray.scenario.parse_settings import settings_of


class Server(NamedTuple):
    """The sections that configure one server, or several servers that are configured alike."""

    sections: list[Section]
    is_replica: bool

    @property
    def entries(self) -> list[Entry]:
        """The entries of all of the server's sections."""
        return [entry for section in self.sections for entry in section.entries]

    def value(self, *keys: str) -> str:
        """Return the server's last value of any of `keys`, or "" if the server has none."""
        return last_value(self.entries, *keys)


def list_servers(policy: str, draft: Draft) -> list[Server]:
    """Return each server that the files tell apart, including the sections that all servers share.

    A format uses the result for a feature that needs a key on several servers. If the files tell no
    servers apart, the result is one `Server` with all sections.
    """
    containers = _by_container(policy, draft)
    outputs = [_server(policy, [one]) for one in draft.sections if one.kind == "running"]
    has_mounts = any(len(server.sections) > 1 for server in containers)
    views = (outputs, [] if has_mounts else _by_file(policy, draft), containers)
    servers = next((view for view in views if len(view) > 1), [])
    if not servers:
        return [_server(policy, draft.sections)]
    owned = {id(section) for server in servers for section in server.sections}
    complete = []
    for server in servers:
        foreign = owned - set(map(id, server.sections))
        sections = [section for section in draft.sections if id(section) not in foreign]
        complete.append(Server(sections, server.is_replica))
    return complete


def keep_one_server_per_pod(policy: str, draft: Draft) -> None:
    """Count only one container of each role in a pod, because the others share its host."""
    seen = set()
    for section in sorted(draft.sections, key=lambda section: section.is_guessed):
        if section.pod and section.nodes:
            role = [_uses(policy, draft, [section], name) for name in _server_settings(policy)]
            if (section.pod, *role) in seen:
                section.nodes = 0
            seen.add((section.pod, *role))


def drop_namesakes(policy: str, draft: Draft) -> None:
    """Drop the containers, such as `patroni-observer`, that have only a name like a server's.

    That needs two servers of the same role whose commands, keys or mounts prove what they run. A
    container stays if it has any such sign, or if another server refers to it.
    """
    product = formats()[policy]
    known = {*keys_by_name(policy), *product.known, *product.unmodelled}

    def has_signs(section: Section) -> bool:
        has_keys = any(e.prefix or known.intersection(e.names) for e in section.entries)
        return has_keys or bool(section.unread) or not section.is_guessed

    def role(section: Section) -> list[bool]:
        return [_uses(policy, draft, [section], name) for name in _server_settings(policy)]

    for section in [one for one in draft.sections if one.is_only_named and not has_signs(one)]:
        peers = [one for one in draft.servers if has_signs(one) and role(one) == role(section)]
        if len(peers) > 1 and not is_referred_to(section, peers):
            drop_container(draft, section, "only its name suggests a server")


def compare_servers(policy: str, draft: Draft) -> None:
    """Drop the entries that do not apply, report disagreements, and fill `draft.peers`."""
    index, files = keys_by_name(policy), _server_settings(policy)
    lines = {id(keys): keys for keys in index.values() if keys[0].setting in files}
    for servers in filter(None, (_by_container(policy, draft), _by_file(policy, draft))):
        for keys in lines.values():
            names = [name for name in index if index[name] is keys]
            users = [one for one in servers if _uses(policy, draft, one.sections, keys[0].setting)]
            found = _entries_by_section(draft, names)
            _note_places(draft, servers, users, found, keys[0].setting, files[keys[0].setting])
            if found and draft.overridden.isdisjoint(key.setting for key in keys):
                _compare_key(policy, draft, servers, users, found, keys)


def _server_settings(policy: str) -> dict[str, str]:
    """Return the settings that each server has for itself, with the name of their file."""
    files = config_files(policy)
    own = formats()[policy].server_files
    return {label.partition("=")[0]: file for file in own for label in files[file]}


def _uses(policy: str, draft: Draft, sections: Sequence[Section], setting: str) -> bool:
    uses = formats()[policy].uses
    return uses is None or uses(draft, sections, setting)


def _server(policy: str, sections: list[Section]) -> Server:
    entries = [entry for section in sections for entry in section.entries]
    is_replica = formats()[policy].is_replica
    return Server(sections, bool(is_replica and is_replica(entries)))


def _by_container(policy: str, draft: Draft) -> list[Server]:
    """Return each section that starts servers, together with the given files that it mounts."""
    servers = [section for section in draft.sections if section.nodes]
    return [_server(policy, [*mounted_files(draft, server), server]) for server in servers]


def _by_file(policy: str, draft: Draft) -> list[Server]:
    """Return the files that differ in a server's identity or role, and so cannot be layers."""
    product = formats()[policy]
    main = product.server_files[:1]
    files = [s for s in draft.sections if s.kind == "file" and any(f in s.homes for f in main)]
    groups = _join_overrides(files)
    servers = [_server(policy, group) for group in groups]
    names = [last_entry(group[0].entries, *product.identity) for group in groups]
    if len({name.value for name in names if name}) > 1:
        return [server for server, name in zip(servers, names) if name]
    has_both_roles = len({server.is_replica for server in servers}) > 1
    has_own_overrides = len(groups) < len(files) and len({file_name(g[0]) for g in groups}) == 1
    if len(groups) == 1:
        return [] if draft.servers else servers
    return servers if has_both_roles or has_own_overrides else []


def _join_overrides(files: Sequence[Section]) -> list[list[Section]]:
    """Group each file with the file beside it that overrides it, such as a.conf and a.auto.conf."""

    def location(file: Section) -> tuple[object, ...]:
        resources = {entry.place.name for entry in file.entries if entry.place}
        folder = file.path and file.path.absolute().parent
        return folder, resources, file_name(file).partition(".")[0]

    groups: list[list[Section]] = []
    for file in files:
        beside = (group for group in groups if location(group[0]) == location(file))
        if file.role == "override" and (group := next(beside, None)):
            group.append(file)
        else:
            groups.append([file])
    return groups


def _is_layer(section: Section) -> bool:
    """Return whether a section is a file that servers read in addition to their main file."""
    is_included = section.path is not None and section.path.parent.suffix == ".d"
    return section.kind == "file" and (section.role == "override" or is_included)


def _are_roles_certain(policy: str, servers: Sequence[Server]) -> bool:
    """Return whether the files that make replicas cannot belong to the primary instead.

    A promoted replica can keep such a layer, so the layer proves a role only if the primary has a
    layer of its own.
    """
    for server in servers:
        if not server.is_replica and any(map(_is_layer, server.sections)):
            return True
    return all(
        _server(policy, [one for one in server.sections if not _is_layer(one)]).is_replica
        for server in servers
        if server.is_replica
    )


def _entries_by_section(draft: Draft, names: Sequence[str]) -> list[tuple[Section, Entry]]:
    found = [(section, last_entry(section.entries, *names)) for section in draft.sections]
    return [(section, entry) for section, entry in found if entry]


def _effective(
    users: Sequence[Server], servers: Sequence[Server], found: Sequence[tuple[Section, Entry]]
) -> list[Entry | None]:
    """Return each user's last entry in its own sections and in those that all servers share."""
    owned = {id(section) for server in servers for section in server.sections}
    rank = {id(section): number for number, (section, _) in enumerate(found)}
    shared = max((number for section, number in rank.items() if section not in owned), default=-1)
    last = (max(shared, *(rank.get(id(one), -1) for one in user.sections)) for user in users)
    return [found[number][1] if number >= 0 else None for number in last]


def _note_places(
    draft: Draft,
    servers: Sequence[Server],
    users: Sequence[Server],
    found: Sequence[tuple[Section, Entry]],
    setting: str,
    file: str,
) -> None:
    """Record where each server that uses a setting has the key, or else would take it."""
    if len(servers) < 2 or setting in draft.placed_elsewhere:
        return
    owned = {id(section) for server in servers for section in server.sections}
    shared = [s for s in draft.sections if s.homes and id(s) not in owned]
    places: dict[str, Place] = {}
    for server, entry in zip(users, _effective(users, servers, found)):
        # A file of the product's own is a better home than a container.
        sections = sorted([*server.sections, *shared], key=lambda section: section.kind != "file")
        homes = (s.homes.get(setting) or s.homes.get(file) for s in sections)
        if place := (entry and entry.place) or next(filter(None, homes), None):
            places[repr(place)] = place
    if places:
        draft.peers[setting] = list(
            (places | {repr(p): p for p in draft.peers.get(setting, [])}).values()
        )


def _compare_key(
    policy: str,
    draft: Draft,
    servers: Sequence[Server],
    users: Sequence[Server],
    found: Sequence[tuple[Section, Entry]],
    keys: Sequence[ConfigKey],
) -> None:
    name = keys[0].name if keys[0].name not in ("", "monitor") else keys[0].setting
    owned = {id(section) for server in servers for section in server.sections}
    if not any(id(section) in owned and entry.place for section, entry in found):
        return
    if not users:
        draft.disputed_settings.add(keys[0].setting)
        draft.report(name, reason=f"{name} is set only on servers whose role does not use it")
        return
    entries = _effective(users, servers, found)
    primaries = [server for server in users if not server.is_replica]
    is_known = len(primaries) == 1 < len(users) and primaries[0].sections[-1].nodes <= 1
    if not any(entries):
        draft.notes.append(f"{name} is ignored, because only servers of another role set it.")
    if (
        len(
            {
                meaning_of(policy, keys, text)
                for text in {entry and entry.value for entry in entries}
            }
        )
        > 1
    ):
        draft.disputed_settings.add(keys[0].setting)
        whose = "the primary's value" if is_known else "the last value"
        draft.notes.append(f"Every simulated server has {whose} of {name}.")
        reason = f"the servers do not all have the same {name}"
        if name not in formats()[policy].harmless.split():
            draft.report(name, reason=reason)
            if is_known and _are_roles_certain(policy, users):
                draft.only_after_failover.append(name)
        elif name in formats()[policy].affects_outages:
            draft.report(name, is_unsafe=False, reason=reason)
        users = primaries if is_known else users
    unused = owned - {id(section) for server in users for section in server.sections}
    index = keys_by_name(policy)
    drop_entries(
        [section for section, _ in found if id(section) in unused],
        lambda entry: any(index.get(spelling) is keys for spelling in entry.names),
    )


def meaning_of(policy: str, keys: Sequence[ConfigKey], given: str | None) -> str:
    """Return a text that is equal for equal values, and that is empty for the default."""
    if given is None:
        return ""
    spell = formats()[policy].spell
    try:
        text = spell(keys[0], given) if spell else given
        setting, value = convert_value(policy, keys, text or "")
        is_default = settings_of(load(policy), {setting: value}) == settings_of(load(policy), {})
    except UnreadableValue, UnmodelledValue, InputError:
        return given
    # A key that refines a switch has the default that the switch alone selects.
    switch = keys_by_name(policy).get(normalize(keys[0].line.needs), [])
    is_default = is_default or any(value in key.line.words.values() for key in switch)
    return "" if is_default else str(value)
