"""docs/contributing.md: the parts that it shows are what their folders take."""

from __future__ import annotations

from support.doc_pages import ROOT, code_blocks

from capray.scenario import partition_shapes
from capray.scenario.partition_shapes import SHAPES

CODE = [one for one in code_blocks(ROOT / "docs" / "contributing.md") if one.language == "python"]


def test_example_partition_topology_splits_the_nodes_into_pairs() -> None:
    (text,) = [one.text for one in CODE if "-> ResolvedPartition" in one.text]
    names = dict(vars(partition_shapes))
    exec(text, names)  # noqa: S102 (as if it stood in that file)
    assert names["_pairs"](5, 0, ()).groups == ((0, 1), (2, 3), (4,))


def test_faults_page_lists_every_partition_topology() -> None:
    page = (ROOT / "docs" / "faults.md").read_text()
    assert [name for name in SHAPES if f"`{name}`" not in page] == []
