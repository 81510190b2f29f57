"""Parse the plain-text tables in which studies list published facts.

The tables are plain text so that a reader can easily compare them with their sources.
"""

from __future__ import annotations

import re
from collections.abc import Iterator


def table_lines(text: str) -> list[list[str]]:
    """Split a text into rows, and split each row into cells at the vertical bars.

    >>> table_lines("etcd | 2 4\\nzookeeper | 0 0")
    [['etcd', '2 4'], ['zookeeper', '0 0']]
    """
    return [line.split(" | ") for line in text.strip().splitlines()]


def parse_named_entries(text: str) -> Iterator[tuple[str, str]]:
    """Yield a pair for each `name: text` entry. An entry continues on indented lines.

    >>> dict(parse_named_entries("etcd: Reads confirm the leader\\n  with a quorum."))
    {'etcd': 'Reads confirm the leader with a quorum.'}
    """
    for entry in re.split(r"\n(?! )", text.strip()):
        name, _, description = " ".join(entry.split()).partition(": ")
        yield name, description
