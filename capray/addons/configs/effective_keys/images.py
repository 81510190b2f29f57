"""Apply a container's variable only if its image passes that variable on to the server.

The same key has different variables in different images, and most official images have none. A
variable that the image ignores would make capray simulate a safer cluster than the real one.
"""

import re
from collections.abc import Iterator, Sequence

from capray.addons.configs.cluster import Draft
from capray.addons.configs.entries import Entry, Section, normalize
from capray.addons.configs.file_formats.embedded import holds_flags
from capray.addons.configs.format import Image
from capray.addons.configs.products import formats
from capray.addons.configs.topology import drop_variable, file_name, mounted_files
from capray.addons.configs.values import keys_by_name
from capray.common.theme import join_names

_SCRIPT = re.compile(r"\.sh\b|initdb|envsubst")


def drop_ignored_variables(policy: str, draft: Draft) -> None:
    """Remove the variables that do not reach their server, with one note for each reason."""
    ignored: dict[str, list[str]] = {}
    assumed: list[str] = []
    for section in draft.sections:
        variables = list(_variables(policy, section))
        image = _find_image(policy, section)
        if image is None:
            assumed += [key for _, _, key in variables if section.has_own_image]
            continue
        has_file = _mounts_own_file(policy, draft, section, image)
        if has_file:
            section.homes = {}
        included = _included_keys(policy, draft, section, image) if variables else set()
        for entry, variable, key in variables:
            is_listed = re.fullmatch(image.variables, variable)
            is_in_command = re.search(rf"(?i)\$[{{(]?{re.escape(variable)}\b", section.role)
            is_replaced = has_file and re.fullmatch(image.replaced, variable)
            if is_listed and key in included and not (is_in_command or holds_flags(variable)):
                drop_variable(draft, section, entry)
                ignored.setdefault("an included file overrides them", []).append(key)
                continue
            if is_in_command or (is_listed and (not is_replaced or holds_flags(variable))):
                continue
            if not is_listed and _SCRIPT.search(section.hints):
                draft.report(key, reason=f"only a script can pass on the variable for {key}")
                continue
            drop_variable(draft, section, entry)
            if is_listed:
                ignored.setdefault("a mounted file replaces them", []).append(key)
            elif image.is_complete and key not in formats()[policy].image_keys:
                ignored.setdefault("this image does not read them", []).append(key)
            else:
                draft.report(key, reason=f"the image is not known to read the variable for {key}")
    for reason, keys in ignored.items():
        draft.notes.append(f"The variables for {_join(keys)} have no effect, because {reason}.")
    if assumed:
        draft.notes.append(f"Your image is assumed to pass on the variables for {_join(assumed)}.")


def _join(keys: Sequence[str]) -> str:
    return join_names(list(dict.fromkeys(keys)))


def _find_image(policy: str, section: Section) -> Image | None:
    """Return the known image that a container or one of Bitnami's charts runs, if there is one."""
    if section.has_own_image or section.kind not in ("container", "bitnami"):
        return None
    name = section.image if section.kind == "container" else f"bitnami/{section.image}"
    return next((one for one in formats()[policy].images if re.search(one.names, name)), None)


def _variables(policy: str, section: Section) -> Iterator[tuple[Entry, str, str]]:
    """Yield each entry that a variable gives to a modelled key, the variable and the key's name."""
    names = {name: keys[0].name or keys[0].setting for name, keys in keys_by_name(policy).items()}
    product = formats()[policy]
    names |= {normalize(key): key for key in (*product.image_keys, *product.derived_keys)}
    variable = ""
    for entry in section.entries:
        if entry.place is None or not (entry.place.form == "env" or entry.key.isupper()):
            continue
        if entry.parents or entry.key.isupper():  # The flags inside a variable follow its entry.
            variable = entry.place.key
        if entry.value and (key := names.get(entry.names[0]) or names.get(entry.names[1])):
            yield entry, variable, key


def _included_keys(policy: str, draft: Draft, server: Section, image: Image) -> set[str]:
    """Return the keys in the files that a server reads after those that its image writes."""
    is_included = re.compile(image.included).search
    entries = [e for e in server.entries if e.place and any(map(is_included, e.place.path))]
    files = mounted_files(draft, server)
    if server.pod:  # A pod's files come from ConfigMaps.
        main = formats()[policy].server_files
        files = [s for s in draft.sections if s.kind == "file" and file_name(s) not in main]
    has_mount = any(map(is_included, server.mounts))
    elsewhere = {mount.rpartition("/")[2] for mount in server.mounts if not is_included(mount)}
    for file in files:
        name = file_name(file)
        folder = file.path.parent.name if file.path else ""
        if is_included(f"{folder}/{name}") or (has_mount and name not in elsewhere):
            entries += [entry for entry in file.entries if not entry.prefix]
    index = keys_by_name(policy)
    return {index[entry.names[0]][0].name for entry in entries if entry.names[0] in index}


def _mounts_own_file(policy: str, draft: Draft, section: Section, image: Image) -> bool:
    """Return whether a container mounts the file that its image would otherwise write.

    A mounted directory may be empty, so it counts only if the user has given such a file.
    """
    paths = list(section.mounts)
    for name in formats()[policy].server_files:
        if any(other.kind == "file" and name in other.homes for other in draft.sections):
            paths += [f"{mount.rstrip('/')}/{name}" for mount in section.mounts]
    return any(re.fullmatch(image.own_file, path) for path in paths)
