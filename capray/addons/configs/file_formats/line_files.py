"""Parse files that have one key per line.

`parse_lines` is tolerant, because it reads a file before its product is known. It takes `key=value`,
`key: value` or `key value`, with comments, quotes and continued lines, which also covers
environment files, systemd units and shell scripts. A file of a product with a syntax of its own is
then parsed again by that product's rules, for example with `parse_properties`.
"""

import re
from collections.abc import Iterator
from pathlib import Path

import javaproperties

from capray.addons.configs.entries import (
    Entry,
    apply_placeholder_defaults,
    blank_out_templates,
    unquote,
)
from capray.addons.configs.file_formats.embedded import holds_flags, parse_flags
from capray.addons.configs.file_formats.loader import Loader

_PAIR = re.compile(
    r"(?:(?:export|ENV|(?i:ALTER SYSTEM SET|CONFIG SET))\s+|Environment=\"?)?"
    r"'?([A-Za-z_][\w.-]*)'?(?:\s*[=:]\s*|\s+|$)(.*)"
)
_HEADING = re.compile(r"\[([\w .-]+)\]")
_QUOTED = re.compile(r"""("[^"]*"|'[^']*')\s*(?:[#;].*)?""")
_OPEN_QUOTE = re.compile(r"""[\w. -]+=\s*(["'])(?:(?!\1).)*""")
_COMMAND = re.compile(r"""(?:^|[\s/="])([a-z][\w-]{1,30})["\s,]+(?:\S+\s+)?(?:--[a-z]|-c )""")


def parse_lines(text: str, loader: Loader, path: Path | None = None) -> list[Entry]:
    """Return the entries of a text. `path` is unused, because this syntax has no includes."""
    entries: list[Entry] = []
    heading: tuple[str, ...] = ()
    for line in _logical_lines(without_templates(text)):
        loader.count_item()
        if title := _HEADING.fullmatch(line):
            heading = (title[1],)
        else:
            entries += [entry._replace(parents=heading) for entry in _parse_line(line)]
    return entries


def parse_properties(text: str, loader: Loader, path: Path | None = None) -> list[Entry]:
    """Return the entries of a Java properties file, in which only a whole line can be a comment."""
    entries = []
    try:
        for line in javaproperties.parse(without_templates(text)):
            loader.count_item()
            if isinstance(line, javaproperties.KeyValue):
                entries.append(Entry(line.key, line.value.strip()))
    except ValueError:  # The library's message quotes the text, which may hold a password.
        raise loader.refusal("it has an invalid \\u escape") from None
    return entries


def without_templates(text: str) -> str:
    """Return a text with the defaults of its placeholders, and without template expressions."""
    return apply_placeholder_defaults(blank_out_templates(text))


def _logical_lines(text: str) -> Iterator[str]:
    """Yield the lines that are not comments, joined where a backslash or a quote continues them."""
    parts: list[str] = []
    quote = ""
    for line in map(str.strip, text.split("\n")):
        if not quote and line.startswith(("#", "!", ";", "//")):
            continue
        if quote:
            quote = "" if quote in line else quote
        elif not parts and (opened := _OPEN_QUOTE.fullmatch(line)):
            quote = opened[1]
        parts.append(line.removesuffix("\\"))
        if not quote and not line.endswith("\\"):
            if joined := " ".join(parts).strip():
                yield joined
            parts = []
    # After a quote that is never closed, the remaining lines are ordinary lines.
    yield from parts if quote else [" ".join(parts)]


def _parse_line(line: str) -> list[Entry]:
    if line.startswith("--"):
        return parse_flags(line)
    if command := _COMMAND.search(line):
        arguments = line[command.end(1) :].strip()
        return [Entry(command[1], arguments), *parse_flags(arguments)]
    pair = _PAIR.fullmatch(line)
    if pair is None:
        return []
    key, rest = pair[1], pair[2].removesuffix('"') if line.startswith('Environment="') else pair[2]
    quoted = _QUOTED.fullmatch(rest)
    value = unquote(quoted[1] if quoted else rest.partition("#")[0].rstrip().removesuffix(";"))
    return [Entry(key, value), *(parse_flags(value) if holds_flags(key) else [])]
