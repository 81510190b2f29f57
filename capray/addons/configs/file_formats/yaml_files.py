"""Load YAML and JSON safely into trees of text, lists and mappings.

PyYAML's safe loader only composes the node graph here and constructs no Python objects. Every
scalar therefore stays text: `synchronous_commit: off` does not become a boolean, and tags such as
Compose's `!reset` do no harm. Aliases are expanded by this module, within the loader's limits.
"""

import re
from typing import Any

import yaml

from capray.addons.configs.entries import blank_out_templates
from capray.addons.configs.file_formats.loader import Loader
from capray.common.nesting import MAX_DEPTH

type Tree = str | list[Tree] | dict[str, Tree]
_SAFE_LOADER = getattr(yaml, "CSafeLoader", yaml.SafeLoader)
REPLACES = "\0"  # A key with this prefix marks a key that replaces its value in earlier files.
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
        if getattr(error, "problem", "") == "exceeded maximum nesting depth":
            loader.count_item(MAX_DEPTH + 1)  # The scanner reads ahead, and has a limit of its own.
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
        return "" if node.tag.endswith(":null") else str(node.value)
    merged: dict[str, Tree] = {}
    own: dict[str, Tree] = {}
    for key_node, value_node in node.value:
        key, value = _expand(key_node, loader, depth + 1), _expand(value_node, loader, depth + 1)
        if key == "<<":
            for source in value if isinstance(value, list) else [value]:
                merged = as_mapping(source) | merged  # The earlier source wins.
        elif isinstance(key, str):
            own[key] = value
            if value_node.tag in ("!reset", "!override"):
                own[REPLACES + key] = ""
            if value_node.tag == "!reset":
                del own[key]
    loader.inactive += [as_text({key: merged[key]}) for key in merged if key in own]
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


def as_text(tree: Tree | None) -> str:
    """Return the keys and values of a tree as lines, for a search by `Loader.inactive`."""
    if isinstance(tree, dict):
        return "\n".join(f"{key}: {as_text(value)}" for key, value in tree.items())
    return tree if isinstance(tree, str) else "".join(f"\n- {as_text(x)}" for x in tree or [])


def merge_trees(base: Tree | None, later: Tree, replaced: list[str]) -> Tree:
    """Return `base` overridden by `later`, and add the text of the lost values to `replaced`.

    Mappings are merged, and other values are replaced.
    """
    if not (isinstance(base, dict) and isinstance(later, dict)):
        return later
    merged = {key: tree for key, tree in base.items() if REPLACES + key not in later}
    for key, tree in base.items():
        is_merged = isinstance(tree, dict) and isinstance(later.get(key), dict)
        if key not in merged or (key in later and not is_merged):
            replaced.append(as_text({key: tree}))
    return merged | {key: merge_trees(merged.get(key), x, replaced) for key, x in later.items()}
