"""`Cursor`, with which the readers of resources, charts and containers walk through YAML.

A cursor knows its path from the root of the document, so each entry that it produces has a place.
"""

import re
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, replace
from pathlib import Path

from capray.addons.configs.entries import (
    Entry,
    Place,
    apply_placeholder_defaults,
    is_secret_key,
    placed,
)
from capray.addons.configs.file_formats.comments import without_comments
from capray.addons.configs.file_formats.embedded import holds_flags, parse_flags
from capray.addons.configs.file_formats.loader import Loader
from capray.addons.configs.file_formats.yaml_files import (
    InvalidYaml,
    Tree,
    as_mapping,
    as_text,
    load_documents,
    scalars,
)
from capray.addons.configs.values import parse_boolean
from capray.scenario.validation import MAX_NODES

RENDER = "Pass the rendered file instead, such as the output of `helm template`"


@dataclass(frozen=True)
class Cursor:
    """A value in a YAML document. `cursor["a.b"]` moves down, also to a value that is missing.

    Attributes:
        tree: The value, or None if the document has no value at this path.
        loader: The loader of the file.
        path: The keys from the root of the document, with list indexes as digits.
        resource: The kind of the Kubernetes resource that the document is, if any.
        name: The name of that resource.
        chart_major: In the values of a release, the major version of its chart, if it is given.
    """

    tree: Tree | None
    loader: Loader
    path: tuple[str, ...] = ()
    resource: str = ""
    name: str = ""
    chart_major: int | None = None

    def __getitem__(self, dotted: str) -> Cursor:
        cursor = self
        for key in dotted.split("."):
            cursor = cursor.child(key)
        return cursor

    def __bool__(self) -> bool:
        return bool(self.tree)

    def child(self, key: str) -> Cursor:
        """Return the value of one key, which may contain dots."""
        return replace(self, tree=as_mapping(self.tree).get(key), path=(*self.path, key))

    def children(self) -> list[Cursor]:
        """Return the values of a mapping or the items of a list."""
        if isinstance(self.tree, list):
            items = enumerate(self.tree)
            return [replace(self, tree=item, path=(*self.path, str(n))) for n, item in items]
        return [self.child(key) for key in as_mapping(self.tree)]

    @property
    def key(self) -> str:
        """The last key of the path."""
        return self.path[-1] if self.path else ""

    @property
    def text(self) -> str:
        """The scalar value, or "" if the value is missing, a list or a mapping."""
        return apply_placeholder_defaults(self.tree).strip() if isinstance(self.tree, str) else ""

    def is_on(self, default: bool = False) -> bool:
        """Return a boolean value. Raises InputError if it is a placeholder or is not valid."""
        if not self.text:
            return default
        if (value := parse_boolean(self.text)) is None:
            raise self.loader.refusal(f"the value of {self.key} is neither true nor false")
        return value

    def count(self, default: int) -> int:
        """Return a number of servers. Raises InputError if it is a placeholder or is too large."""
        if not self.text:
            return default
        if not re.fullmatch("[0-9]{1,9}", self.text):
            raise self.loader.refusal(
                f"the value of {self.key} is a placeholder or is not a whole number", RENDER
            )
        if int(self.text) > MAX_NODES:
            raise self.loader.refusal(f"it starts more than {MAX_NODES} servers")
        return int(self.text)

    def mark_inactive(self) -> None:
        """Record that the keys in and below this value are known to have no effect."""
        if self.tree is not None:
            self.loader.inactive.append(as_text({self.key: self.tree}))

    def place(self, form: str, key: str = "") -> Place:
        """Return the place of keys that this value holds in the given form."""
        return Place(self.loader.name, form, self.path, key, self.resource, name=self.name)

    def own_place(self, values: Mapping[str, str] | None = None) -> Place:
        """Return the place of this value itself. `values` is as in `Place.values`."""
        parent, spelled = self.path[:-1], dict(values or {})
        return Place(
            self.loader.name, "mapping", parent, self.key, self.resource, spelled, self.name
        )

    def entry(self, key: str, value: str = "") -> list[Entry]:
        """Return this value, or `value` in its stead, as the entry of the product's key `key`.

        The list is empty if the document has no value here.
        """
        entry = Entry(key, value or self.text, (), self.loader.name, self.own_place())
        return [entry] if self and entry.value else []

    def mapping(self) -> list[Entry]:
        """Return an entry for each scalar below this value, with parents relative to this value."""
        entries = list(flatten(self.tree or "", self.loader))
        return [
            entry._replace(file=self.loader.name, place=self._place_below(entry))
            for entry in entries
        ]

    def _place_below(self, entry: Entry) -> Place:
        path = (*self.path, *entry.parents)
        return Place(self.loader.name, "mapping", path, entry.key, self.resource, name=self.name)

    def lines(self, parse: Callable[[str, Loader, Path | None], list[Entry]]) -> list[Entry]:
        """Return the entries of a file that this value holds as a string or as a list of lines."""
        form = "list" if isinstance(self.tree, list) else "text"
        return placed(parse("\n".join(scalars(self.tree)), self.loader, None), self.place(form))

    def document(self) -> list[Entry]:
        """Return the entries of a YAML file that this value holds as a string or as a mapping."""
        if not isinstance(self.tree, str):
            return self.mapping()
        try:
            documents = load_documents(self.tree, self.loader)
        except InvalidYaml:
            raise self.loader.refusal("a file inside it is not valid YAML") from None
        entries = [entry for tree in documents for entry in flatten(tree, self.loader)]
        return placed(entries, self.place("text"))

    def flags(self) -> list[Entry]:
        """Return the options of a command that this value holds as a string or as a list."""
        command = apply_placeholder_defaults(
            " ".join(map(_without_script_comments, scalars(self.tree)))
        )
        command = command.replace("\\\n", " ")
        return placed(parse_flags(command), self.place("flags"))

    def variables(self) -> list[Entry]:
        """Return the environment variables that this value holds as a mapping or as a list."""
        entries = flatten(self.tree or "", self.loader, ("environment",))
        return placed(entries, self.place("env"))


def _without_script_comments(argument: str) -> str:
    """Return a script without its comments. A single word may be a password with `#`."""
    return without_comments(argument) if " " in argument.strip() else argument


def flatten(tree: Tree, loader: Loader, path: tuple[str, ...] = ()) -> Iterator[Entry]:
    """Yield an entry for each scalar that has a key.

    A list item `{name: K, value: V}` or `K=V` is the key K, as in the environment of a container,
    and so is `{option: K, value: V}`. A value under a key such as `args` is parsed as flags too.
    """
    loader.count_item(len(path))
    if isinstance(tree, dict):
        for key, value in tree.items():
            yield from flatten(value, loader, (*path, key))
    elif isinstance(tree, str) and path:
        yield Entry(path[-1], apply_placeholder_defaults(tree).strip().strip("\"'"), path[:-1])
    if path and holds_flags(path[-1]) and not is_secret_key(path[-1]):
        yield from () if isinstance(tree, dict) else parse_flags(" ".join(scalars(tree)))
    elif isinstance(tree, list):
        for number, item in enumerate(tree):
            fields = as_mapping(item)
            name = fields.get("name", fields.get("option"))
            if isinstance(name, str) and {"value", "valueFrom"} & {*fields}:
                yield from flatten(fields.get("value", "$UNRESOLVED"), loader, (*path, name))
            elif isinstance(item, str) and (pair := re.fullmatch(r"(?s)([\w.-]+)=(.*)", item)):
                yield from flatten(pair[2], loader, (*path, pair[1]))
            else:
                yield from flatten(item, loader, (*path, str(number)))
