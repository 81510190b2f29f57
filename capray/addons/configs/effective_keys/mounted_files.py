"""Apply a file or a ConfigMap only if it reaches a running server.

A container can mount a file at a path that its server never opens. Applying such a file would
simulate the cluster that the user intended, instead of the cluster that runs.

A file is assumed to apply if the image or the start script is unknown, if no server mounts the
file, or if an init container may copy it into place. Of the files that the user did not pass, only
start scripts below the Compose file's directory are opened, to see which files they name. A
ConfigMap with database settings leaves the answer unconfirmed if there are database pods but none
of them uses it.
"""

import re
from collections.abc import Sequence

from capray.addons.configs.cluster import Affects, Draft
from capray.addons.configs.effective_keys.container_start import (
    FIRST_START,
    ContainerStart,
    location,
)
from capray.addons.configs.effective_keys.conversion import unmodelled_key
from capray.addons.configs.effective_keys.servers import meaning_of
from capray.addons.configs.entries import Entry, Section, as_running, printable
from capray.addons.configs.file_formats.loader import Loader
from capray.addons.configs.file_formats.variables import apply_environments
from capray.addons.configs.file_formats.volumes import CONFIG_MAPS
from capray.addons.configs.premise import IMAGE_SCRIPTS
from capray.addons.configs.products import formats
from capray.addons.configs.values import keys_by_name
from capray.common.theme import join_names

_DEFAULTED = re.compile(r"""(?m)^[ \t]*([\w.-]+)[ \t=:"']+\$\{(\w+):?[-=]([\w.-]*)\}""")


def drop_unused_config_maps(policy: str, draft: Draft) -> None:
    """Remove and report the parts of ConfigMaps that no pod uses, if the files have a server's pod."""
    servers = [server for server in _containers(draft) if server.pod]
    if not servers:
        return
    of_servers = {key for server in servers for key in server.used_keys}
    of_all = {key for section in (*draft.sections, *draft.others) for key in section.used_keys}
    of_all |= {key.parent for key in of_all}
    for section in draft.sections:
        origin = section.origin
        if not (origin and CONFIG_MAPS in origin.parents):
            continue
        has_variables = origin.parent == CONFIG_MAPS
        is_for_servers = section.kind == "file" and (
            has_variables or _is_server_file(policy, section)
        )
        if is_for_servers:
            keys = [origin / entry.key if has_variables else origin for entry in section.entries]
            unused = [entry for entry, key in zip(section.entries, keys) if key not in of_servers]
            section.entries = [
                entry for entry, key in zip(section.entries, keys) if key in of_servers
            ]
            section.homes = {} if unused else section.homes
        else:  # A client or a job outside the files may use these settings, so they still apply.
            unused = [] if origin in of_all else section.entries
        if matter := [entry for entry in unused if _is_relevant(policy, draft, entry)]:
            name = printable(origin.parts[1])
            user = "server's pod" if is_for_servers else "pod"
            part = "the settings" if has_variables else printable(origin.name)
            reason = f"no {user} uses {part} of the ConfigMap {name} in {matter[0].file}"
            draft.report(name, reason=reason)
    draft.sections = [one for one in draft.sections if one.entries or one.homes or not one.origin]


def follow_mounts(policy: str, draft: Draft, loaders: Sequence[Loader]) -> None:
    """Keep of each mounted file what its servers read, and state what has to be assumed."""
    files = [s for s in draft.sections if _is_server_file(policy, s) or s.lifetime != "unknown"]
    servers = _containers(draft) if files else []
    starts = [ContainerStart(formats()[policy], server, loaders) for server in servers]
    texts = {loader.path: loader.texts[loader.path][1] for loader in loaders}
    assumed = []
    for file in files if starts else ():
        users = [start for start in starts if start.targets(location(file))]
        if file.kind == "code":
            _apply_first_start(draft, file, users)
            continue
        _fill_template(file, users, texts[file.path] if file.path else "")
        _check_readers(policy, draft, file, users, files)
        if not (users and all(start.is_known for start in users)):
            assumed.append(_name(file))
    if assumed:
        names = join_names(list(dict.fromkeys(assumed)))
        draft.notes.append(f"The containers' images and scripts are assumed to read {names}.")


def _containers(draft: Draft) -> list[Section]:
    return [one for one in draft.sections if one.kind == "container" and one.product]


