"""Turn configuration files into a policy, a number of nodes and settings.

The reader parses the files into sections, selects one product, and sorts that product's keys into
four groups: used, not modelled, unreadable and ignored. Some keys are listed in no group, for
example if a key is empty or its name might reveal a secret. The product's function in `topology.py`
then adds the nodes, the roles and the defaults.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping, Sequence
from pathlib import Path
from typing import Any

from capray.configs.cluster import ClusterConfig, Draft
from capray.configs.entries import Entry, Section, is_secret_key, normalize
from capray.configs.parsing.loader import Loader
from capray.configs.parsing.parse_file import parse_file
from capray.configs.products import PRODUCTS
from capray.configs.set_options import translate_set_options
from capray.configs.values import (
    UnmodelledValue,
    UnreadableValue,
    convert_value,
    is_same_value,
    keys_by_name,
    parse_boolean,
)
from capray.errors import InputError, invalid_value
from capray.policies.common.render_config_files import ConfigKey, config_keys, format_value
from capray.scenario.scenario import MAX_NODES

# The name of an ignored key is shown only if it consists of words, because a stray line of a
# certificate or a token can look like a key.
_WORD = r"(?:[A-Z]?[a-z]{1,20}(?:[A-Z][a-z]{2,20}){0,6}[A-Z]{0,3}|[A-Z]{1,20})[0-9]?"
_PLAIN_NAME = re.compile(rf"{_WORD}(?:[_.-]{_WORD}){{0,11}}")


def read_config(
    *files: str | Path,
    policy: str | None = None,
    nodes: int | None = None,
    settings: Mapping[str, Any] | None = None,
) -> ClusterConfig:
    """Read a cluster's own configuration files, as `--config` does.

    Args:
        *files: The files of one cluster, such as `patroni.yml` or `docker-compose.yml`. If two
            files set the same key, the later file wins, but `postgresql.auto.conf` is always read
            last.
        policy: The product to read if the files describe several products. By default the product
            is detected from the files.
        nodes: The number of nodes. By default the nodes are counted in the files, or 3 nodes are
            assumed.
        settings: Settings that override the files, under capray's names or the product's names.

    Returns:
        A `ClusterConfig` with the policy, the number of nodes and the settings. It also lists the
        configuration keys that capray used and the assumptions that capray made.

    Raises:
        InputError: A file cannot be read or exceeds one of capray's input limits, no database
            product is recognized, or a configuration key that the model needs holds a placeholder.

    >>> import pathlib, tempfile
    >>> with tempfile.TemporaryDirectory() as directory:
    ...     path = pathlib.Path(directory, "zoo.cfg")
    ...     _ = path.write_text("tickTime=1500")
    ...     config = read_config(path, nodes=5)
    >>> config.policy, config.nodes, config.settings
    ('zookeeper', 5, {'tick_time': '1500ms'})
    """
    pairs = [f"{name}={format_value(value)}" for name, value in (settings or {}).items()]
    config = read_cluster([Path(file) for file in files], policy, nodes, pairs)
    require_readable(config)
    return config


def read_cluster(
    paths: Sequence[Path], policy: str | None, nodes: int | None, set_options: Sequence[str] = ()
) -> ClusterConfig:
    """Read files like `read_config`, but only list unreadable keys instead of raising an error.

    `set_options` are `KEY=VALUE` pairs that override the files.
    """
    if nodes is not None and not (isinstance(nodes, int) and 1 <= nodes <= MAX_NODES):
        raise invalid_value("nodes", nodes, f"a whole number from 1 to {MAX_NODES}")
    # PostgreSQL always reads postgresql.auto.conf last.
    loaders = [Loader(path) for path in sorted(paths, key=lambda p: p.name.endswith(".auto.conf"))]
    sections = [section for loader in loaders for section in parse_file(loader)]
    if sum(section.nodes for section in sections) > MAX_NODES:
        raise loaders[-1].refusal(f"it starts more than {MAX_NODES} servers")
    policy = _select_product(sections, policy, paths)
    pairs = [pair.partition("=") for pair in translate_set_options(policy, set_options)]
    overrides = {name.replace("-", "_"): value for name, _, value in pairs if "." not in name}
    draft = _start_draft(policy, sections, nodes or 0, overrides)
    _convert_entries(policy, draft)
    PRODUCTS[policy].complete(draft)
    unread = {name for loader in loaders for name in loader.unread} - {p.name for p in paths}
    if unread:
        draft.notes.append(
            f"The containers use files that were not read ({', '.join(sorted(unread))}). Pass "
            "them with --config if they hold settings."
        )
    draft.used |= {name.removesuffix("_us"): "override" for name in overrides}
    settings = {
        name: value for name, value in draft.settings.items() if name not in draft.overridden
    }
    consulted = set(map(normalize, draft.consulted))
    return ClusterConfig(
        policy=policy,
        nodes=draft.nodes,
        settings=settings | overrides,
        used=draft.used,
        not_modelled=sorted(set(draft.not_modelled)),
        unreadable=sorted(set(draft.unreadable)),
        ignored=sorted(
            {key for key in draft.ignored if consulted.isdisjoint(Entry(key, "").names)}
        ),
        notes=list(dict.fromkeys([*draft.notes, *(n for loader in loaders for n in loader.notes)])),
    )


def require_readable(config: ClusterConfig) -> None:
    """Raise InputError if a needed key has no usable value. The message names only the keys."""
    if config.unreadable:
        first = config.unreadable[0].replace("priority", "priorities")
        raise InputError(
            f"config: the value of {', '.join(config.unreadable)} is an unresolved placeholder or "
            f"is not valid. Give the value with --set {first}=VALUE"
        )


def _select_product(sections: list[Section], requested: str | None, paths: Sequence[Path]) -> str:
    """Return the requested product, or else the product with the most servers in the files.

    A product that another one in the files manages, such as the etcd beside Patroni, is not
    detected. Raise InputError if the requested product is unknown or none is recognized.
    """
    if requested is not None:
        if not isinstance(requested, str) or requested not in PRODUCTS:
            raise invalid_value("policy", requested, f"one of {', '.join(PRODUCTS)} with --config")
        return requested
    present = [
        policy for policy in PRODUCTS if any(section.product == policy for section in sections)
    ]
    managed = {other for policy in present for other in PRODUCTS[policy].manages}
    candidates = [policy for policy in present if policy not in managed]
    if not candidates:
        raise InputError(
            f"config: no known product was recognized in {', '.join(map(str, paths)) or 'no file'}"
            f". Name the product with --policy, which takes one of {', '.join(PRODUCTS)}"
        )
    return max(
        candidates, key=lambda p: sum(section.nodes for section in sections if section.product == p)
    )


def _start_draft(
    policy: str, sections: list[Section], nodes: int, overrides: Collection[str]
) -> Draft:
    """Separate the product's own sections from those of other products."""
    product = PRODUCTS[policy]
    own: list[Section] = []
    others: list[Section] = []
    for section in sections:
        # Patroni takes the keys of postgresql.conf, but not those of a separate PostgreSQL server.
        is_part = section.product in product.manages[:1] and not section.nodes
        (own if section.product in (policy, "") or is_part else others).append(section)
    draft = Draft(own, others, nodes, frozenset(name.removesuffix("_us") for name in overrides))
    unrelated = sorted({section.product for section in others} - set(product.manages))
    if unrelated:
        draft.notes.append(
            f"The files also configure {', '.join(unrelated)}. Use --policy to select a product."
        )
    return draft


