"""`results/README.md` shows every stored result, and its script finds new results by itself."""

import re
import subprocess
from pathlib import Path

import pytest
from generators.doc_pages import ROOT
from generators.results_index import (
    COMMAND,
    PHONE_FIGURES,
    compute_answer,
    find_stored_results,
    render_experiments_index,
    render_index,
    write_index,
)
from support.tiny_sweep import TINY_SWEEP

from capray import Results, run_sweep
from capray.reports.pages.stored_answer import first_sentence
from capray.summaries.curves.origin_notes import describe_other_origin


@pytest.mark.extended
def test_the_index_and_its_plots_are_up_to_date() -> None:
    folder, advice = ROOT / "results", f"run: {COMMAND}"
    assert (folder / "README.md").read_text() == render_index(folder), advice
    assert (ROOT / "experiments/README.md").read_text() == render_experiments_index(folder), advice
    results = find_stored_results(folder)
    assert [result.rank for result in results[:5]] == [0, 1, 2, 3, 4]
    for result in results[:5]:
        assert (result.path / "answer.txt").read_text() == compute_answer(result) + "\n", advice
    assert results and [one.path.name for one in results if not one.has_current_plot] == [], advice


@pytest.mark.extended
def test_the_index_opens_with_the_tradeoff_and_states_no_answer_of_a_small_run() -> None:
    index = (ROOT / "results/README.md").read_text()
    assert index.split("\n## ")[1].startswith("What do CA, CP and AP databases give up")
    for result in find_stored_results(ROOT / "results"):
        answer = first_sentence((result.path / "answer.txt").read_text())
        assert index.count(answer) == (0 if result.is_small else 1)
        assert f"{result.path.name}/plot.svg" in index
    phone_figures = re.findall(r'srcset="(.+?)"', index)
    assert len(phone_figures) == 2 * len(PHONE_FIGURES) + 3  # The sawtooth also has a dark form.
    assert [name for name in phone_figures if not (ROOT / "results" / name).exists()] == []


@pytest.mark.extended
def test_no_report_of_a_small_run_names_another_release() -> None:
    for path in (ROOT / "results").glob("ci-*"):
        results = Results(path)
        assert not describe_other_origin([results.manifest()]), path.name


@pytest.mark.skipif(not (ROOT / ".git").exists(), reason="needs git to list the stored files")
def test_the_stored_results_are_small_and_each_has_its_trials_and_its_manifest() -> None:
    names = subprocess.check_output(["git", "ls-files", "results"], cwd=ROOT, text=True)
    files = [ROOT / name for name in names.splitlines()]
    assert sum(file.stat().st_size for file in files if file.exists()) < 32_000_000
    folders = {file.parent for file in files if file.parents[1].name in ("results", "real")}
    for folder in folders - {ROOT / "results/real"}:
        stored = {file.name.removesuffix(".gz") for file in files if file.parent == folder}
        assert {"manifest.json", "trials.jsonl"} <= stored, folder


@pytest.mark.extended
def test_new_result_is_indexed_with_its_scripts_question_and_a_plot(tmp_path: Path) -> None:
    (tmp_path / "experiments").mkdir()
    script = '''"""Does ABD\nsurvive?\n\nMore text."""
METRICS = ["messages_per_op"]
def answer(results): return f"It did in {len(results.frame())} trials."
'''
    (tmp_path / "experiments" / "tiny.py").write_text(script)
    folder = tmp_path / "results"
    run_sweep(TINY_SWEEP, folder / "ci-tiny", engine="local", command="tiny.py --scale ci")
    write_index(folder)
    index = (folder / "README.md").read_text()
    assert "- [Does ABD survive?](ci-tiny) (8 trials, " in index
    assert (folder / "ci-tiny/answer.txt").read_text() == "It did in 8 trials.\n"
    assert "(ci-tiny/plot.svg)" in index
    [result] = find_stored_results(folder)
    assert result.has_current_plot and "messages" in (result.path / "plot.svg").read_text().lower()
    assert not result._replace(manifest={**result.manifest, "digest": "other"}).has_current_plot
