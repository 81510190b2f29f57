"""Turn configuration files into a policy, a number of nodes and settings.

The reader parses the files into sections, and `reading/selection.py` selects one product or refuses the
files. The product's `ConfigFormat` then prepares the sections, `reading/conversion.py` converts
their keys, and the format adds the nodes, the roles and the defaults.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from pathlib import Path, PurePosixPath
from typing import Any

from capray.configs.cluster import ClusterConfig, Draft
from capray.configs.entries import Place, Section
from capray.configs.parsing.loader import Loader
from capray.configs.parsing.parse_file import parse_files
from capray.configs.products import formats
from capray.configs.reading.conversion import convert_entries, list_other_keys
from capray.configs.reading.selection import select_product
from capray.configs.set_options import scenario_settings_as_pairs, translate_set_options
from capray.configs.topology import keep_largest_cluster
from capray.errors import InputError, invalid_value
from capray.policies.common.render_config_files import format_value
from capray.scenario.scenario import MAX_NODES


def read_config(
    *files: str | Path,
    policy: str | None = None,
    nodes: int | None = None,
    settings: Mapping[str, Any] | None = None,
) -> ClusterConfig:
    """Read a cluster's own configuration files, as `--config` does.

    Args:
        *files: The files of one cluster, such as a server's own file or a Compose file. If two
            files set the same key, the later file wins unless the product has another rule.
        policy: The product to read if the files describe several products. By default the product
            is detected from the files.
        nodes: The number of nodes. By default the nodes are counted in the files, or 3 nodes are
            assumed.
        settings: Settings that override the files, under capray's names or the product's names.

    Returns:
        A `ClusterConfig` with the policy, the number of nodes and the settings. It also lists the
        configuration keys that capray used and the assumptions that capray made.

    Raises:
        InputError: A file cannot be read or exceeds one of capray's input limits, capray does not
            recognize or model what a file describes, or a key that the model needs holds a
            placeholder.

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
    paths: Sequence[Path],
    policy: str | None,
    nodes: int | None,
    set_options: Sequence[str] = (),
    scenario_settings: Mapping[str, Any] | None = None,
) -> ClusterConfig:
    """Read files like `read_config`, but only list unreadable keys instead of raising an error.

    `set_options` are `KEY=VALUE` pairs that override the files and the `scenario_settings`.
    """
    if nodes is not None and not (isinstance(nodes, int) and 1 <= nodes <= MAX_NODES):
        raise invalid_value("nodes", nodes, f"a whole number from 1 to {MAX_NODES}")
    if policy is not None and not (isinstance(policy, str) and policy in formats()):
        raise invalid_value("policy", policy, f"one of {', '.join(formats())} with --config")
    loaders = [Loader(path) for path in paths]
    found = parse_files(loaders, policy or "")
    sections = [section for own in found.values() for section in own]
    if sum(section.nodes for section in sections) > MAX_NODES:
        raise loaders[-1].refusal(f"it starts more than {MAX_NODES} servers")
    policy, notes = select_product(found, policy)
    given = [*scenario_settings_as_pairs(policy, scenario_settings or {}), *set_options]
    pairs = [pair.partition("=") for pair in translate_set_options(policy, given)]
    overrides = {name.replace("-", "_"): value for name, _, value in pairs if "." not in name}
    draft = _start_draft(policy, sections, nodes or 0, overrides)
    if prepare := formats()[policy].prepare:
        prepare(draft)
    keep_largest_cluster(draft)
    _adopt_remarks(draft, loaders)
    others = convert_entries(policy, draft)
    formats()[policy].complete(draft)
    draft.used |= {name.removesuffix("_us"): "override" for name in overrides}
    own = {name: value for name, value in draft.settings.items() if name not in draft.overridden}
    ignored, unlisted = list_other_keys(policy, draft, others)
    notes = [*draft.notes, *notes, *(note for loader in loaders for note in loader.notes)]
    return ClusterConfig(
        policy=policy,
        nodes=draft.nodes,
        settings=own | overrides,
        used=draft.used,
        not_modelled=sorted(set(draft.not_modelled)),
        unreadable=sorted(set(draft.unreadable)),
        ignored=ignored,
        notes=list(dict.fromkeys(notes)),
        places=draft.places,
        homes=_homes(draft.sections),
        unsafe=sorted(set(draft.unsafe)),
        deciding=list(dict.fromkeys(draft.deciding)),
        nearest=draft.nearest,
        fixed=draft.fixed,
        external_nodes=draft.external_nodes,
        unlisted=unlisted,
    )