def _convert_entries(policy: str, draft: Draft) -> None:
    """Convert the draft's entries to settings, and record the keys that could not be used.

    Such a key is not modelled, unreadable or ignored. A key that depends on a switch is skipped
    unless that switch is on.
    """
    product, index = PRODUCTS[policy], keys_by_name(policy)
    occurrences: dict[str, list[Entry]] = {}  # The entries of each key, by the key's main name.
    for section in draft.sections:
        reasons: dict[tuple[str, str, bool], str] = {}
        for entry in section.entries:
            keys = next((index[name] for name in entry.names if name in index), None)
            if keys is None or not (entry.value or any(k.fixed and not k.spelling for k in keys)):
                _classify_other_key(policy, entry, section, draft)
                continue
            place = (keys[0].setting, entry.parent, bool(entry.parents))
            if product.ignores and place not in reasons:
                reasons[place] = product.ignores(entry, section, keys[0].setting)
            if reason := reasons.get(place):
                draft.notes.append(f"{keys[0].name} in {entry.file} is ignored, because {reason}.")
            else:
                occurrences.setdefault(_main_name(keys[0]), []).append(entry)
    for name in dict.fromkeys(map(_main_name, config_keys(policy))):
        if name not in occurrences:
            continue
        needed = index[name][0].line.needs
        switches = occurrences.get(normalize(needed), [])
        if not needed or (switches and parse_boolean(switches[-1].value)):
            _apply_key(policy, index[name], occurrences[name], draft)


def _main_name(key: ConfigKey) -> str:
    return normalize(key.name or key.line.template)


def _apply_key(policy: str, keys: list[ConfigKey], entries: list[Entry], draft: Draft) -> None:
    """Apply the last of a key's entries, and add a note if the entries disagree."""
    entry = entries[-1]
    name = keys[0].name if keys[0].name not in ("", "monitor") else keys[0].setting
    try:
        setting, value = convert_value(policy, keys, entry.value)
    except UnmodelledValue:
        draft.not_modelled.append(f"the value of {name}")
        return
    except UnreadableValue:
        if draft.overridden.isdisjoint(key.setting for key in keys):
            draft.unreadable.append(name)
        return
    if value in ("0s", 0) and setting.startswith("tcp_keepalives"):
        return  # In postgresql.conf, 0 selects the default of the operating system.
    if value == "0s" and setting.startswith("wal_"):
        draft.not_modelled.append(f"{name} = 0")
        return
    draft.settings[setting], draft.used[setting] = value, f"{entry.file}: {name}"
    if any(not is_same_value(other.value, entry.value) for other in entries):
        draft.notes.append(
            f"{name} has several values, and the last one (in {entry.file}) is used."
        )


def _classify_other_key(policy: str, entry: Entry, section: Section, draft: Draft) -> None:
    """Record a key without a setting as not modelled or as ignored.

    The key is not recorded if its value is empty or is what the model already does, or if its name
    might reveal a secret.
    """
    if not entry.value:
        return
    names = {*entry.names, entry.parent + entry.names[0]}
    blocks = {
        *map(normalize, entry.parents),
        entry.key.lower().removeprefix("patroni_").split("_")[0],
    }
    for key, modelled in PRODUCTS[policy].not_modelled.items():
        is_block = policy == "patroni" and modelled is None and normalize(key) in blocks
        if normalize(key) in names or is_block:
            if modelled is None or not is_same_value(entry.value, modelled):
                draft.not_modelled.append(key)
            return
    is_hidden = not section.product or any(map(is_secret_key, entry.parents))
    if not is_hidden and len(entry.key) <= 80 and _PLAIN_NAME.fullmatch(entry.key):
        draft.ignored.append(entry.key)
