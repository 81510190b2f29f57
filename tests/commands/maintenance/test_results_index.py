"""`results/README.md` shows every stored result, and its script finds new results by itself."""

from __future__ import annotations

from pathlib import Path

from support.doc_pages import ROOT
from support.tiny_sweep import TINY

from capray import run_sweep
from capray.commands.maintenance.results_index import (
    COMMAND,
    find_stored_results,
    render_index,
    write_index,
)


def test_the_index_and_its_plots_are_up_to_date() -> None:
    folder, advice = ROOT / "results", f"run: {COMMAND}"
    assert (folder / "README.md").read_text() == render_index(folder), advice
    results = find_stored_results(folder)
    assert results and [one.path.name for one in results if not one.has_current_plot] == [], advice


def test_a_new_result_gets_the_question_of_its_script_and_a_plot(tmp_path: Path) -> None:
    (tmp_path / "experiments").mkdir()
    (tmp_path / "experiments" / "tiny.py").write_text('"""Does ABD\nsurvive?\n\nMore text."""')
    folder = tmp_path / "results"
    run_sweep(TINY, folder / "ci-tiny", engine="local", command="tiny.py --scale ci")
    write_index(folder)
    index = (folder / "README.md").read_text()
    assert "**Does ABD survive?**" in index and "python experiments/tiny.py --scale ci" in index
    assert "(ci-tiny/plot.svg)" in index
    [result] = find_stored_results(folder)
    assert result.has_current_plot
    assert not result._replace(manifest={**result.manifest, "digest": "other"}).has_current_plot
