"""Paste recommended lines into a copy of the user's files in memory, as the user would.

A line replaces the key of the same name in a YAML mapping, a unit or a script. Anywhere else the
line is appended, because the last value applies.
"""

import re
import shlex
from collections.abc import Sequence
from pathlib import Path

import yaml

from capray.addons.configs.entries import Place, printable
from capray.addons.configs.file_formats.compose import is_env_file
from capray.addons.configs.file_formats.loader import Loader
from capray.addons.configs.file_formats.yaml_files import (
    InvalidYaml,
    Tree,
    as_mapping,
    load_documents,
    merge_trees,
    scalars,
)

_SHELL = re.compile(r"\b(?:ba|a)?sh\b.{0,40}\s-\w*c\b")
_COMMAND_KEYS = ("entrypoint", "command", "args")


class CannotPaste(Exception):
    """The files have no place at which the lines would take effect as they are."""


class EditedFiles:
    """A copy of the texts of some files. `texts` gives the texts after all edits so far."""

    def __init__(self, texts: dict[Path, str]) -> None:
        self._texts = dict(texts)
        self._documents: dict[Path, list[Tree]] = {}

    def texts(self) -> dict[Path, str]:
        """Return the text of each file. An edited YAML file loses its comments and aliases."""
        return self._texts | {path: _dump(trees) for path, trees in self._documents.items()}

    def paste(self, place: Place, lines: Sequence[str]) -> list[str]:
        """Paste lines into each file of the place's name, and return the lines as they were pasted.

        Variables and flags become list items if the file has a list there. Raises CannotPaste.
        """
        paths = [path for path in self._texts if printable(path.name) == place.file]
        pasted: list[str] = []
        for path in paths:
            if place.form == "lines" or (place.form in ("env", "flags") and not place.path):
                self._paste_into_text(path, place, lines)
                pasted = list(lines)
                continue
            if path not in self._documents:
                self._documents[path] = _load(self._texts[path])
            for document in _documents_with(self._documents[path], place):
                pasted = _fit(document, place, lines)
                _edit(document, place.path, place.form, pasted)
        if not pasted:
            raise CannotPaste
        return pasted

    def _paste_into_text(self, path: Path, place: Place, lines: Sequence[str]) -> None:
        if path.suffix in (".yml", ".yaml"):  # A command or a script in YAML writes the lines.
            raise CannotPaste
        for line in lines:
            key = re.escape(re.split("[= ]", line)[0])
            old = re.compile(rf"""(?m)^([^#\n]*?){key}[= ]["']?[^\s"']+""")
            if place.form != "lines" and old.search(self._texts[path]):
                self._texts[path] = old.sub(rf"\g<1>{line}", self._texts[path])
            elif is_env_file(path) if place.form != "lines" else path.suffix != ".sh":
                self._texts[path] += f"\n{line}\n"
            else:
                raise CannotPaste


def _load(text: str) -> list[Tree]:
    try:
        return load_documents(text, Loader(Path()))
    except InvalidYaml:
        raise CannotPaste from None


def _dump(documents: Sequence[Tree]) -> str:
    dumper = getattr(yaml, "CSafeDumper", yaml.SafeDumper)
    return str(yaml.dump_all(documents, Dumper=dumper, sort_keys=False, width=1_000_000))


def _documents_with(documents: Sequence[Tree], place: Place) -> list[Tree]:
    """Return the resource that a place names, or else the last document that is a mapping."""
    mappings: list[Tree] = [tree for tree in documents if isinstance(tree, dict)]
    if not place.resource:
        return mappings[-1:]
    found = []
    for tree in mappings:
        items = as_mapping(tree).get("items")
        if isinstance(items, list) and place.path[:1] == ("items",):
            found.append(tree)  # The path leads through the list to the resource.
        elif (_at(tree, ["kind"]), _at(tree, ["metadata", "name"]) or "") == (
            place.resource,
            place.name,
        ):
            found.append(tree)
    return found


def _at(tree: Tree | None, path: Sequence[str]) -> Tree | None:
    for key in path:
        is_item = isinstance(tree, list) and key.isdecimal() and int(key) < len(tree)
        tree = tree[int(key)] if isinstance(tree, list) and is_item else as_mapping(tree).get(key)
    return tree


def _fit(document: Tree, place: Place, lines: Sequence[str]) -> list[str]:
    """Return variables or flags in the form of the value that they join."""
    target = _at(document, place.path)
    if place.form == "env" and place.path[-1] == "environment" and isinstance(target, list):
        return [re.sub(r'(\w+): "(.*)"', r"- \1=\2", line) for line in lines]
    if place.form != "flags":
        return list(lines)
    parts = [_at(document, [*place.path[:-1], key]) for key in _COMMAND_KEYS]
    if _SHELL.search(" ".join(word for part in parts for word in scalars(part))):
        raise CannotPaste  # A flag after a shell's script does not reach the server.
    if isinstance(target, list) or (place.resource and place.path[-1] in _COMMAND_KEYS):
        return [f'- "{word}"' for line in lines for word in shlex.split(line)]
    return list(lines)


def _edit(tree: Tree | None, path: Sequence[str], form: str, lines: Sequence[str]) -> Tree:
    """Return `tree` with the lines below `path`. Mappings and lists are changed in place."""
    if not path:
        return _joined(tree, form, lines)
    if isinstance(tree, str) and tree:  # The values of a Helm release can be YAML in a string.
        return _dump([_edit(next(iter(_load(tree)), None), path, form, lines)])
    if isinstance(tree, list):
        if _at(tree, path[:1]) is None:
            raise CannotPaste
        tree[int(path[0])] = _edit(tree[int(path[0])], path[1:], form, lines)
        return tree
    mapping = as_mapping(tree)
    mapping[path[0]] = _edit(mapping.get(path[0]), path[1:], form, lines)
    return mapping


def _joined(tree: Tree | None, form: str, lines: Sequence[str]) -> Tree:
    is_list = lines[0].startswith("- ")
    if form in ("text", "flags") and not is_list:
        text = tree or ""
        if not isinstance(text, str):
            raise CannotPaste
        return ("\n" if form == "text" else " ").join([text, *lines]).strip()
    [added] = _load("\n".join(lines))
    if isinstance(added, list) and (isinstance(tree, list) or not tree):
        return [*(tree or []), *added]
    if isinstance(added, dict) and (isinstance(tree, dict) or not tree):
        mapping = as_mapping(tree)
        mapping |= as_mapping(merge_trees(mapping, added, []))
        return mapping
    raise CannotPaste