def require_readable(config: ClusterConfig) -> None:
    """Raise InputError if a needed key has no usable value. The message names only the keys."""
    if config.unreadable:
        first = config.unreadable[0].replace("priority", "priorities")
        raise InputError(
            f"config: the value of {', '.join(config.unreadable)} is an unresolved placeholder or "
            f"is not valid. Give the value with --set {first}=VALUE"
        )


def _start_draft(
    policy: str, sections: list[Section], nodes: int, overrides: Collection[str]
) -> Draft:
    """Separate the product's own sections from those of other products."""
    product = formats()[policy]
    own: list[Section] = []
    others: list[Section] = []
    for section in sections:
        # A managed product's plain file is part of this product, but its separate server is not.
        is_part = section.product in product.manages[:1] and not section.nodes
        is_own = section.product in (policy, "") or is_part
        (own if is_own and not section.refused else others).append(section)
    # A server's command overrides its files, and a running server knows best.
    own.sort(key=lambda section: {"file": 0, "running": 2}.get(section.kind, 1))
    for section in own:
        section.entries = list(map(product.mark_prefix, section.entries))
    draft = Draft(own, others, nodes, frozenset(name.removesuffix("_us") for name in overrides))
    unrelated = sorted({s.product for s in others if not s.refused} - set(product.manages))
    if unrelated:
        draft.notes.append(
            f"The files also configure {', '.join(unrelated)}. Use --policy to select a product."
        )
    return draft


def _adopt_remarks(draft: Draft, loaders: Sequence[Loader]) -> None:
    """Take over what the parsers could not read or had to assume for the draft's sections.

    A file that was not read counts as an unsafe key, because it might set any key.
    """
    for section in draft.sections:
        draft.notes += section.notes
        for clause in section.deciding:
            draft.decide(clause)
        for key in section.unsafe:
            draft.report(key)
        if section.kind == "variables":
            draft.decide("the variables set the product's keys of the same names")
    if not draft.nodes and any(server.is_guessed for server in draft.servers):
        count = len(draft.servers)
        draft.decide(f"{count} of the containers {'run' if count > 1 else 'runs'} a server")
    if unread := _unread_names(draft, loaders):
        draft.decide(
            "the configuration that was not read changes no setting",
            f"The servers use configuration that was not read ({', '.join(sorted(unread))}). Pass "
            "its files with --config.",
        )
    draft.unread = [*sorted(unread), *(name for loader in loaders for name in loader.unread)]
    for name in draft.unread:
        draft.report(name)


def _unread_names(draft: Draft, loaders: Sequence[Loader]) -> set[str]:
    """Return the names of the files and directories that the servers use but the user left out.

    Servers often mount different files of the same name, so each name needs as many files.
    """
    used = {path for section in draft.sections if section.product for path in section.unread}
    files = {loader.path.absolute() for loader in loaders}
    given = Counter(path.name for path in files | {file.parent for file in files})
    return set(Counter(PurePosixPath(path).name for path in used) - given)


def _homes(sections: Sequence[Section]) -> dict[str, Place]:
    """Return where missing keys go. A file of the product's own is better than a container."""
    ordered = sorted(sections, key=lambda section: section.kind != "file")
    return {name: place for section in reversed(ordered) for name, place in section.homes.items()}
