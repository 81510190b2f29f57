"""Split the name of a result column into the parts that its metric declares.

A name belongs to a metric only if it has one of the forms in `Definition.columns`. A custom metric
such as `latency_max_us` is therefore not mistaken for the built-in metric `latency`.
"""

import re
from collections.abc import Iterable
from typing import NamedTuple

from capray.measures.definition import Definition

# The placeholders in the forms of column names. `inputs/phases.py` explains the phases and sides.
PARTS = {
    "phase": r"(?P<phase>before|during|after|final)(?:_\d+)?",
    "side": r"(?P<side>majority|minority|largest|(?:n\d+)+|.+_group)",
    "kind": r"(?P<kind>read|write)",
    "name": r".+",  # This is the name of a region or of a group of clients.
    "number": r"\d+",
}


class Column(NamedTuple):
    """What the name of a built-in column says. A part that the name lacks is empty.

    Attributes:
        phase: `before`, `during` or `after` the faults, or `final` for the final reads.
        side: The side of the partition, such as `majority`.
        kind: The kind of request, which is `read` or `write`.
        is_flag: Whether the column says that the metric's event never happened.
    """

    definition: Definition
    phase: str = ""
    side: str = ""
    kind: str = ""
    is_flag: bool = False


class ColumnParser:
    """Finds the metric that declares a column, among the given `definitions`."""

    def __init__(self, definitions: Iterable[Definition]) -> None:
        # A side can have any name, so a longer metric such as `stale_reads_ordered` comes first.
        self.definitions = sorted(definitions, key=lambda it: -len(it.measure))

    def parse(self, name: str) -> Column | None:
        """Return the parts of the column `name`, or None if no metric declares that name."""
        for definition in self.definitions:
            for form in definition.column_forms:
                if match := _match(form, name):
                    is_flag = bool(definition.never) and form.endswith("_censored")
                    return Column(definition, is_flag=is_flag, **match.groupdict(""))
        return None


def _match(form: str, name: str) -> re.Match[str] | None:
    """Match a column's name against a form. Most forms differ in their start, and need no pattern."""
    if not name.startswith(form.partition("[")[0].partition("{")[0]):
        return None
    return re.fullmatch(form.replace("[", "(?:").replace("]", ")?").format_map(PARTS), name)
