"""Only capray.measures.readings interprets the columns that qualify a metric.

An output that reads such a flag has a rule of its own, and sooner or later contradicts the others.
"""

import ast
import re

import pytest
from support.layers import FILES, SCRIPTS, place

from capray.measures.measure import MEASURES

FLAGS = (
    *("_censored", "outage_unresolved", "outage_lower_bound", "_is_lower_bound"),
    *("outage_of_shard", "recovery_unresolved"),
    *("unsettled_loss", "unsettled_outage", "unchecked_writes", "unavailable_writes"),
)
FLAG = re.compile(rf"\w*({'|'.join(FLAGS)})\w*\$?")
CONSTANTS = {"LOWER_BOUND", "UNAVAILABLE", "UNCHECKED"}
OF_CONSTANTS = ("capray.measures.consistency.lost_writes", "capray.measures.readings")
COMPUTE_ROWS = (
    *(f"measures/{name.replace('.', '/')}.py" for names in MEASURES.values() for name in names),
    "measures/revisions.py",
)
STORE_OR_EXPORT_ROWS = ("sweep/storage/",)


def find_flags(source: str) -> list[str]:
    """Return the flags that some code names, in a string, a part of an f-string or a constant."""
    if not any(
        part in source for part in (*FLAGS, *CONSTANTS)
    ):  # Parsing every file would take seconds.
        return []
    found = []
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Constant) and isinstance(node.value, str):
            found += filter(FLAG.fullmatch, node.value.split("|"))
        elif isinstance(node, ast.ImportFrom) and node.module in OF_CONSTANTS:
            found += [alias.name for alias in node.names if alias.name in CONSTANTS]
    return found


def test_no_output_reads_a_flag():
    declarations = (
        "measures/definition.py",
        "measures/columns.py",
        "measures/descriptions.py",
        "measures/study_definitions.py",
    )
    allowed = ("measures/readings.py", *declarations, *COMPUTE_ROWS, *STORE_OR_EXPORT_ROWS)
    # The metric of members.py computes a row too, in which it stores the bounds of part of a trial.
    scripts = [path for path in SCRIPTS if path.name != "members.py"]
    paths = [*(path for path in FILES if not place(path).startswith(allowed)), *scripts]
    flags = {str(path): find_flags(path.read_text(encoding="utf-8")) for path in paths}
    assert {path: found for path, found in flags.items() if found} == {}


@pytest.mark.parametrize(
    "source",
    [
        "row.get('write_outage_censored')",
        "row[f'recovery_first_{kind}_censored']",
        "row[f'outage_unresolved_{kind}']",
        "row.has('unsettled_loss')",
        "from capray.measures.consistency.lost_writes import UNCHECKED",
    ],
)
def test_each_way_to_read_a_flag_is_found(source):
    assert find_flags(source)
