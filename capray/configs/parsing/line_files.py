"""Parse files that have one key per line.

This covers Java properties, postgresql.conf, redis.conf, zoo.cfg, INI files, environment files,
systemd units and shell scripts. Their syntaxes overlap so much that one tolerant parser reads them
all: `key=value`, `key: value` or `key value`, with comments, quotes and continued lines.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

from capray.configs.entries import Entry, apply_placeholder_defaults, blank_out_templates, unquote
from capray.configs.parsing.embedded import holds_flags, parse_flags, parse_sentinel_directives
from capray.configs.parsing.loader import Loader

_PAIR = re.compile(
    r"(?:(?:export|ENV|(?i:ALTER SYSTEM SET|CONFIG SET))\s+|Environment=\"?)?"
    r"'?([A-Za-z_][\w.-]*)'?(?:\s*[=:]\s*|\s+|$)(.*)"
)
_HEADING = re.compile(r"\[([\w .-]+)\]")
_QUOTED = re.compile(r"""("[^"]*"|'[^']*')\s*(?:[#;].*)?""")
_OPEN_QUOTE = re.compile(r"""[\w. -]+=\s*(["'])(?:(?!\1).)*""")
_PROGRAM = re.compile(r"(?:^|[\s/=\"])(etcd|mongod|postgres|redis-server|mysqld)[\"\s,]+-")
_INCLUDES = ("include", "include_if_exists", "include_dir")


def parse_lines(text: str, loader: Loader, path: Path | None = None) -> list[Entry]:
    """Return the entries of a text, with the entries of included files in place of each include.

    `path` is the file that holds the text. Without `path`, the text is a value inside another
    file, and its includes are not followed.
    """
    entries: list[Entry] = []
    heading: tuple[str, ...] = ()
    for line in _logical_lines(apply_placeholder_defaults(blank_out_templates(text))):
        loader.count_item()
        if title := _HEADING.fullmatch(line):
            heading = (title[1],)
            continue
        for entry in _parse_line(line):
            if entry.key.lower() not in _INCLUDES or path is None:
                parents = entry.parents or heading
                entries.append(entry._replace(parents=parents, file=path.name if path else ""))
                continue
            for included in loader.included_files(entry.key.lower(), entry.value, path):
                entries += parse_lines(loader.read(included), loader, included)
    return entries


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
    if directives := parse_sentinel_directives(line):
        return directives
    if program := _PROGRAM.search(line):
        return [Entry(program[1], ""), *parse_flags(line[program.end(1) :])]
    if line.startswith("--"):
        return parse_flags(line)
    pair = _PAIR.fullmatch(line)
    if pair is None:
        return []
    key, rest = pair[1], pair[2].removesuffix('"') if line.startswith('Environment="') else pair[2]
    quoted = _QUOTED.fullmatch(rest)
    value = unquote(quoted[1] if quoted else rest.partition("#")[0].rstrip().removesuffix(";"))
    return [Entry(key, value), *(parse_flags(value) if holds_flags(key) else [])]
