"""Check that the manual lists the parts that contributors can add."""

from generators.doc_pages import ROOT

from capray.scenario.partition_shapes import SHAPES


def test_faults_page_lists_every_partition_topology() -> None:
    page = (ROOT / "docs" / "faults.md").read_text()
    assert [name for name in SHAPES if f"`{name}`" not in page] == []
