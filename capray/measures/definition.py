"""The user-facing definition of a metric.

Each metric is defined in the module that computes it. The HTML report, docs/measures.md and the
output of `capray run` are generated from these definitions.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Literal, NamedTuple

from capray.measures.inputs.phases import metric_column_name

Direction = Literal["higher", "lower", "neither", ""]


class Definition(NamedTuple):
    """The description of one metric. `measure` is the prefix of the metric's column names."""

    measure: str
    of: str  # the input: H is the history and faults, V the replica versions, C the counters
    # The definition and its citation. `definitions_from_docstring` reads both from the module
    # docstring.
    text: str = ""
    source: str = ""
    how: str = "share"  # how values are formatted: share, us, count or word
    # The date on which the metric was added, or empty if all results have it. Digests omit metrics
    # that were added later, so that older results keep their digests.
    since: str = ""
    # the columns of this metric that already existed before `since`
    always: tuple[str, ...] = ()
    # Maps each label that `capray run` prints to its column. A column that contains `*` is shown in
    # the table by phase, with the phase in place of the `*`.
    lines: Mapping[str, str] = {}
    # `lines` are omitted if this other column has a value, because a better metric exists then
    unless: str = ""
    # A shorthand for `lines` if the column has the metric's own name. A label that contains
    # `{kind}` gives one line for reads and one for writes.
    line: str = ""
    # The metric's former names, oldest first. They still work in results, scripts, stories and
    # options, and digests use the oldest name.
    was: tuple[str, ...] = ()
    # Which values are worse. Every built-in metric must say so, and `neither` declares that no
    # change of the metric is a regression.
    worse: Direction = ""
    # Whether the metric reports wrong results, of which a flawless trial has none. A comparison
    # covers all such metrics by default, and needs no test for an anomaly that the baseline lacks.
    is_anomaly: bool = False


class Censoring(NamedTuple):
    """The column that flags a trial whose timed event never happened, and the words for that."""

    flag: str
    outcome: str


def definitions_from_docstring(
    words: str | None, *definitions: Definition, since: str = ""
) -> tuple[Definition, ...]:
    """Complete a module's metric definitions with the texts in the module's docstring.

    Each entry in `words` has the form `name: text [source]`, with indented continuation lines.
    `since` applies to every definition that has no date of its own.

    >>> docstring = "gap: The longest outage. [a paper]"
    >>> definitions_from_docstring(docstring, Definition("gap", "H"))[0][2:4]
    ('The longest outage.', 'a paper')
    """
    entries = re.findall(r"^(\w+): (.*(?:\n +.*)*)", words or "", re.MULTILINE)
    texts = {
        name: " ".join(text.split()).removesuffix("]").partition(" [") for name, text in entries
    }
    completed = []
    for definition in definitions:
        text, _, source = texts.get(definition.measure, (definition.text, "", definition.source))
        name = definition.measure + ("_us" if definition.how == "us" else "")
        if "{kind}" in definition.line:
            kinds = ["read", "write"]
        elif definition.line:
            kinds = [""]
        else:
            kinds = []
        lines = {
            definition.line.format(kind=kind): metric_column_name(name, kind=kind) for kind in kinds
        }
        added = definition.since or since
        completed.append(
            definition._replace(
                text=text, source=source, lines=lines or definition.lines, since=added
            )
        )
    return tuple(completed)
