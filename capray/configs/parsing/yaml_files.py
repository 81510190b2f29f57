"""Load YAML and JSON safely, and flatten the result into entries.

PyYAML's safe loader only composes the node graph here and constructs no Python objects. Every
scalar therefore stays text: `synchronous_commit: off` does not become a boolean, and tags such as
Compose's `!reset` do no harm. Aliases are expanded by this module, within the loader's limits.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any, TypeAlias

import yaml

from capray.configs.entries import (
    Entry,
    apply_placeholder_defaults,
    blank_out_templates,
    is_secret_key,
)
from capray.configs.parsing.embedded import holds_flags, parse_flags
from capray.configs.parsing.line_files import parse_lines
from capray.configs.parsing.loader import MAX_DEPTH, Loader

Tree: TypeAlias = "str | list[Tree] | dict[str, Tree]"
_SAFE_LOADER = getattr(yaml, "CSafeLoader", yaml.SafeLoader)
_NESTED_KEY = re.compile(r"(?m)^[\w.-]+:[ \t]*\n(?:[ \t]*(?:#.*)?\n){0,50}[ \t]+[\w-]")


class InvalidYaml(Exception):
    """A text is not YAML. The only argument is the number of the offending line."""


def looks_like_yaml(text: str) -> bool:
    """Return whether a text has a key with an indented block below it."""
    return bool(_NESTED_KEY.search(text))


def load_documents(text: str, loader: Loader) -> list[Tree]:
    """Return the documents of a YAML text.

    Raises InvalidYaml for a syntax error, and InputError if the text exceeds a limit.
    """
    text = blank_out_templates(text)
    try:
        depth = 0
        # The composer is recursive, so the depth is checked first with the iterative parser.
        for event in yaml.parse(text, _SAFE_LOADER):
            depth += isinstance(event, yaml.CollectionStartEvent)
            depth -= isinstance(event, yaml.CollectionEndEvent)
            if depth > MAX_DEPTH or isinstance(event, yaml.NodeEvent):
                loader.count_item(depth)
        return [_expand(node, loader, 0) for node in yaml.compose_all(text, _SAFE_LOADER)]
    except yaml.YAMLError as error:
        # PyYAML's own message quotes the line, which may hold a password.
        line = getattr(getattr(error, "problem_mark", None), "line", 0) + 1
    raise InvalidYaml(line)


def _expand(node: Any, loader: Loader, depth: int) -> Tree:
    """Convert a YAML node to plain data, expanding aliases and merge keys (`<<`)."""
    loader.count_item(depth)
    if isinstance(node, yaml.SequenceNode):
        return [_expand(item, loader, depth + 1) for item in node.value]
    if not isinstance(node, yaml.MappingNode):
        loader.count_text(node.value)
        return "" if node.tag.endswith(":null") else apply_placeholder_defaults(node.value)
    merged: dict[str, Tree] = {}
    own: dict[str, Tree] = {}
    for key_node, value_node in node.value:
        key, value = _expand(key_node, loader, depth + 1), _expand(value_node, loader, depth + 1)
        if key == "<<":
            for source in value if isinstance(value, list) else [value]:
                merged = as_mapping(source) | merged  # The earlier source wins.
        elif isinstance(key, str):
            own[key] = value
    return merged | own


def as_mapping(tree: Tree | None) -> dict[str, Tree]:
    """Return a tree if it is a mapping, and otherwise an empty mapping."""
    return tree if isinstance(tree, dict) else {}


def scalars(tree: Tree | None) -> list[str]:
    """Return all scalar values of a tree in document order."""
    if isinstance(tree, str):
        return [tree]
    children = tree.values() if isinstance(tree, dict) else tree or []
    return [text for child in children for text in scalars(child)]


def flatten(tree: Tree, loader: Loader, path: tuple[str, ...] = ()) -> Iterator[Entry]:
    """Yield an entry for each scalar that has a key, including those of files embedded as text.

    A list item `{name: K, value: V}` or `K=V` is the key K, as in the environment of a container. A
    list under a key such as `args` is parsed as command-line flags. A block with `enabled: false`
    is skipped, because Helm charts switch off features that way.
    """
    loader.count_item(len(path))
    if isinstance(tree, str):
        yield from _scalar_entries(tree, loader, path)
    elif isinstance(tree, dict):
        if tree.get("enabled") != "false":
            for key, value in tree.items():
                yield from flatten(value, loader, (*path, key))
    elif path and holds_flags(path[-1]):
        yield from parse_flags(" ".join(scalars(tree)))
    else:
        for number, item in enumerate(tree):
            fields = as_mapping(item)
            if isinstance(name := fields.get("name"), str) and {"value", "valueFrom"} & {*fields}:
                yield from flatten(fields.get("value", "$UNRESOLVED"), loader, (*path, name))
            elif isinstance(item, str) and (pair := re.fullmatch(r"(?s)([\w.-]+)=(.*)", item)):
                yield from flatten(pair[2], loader, (*path, pair[1]))
            elif isinstance(item, str) and path and "config" in path[-1].lower():
                yield from _embedded_entries(item, loader, path)
            else:
                yield from flatten(item, loader, (*path, str(number)))


def _scalar_entries(text: str, loader: Loader, path: tuple[str, ...]) -> Iterator[Entry]:
    if not path:
        return
    key = path[-1]
    yield Entry(key, text.strip().strip("\"'"), path[:-1])
    if is_secret_key(key):
        return
    if holds_flags(key):
        yield from parse_flags(text)
    elif key == "ZOO_CFG_EXTRA":
        yield from _embedded_entries(text.replace(" ", "\n"), loader, path)
    elif "\n" in text or key.lower().endswith(("configuration", ".conf", ".cfg", ".properties")):
        yield from _embedded_entries(text, loader, path)


def _embedded_entries(text: str, loader: Loader, path: tuple[str, ...]) -> Iterator[Entry]:
    """Yield the entries of a file that is a YAML value, as in a ConfigMap."""
    if looks_like_yaml(text) or text.lstrip().startswith("{"):
        try:
            for document in load_documents(text, loader):
                if isinstance(document, dict):
                    yield from flatten(document, loader, path)
            return
        except InvalidYaml:
            pass  # A script can resemble YAML, so the text is read line by line instead.
    for entry in parse_lines(text, loader):
        yield entry._replace(parents=(*path, *entry.parents))
