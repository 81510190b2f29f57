"""Tables of facts that studies write as plain text, so that they can be held against their sources.

Decides: how a table is read.  May not know: what stands in it.
"""

from __future__ import annotations

import re
from collections.abc import Iterator


def table_lines(text: str) -> list[list[str]]:
    """A table of a line each, its columns set apart by bars.

    >>> table_lines("etcd | 2 4\\nzookeeper | 0 0")
    [['etcd', '2 4'], ['zookeeper', '0 0']]
    """
    return [line.split(" | ") for line in text.strip().splitlines()]


def parse_named_entries(text: str) -> Iterator[tuple[str, str]]:
    """Names with their texts, `name: text`; a text goes on in lines that are indented.

    >>> dict(parse_named_entries("etcd: Reads confirm the leader\\n  with a quorum."))
    {'etcd': 'Reads confirm the leader with a quorum.'}
    """
    for entry in re.split(r"\n(?! )", text.strip()):
        name, _, told = " ".join(entry.split()).partition(": ")
        yield name, told
