"""Check the table of partition topologies in docs/faults.md against the simulator."""

import re

import pytest
from generators.doc_pages import ROOT

from capray.scenario.partition_shapes import SHAPES, resolve

TABLE = (ROOT / "docs" / "faults.md").read_text().split("<!-- shapes -->")[1].split("<!--")[0]
# The last cell of a row spells out the topology for five nodes with the leader 0.
LAST_CELLS = dict(re.findall(r"(?m)^\| `([\w-]+)` \| .* \| (.*) \|$", TABLE)[1:])
# A cell with further words gives only an example, or assumes zones.
EQUIVALENTS = {
    name: cell.strip("`").replace("\\|", "|")
    for name, cell in LAST_CELLS.items()
    if cell.endswith("`")
}


def test_the_table_has_a_row_for_each_topology():
    assert tuple(LAST_CELLS) == SHAPES


def test_most_topologies_have_an_exact_equivalent():
    assert len(EQUIVALENTS) > len(SHAPES) / 2


@pytest.mark.parametrize("name", EQUIVALENTS)
def test_a_pasted_equivalent_blocks_the_same_links_as_the_name(name):
    named = resolve(name, 5, leader=0)
    pasted = resolve(EQUIVALENTS[name], 5, leader=0)
    assert set(pasted.blocked) == set(named.blocked)
