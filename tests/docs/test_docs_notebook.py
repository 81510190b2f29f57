"""docs/python.md as a real notebook, whose author then edits a policy between two sweeps.

CI also runs this file outside the checkout, where the kernel finds only the installed package.
"""

import os
import sys
from pathlib import Path

import pytest
from generators.doc_pages import DOCS, code_blocks
from generators.marked_parts import BETWEEN
from nbclient import NotebookClient
from nbformat.v4 import new_code_cell, new_notebook

pytestmark = [pytest.mark.extended, pytest.mark.xdist_group("notebook")]

GUIDE = DOCS / "python.md"
[STORES] = [it.text for it in code_blocks(DOCS / "own-policy.md") if it.file == "stores.py"]
SWEEP = """
own = capray.Sweep(
    name="own",
    variants=[capray.Variant(label="CP", policy=CP)],
    grids=[capray.Grid(nodes=[3], durations=["2s"])],
    seeds=1,
    at="1s",
    after="1s",
    base={"cut_mode": "drop"},
)
own_results = capray.run_sweep(own, "results/own", engine="local")
print(own_results.to_pandas()["availability_during_minority"][0])
print(capray.Cluster(CP, nodes=3).partition("0|1,2").write(0, "x", 1).type)
"""
# The cells that follow the guide, by name.
OWN_CELLS = {
    "stores": STORES,
    "first sweep": SWEEP,
    "edit": STORES.replace("== majority(self.nodes)", "== 1"),
    "second sweep": SWEEP,
    "table": "own_results",
    "picture": "capray.plot_curves(own_results)",
    "show": "capray.plot_curves(own_results).show()",
}


def cell_of(block):
    """Return the text that a reader types into a cell for one of the guide's code blocks."""
    if block.file:
        return f"%%writefile {block.file}\n{block.text}"
    return f"%%bash -e\n{block.text}" if block.language == "sh" else block.text


class RecordingClient(NotebookClient):
    """Keeps each replacement of an output, of which the notebook itself has only the last."""

    def process_message(self, msg, cell, cell_index):
        if msg["msg_type"] == "update_display_data":
            cell.metadata.setdefault("updates", []).append(msg["content"]["data"]["text/plain"])
        return super().process_message(msg, cell, cell_index)


@pytest.fixture(scope="module")
def cells(tmp_path_factory):
    """Run the notebook, and return each cell by its name or its number."""
    blocks = [block for block in code_blocks(GUIDE) if block.language != "text"]
    cells = {
        name: new_code_cell(text)
        for name, text in (*enumerate(map(cell_of, blocks)), *OWN_CELLS.items())
    }
    folder = tmp_path_factory.mktemp("notebook")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PATH", str(Path(sys.executable).parent), prepend=os.pathsep)
        # The user's own kernels and profiles must not take part.
        for name in ("JUPYTER_DATA_DIR", "IPYTHONDIR"):
            patch.setenv(name, str(folder / ".jupyter"))
        RecordingClient(new_notebook(cells=list(cells.values()))).execute(cwd=str(folder))
    return cells


def printed(cell):
    return "".join(output.text for output in cell.outputs if output.get("name") == "stdout")


def test_the_notebook_prints_what_the_guide_shows(cells):
    texts = {f"```text\n{printed(cell).rstrip()}\n```\n" for cell in cells.values()}
    shown = dict(BETWEEN.findall(GUIDE.read_text()))
    assert len(shown) >= 5
    assert [mark for mark, text in shown.items() if text not in texts] == []
    assert any("1 passed" in text for text in texts)


def test_an_edited_policy_runs_again(cells):
    assert printed(cells["first sweep"]).split() == ["0.0", "info"]
    notes = "".join(it.text for it in cells["second sweep"].outputs if it.get("name") == "stderr")
    assert "changed" in notes and "--no-run" not in notes
    assert printed(cells["second sweep"]).split() == ["1.0", "ok"]


def test_the_notebook_shows_a_table_a_picture_and_a_plotly_figure(cells):
    assert "text/html" in cells["table"].outputs[0].data
    assert "image/svg+xml" in cells["picture"].outputs[0].data
    assert any("application/vnd.plotly.v1+json" in it.data for it in cells["show"].outputs)


def test_a_sweep_shows_its_progress_in_the_cell_and_then_erases_it(cells):
    first, *_, finished, last = cells["first sweep"].metadata["updates"]
    assert "0/1 trial" in first
    assert "1/1 trial" in finished
    assert last == ""