def _name(file: Section) -> str:
    return printable(location(file).name)


def _is_server_file(policy: str, section: Section) -> bool:
    """Return whether a section is a server's own file, and not a script or a client's file."""
    own = formats()[policy].server_files
    return section.kind == "file" and any(name in own or not own for name in section.homes)


def _is_relevant(policy: str, draft: Draft, entry: Entry) -> bool:
    """Return whether an entry's key can change the answer, and `--set` does not give it."""
    harmless = formats()[policy].harmless.split()
    if keys := keys_by_name(policy).get(entry.names[1]):
        return keys[0].name not in harmless and keys[0].setting not in draft.overridden
    key = unmodelled_key(policy, entry)
    if harm := formats()[policy].harms.get(key):
        return Affects.LOSSES in harm.affects and not harm.is_safe(entry.value)
    return key not in ("", *harmless)


def _changes_cluster(policy: str, draft: Draft, file: Section) -> bool:
    """Return whether a file makes a replica, or gives a relevant key another value than its default."""
    for entry in file.entries:
        keys = keys_by_name(policy).get(entry.names[1])
        if keys and _is_relevant(policy, draft, entry) and meaning_of(policy, keys, entry.value):
            return True
    is_replica = formats()[policy].is_replica
    return bool(is_replica and is_replica(file.entries))


def _reads(start: ContainerStart, file: Section) -> bool:
    return any(map(start.may_read, start.targets(location(file))))


def _check_readers(
    policy: str,
    draft: Draft,
    file: Section,
    users: Sequence[ContainerStart],
    files: Sequence[Section],
) -> None:
    """Take a file away from the `users` that mount it but do not read it."""
    ignoring = [start for start in users if not _reads(start, file)]
    for start in ignoring:
        start.server.unopened.append(file)
    is_unread = bool(users) and len(ignoring) == len(users)
    if is_unread:
        draft.sections = [section for section in draft.sections if section is not file]
    else:  # Servers can share a directory from which each of them reads its own file.
        ignoring = [it for it in ignoring if not any(_reads(it, other) for other in files)]
    if not ignoring:
        return
    reason = (
        f"the container {printable(ignoring[0].server.container.name)} mounts {_name(file)} at a "
        "path that neither its image nor its command reads"
    )
    # The comparison of the servers finds what one service lacks, but it gives pods all files.
    is_risk = (is_unread or ignoring[0].server.pod) and _changes_cluster(policy, draft, file)
    name = formats()[policy].unread_file_risk or _name(file)
    if is_risk and name not in draft.unsafe:
        draft.report(name, reason=reason)
    else:
        draft.notes.append(f"A file has no effect, because {reason}.")


def _fill_template(file: Section, users: Sequence[ContainerStart], text: str) -> None:
    """Put the variables of the containers that mount a file into the file's values."""
    if not (users and all(start.renders_templates for start in users)):
        return
    environments = [start.environment for start in users]
    # The parsers have applied each placeholder's default, which a container's variable overrides.
    restored = {
        (key, default): f"${name}"
        for key, name, default in _DEFAULTED.findall(text)
        if any(variables.get(name, "") not in ("", default) for variables in environments)
    }
    for number, entry in enumerate(file.entries):
        value = restored.get((entry.key, entry.value), entry.value)
        file.entries[number] = entry._replace(value=apply_environments(value, environments))


def _apply_first_start(draft: Draft, script: Section, users: Sequence[ContainerStart]) -> None:
    """Give the lasting statements of an initialization script to its servers, and drop the others.

    The images run these scripts on a temporary server, which they stop before they start the real
    one (see _main in docker-entrypoint.sh of the official images).
    """
    mounts = [(start, target) for start in users for target in start.targets(location(script))]
    users = [start for start, path in mounts if path.parent == FIRST_START]
    if not users or any(start.names(path) for start, path in mounts):  # It may run at each start.
        return
    is_restarted = all(start.is_known for start in users)
    if script.lifetime == "persistent" or (script.lifetime == "deferred" and is_restarted):
        for start in users:
            start.server.entries += as_running(script.entries)
    elif is_restarted:
        draft.notes.append(
            f"The settings that {_name(script)} does not persist have no effect, because the image "
            f"restarts the server after the scripts in {FIRST_START}."
        )
    else:
        draft.guess(IMAGE_SCRIPTS, f"your image does not restart the server after {_name(script)}")
        return
    script.entries = []
