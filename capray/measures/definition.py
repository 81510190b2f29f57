"""The definition of a measure in words, which stands in the file of the function that measures it.

The page of a sweep, docs/measures.md and the lines of `capray run` are made of it.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import NamedTuple

from capray.measures.inputs.phases import metric_column_name


class Definition(NamedTuple):
    """A measure: what its columns begin with, what it is read from, what it is, and its source."""

    measure: str
    of: str  # H: history and faults alone; V: versions that replicas applied; C: counters
    # What it is, and who says so: `definitions_from_docstring` finds both in the file's docstring.
    text: str = ""
    source: str = ""
    how: str = "share"  # how a value of it is written: share, us, count, word
    # The day from which on results have it; empty: all have it. A digest leaves out what came
    # later, so that older results keep theirs.
    since: str = ""
    # its columns that results from before `since` have too
    always: tuple[str, ...] = ()
    # What `capray run` calls its columns. A column with `*` stands in the table by phase: the
    # phase takes that place.
    lines: Mapping[str, str] = {}
    # the measure that says it better: where that one is known, `lines` are left out
    unless: str = ""
    # In place of `lines`, where the column has the measure's own name; with `{kind}` one each for
    # reads and one for writes.
    line: str = ""
    # Its earlier names, the first one first. They go on working in results, scripts, stories and
    # options, and digests have the first.
    was: tuple[str, ...] = ()


def definitions_from_docstring(
    words: str | None, *definitions: Definition, since: str = ""
) -> tuple[Definition, ...]:
    """The definitions of a file, with their texts from its docstring: `measure: text [source]`, the
    next lines indented. `since`: of all of them.

    >>> definitions_from_docstring("gap: the longest time without an ok [a paper]", Definition("gap", "H"))[0][2:4]
    ('the longest time without an ok', 'a paper')
    """
    found = re.findall(r"^(\w+): (.*(?:\n +.*)*)", words or "", re.MULTILINE)
    texts = {name: " ".join(text.split()).removesuffix("]").partition(" [") for name, text in found}
    whole = []
    for one in definitions:
        text, _, source = texts.get(one.measure, (one.text, "", one.source))
        name = one.measure + "_us" * (one.how == "us")
        kinds = ("read", "write") if "{kind}" in one.line else ("",) if one.line else ()
        lines = {one.line.format(kind=kind): metric_column_name(name, kind=kind) for kind in kinds}
        added = one.since or since
        whole.append(one._replace(text=text, source=source, lines=lines or one.lines, since=added))
    return tuple(whole)
