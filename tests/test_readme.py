"""The README's numbers and pictures match what capray computes, and its links reach every page.

`python tests/test_readme.py` reruns the built-in sweep into results/main-experiment, and then writes
the README's numbers and pictures. With `--no-sweep`, it uses the stored results as they are. The
real trials are always those in results/main-experiment-real.
"""

from __future__ import annotations

import re
import shlex
import subprocess
import sys
from functools import cache
from pathlib import Path
from textwrap import fill

import pytest
from support.doc_pages import PAGES, ROOT, code_blocks, markdown_table
from support.stored_real_trials import COLUMNS, REAL, compare_readme_rows

from capray.commands.terminal.sweep_table import SweepColumn, build_sweep_columns
from capray.rendering.curves_file import load_curves
from capray.report.curves import Curves, add_real_trials
from capray.report.figures.static.canvas import render_svg_versions
from capray.report.figures.static.curves_svg import NARROW, WIDE, draw_curves_svg
from capray.report.figures.static.headline_dots import draw_headline_dots
from capray.report.pages.sweep_page import summarize_default_partition
from capray.report.plot_series import normalize_rows
from capray.report.prose.spread import describe_hidden_results
from capray.report.summary_by_database import BOTH, NONE_DID, PartitionSummary
from capray.studies.partition_sweep import build_partition_sweep
from capray.sweep.grid import build_trial_scenario, points, trial_key
from capray.sweep.results import Results
from capray.sweep.run import rerun_row
from capray.theme import percent

pytestmark = pytest.mark.extended

README, RESULTS = ROOT / "README.md", "results/main-experiment"
MANUAL = ROOT / "docs" / "main-experiment.md"
ANEW = "run: python tests/test_readme.py"
SHOWN = ("record", "availability_during_minority", "stale_share_ordered_during", "lost_writes")
LOSS = r"lost ([\d,]+) \(\S+\) of the ([\d,]+) writes"  # in the output of `capray run`
NUMBER = "The simulated Redis loses {} of the {} writes that it acknowledged during the partition."


def capray(*words: str) -> str:
    """What a command prints."""
    command = [sys.executable, "-m", "capray", *words]
    return subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, text=True, check=True).stdout


@cache
def summary() -> PartitionSummary:
    """Return the stored results of the partition that the main table shows."""
    results = Results(ROOT / RESULTS)
    return summarize_default_partition(results.ordered(), results.manifest())


def results_table() -> str:
    """Return the table of `capray sweep` as Markdown, with each range and real value."""
    headings = {
        "minority": "Availability, minority side",
        "majority": "Availability, majority side",
        "reads": "Stale reads",
        "count": "Acknowledged writes lost",
        "from": "Shortest partition that lost a write",
    }
    columns = [column for column in build_sweep_columns(summary()) if column.below in headings]

    def cell(column: SweepColumn, label: str) -> str:
        spread = column.ranges.get(label, "").replace("-", "\N{EN DASH}")
        simulated = column.cells[label] + (f" ({spread})" if spread else "")
        if (name := dict(zip(headings, COLUMNS)).get(column.below)) is None:
            return simulated
        metric = compare_readme_rows()[label].metrics[name]
        real = f"{metric.real:,}" if name == "lost_writes" else percent(metric.real)
        return f"{simulated}<br>{'**real {}**' if metric.is_outside else 'real {}'}".format(real)

    body = [(row.name, *(cell(each, row.label) for each in columns)) for row in summary().stores]
    table = markdown_table(("Configuration", *(headings[column.below] for column in columns)), body)
    return table.replace("|---" * (len(columns) + 1), "|---" + "|---:" * len(columns))


def with_outcomes(text: str) -> str:
    """Return the manual's page with the distinct outcomes that `capray sweep` prints."""
    sentences = describe_hidden_results(summary().stores)
    items = "".join(f"{fill(f'- {each}', 100, subsequent_indent='  ')}\n" for each in sentences)
    return re.sub(r"(?s)(?<=<!-- outcomes -->\n).*?(?=<!-- end of outcomes -->)", items, text)


@cache
def curves() -> Curves:
    return add_real_trials(load_curves(ROOT / RESULTS), normalize_rows(Results(REAL).ordered()))


def pictures() -> dict[str, str]:
    """Return the curves and the dot figure by file name: wide and narrow, light and dark."""
    return render_svg_versions(
        "curves", lambda wide, colours: draw_curves_svg(curves(), WIDE if wide else NARROW, colours)
    ) | render_svg_versions(
        "headline", lambda *look: draw_headline_dots(summary(), *look, titled=False)
    )


def with_numbers(text: str) -> str:
    """Return the README with its results table and the numbers that its `capray run` prints."""
    lines = (line for block in code_blocks(README) for line in block.text.splitlines())
    command = next(line for line in lines if line.startswith("capray run"))
    output = " ".join(capray(*shlex.split(command)[1:]).split())
    [(lost, acknowledged)] = re.findall(LOSS, output)
    text = re.sub(r"(?<=<!-- number -->\n).*", NUMBER.format(lost, acknowledged), text)
    return re.sub(r"(?s)(?<=<!-- results -->\n).*?(?=<!-- end -->)", results_table(), text)


def test_readme_numbers_match_the_computed_results() -> None:
    text = README.read_text()
    assert "<!-- number -->" in text and "<!-- results -->" in text
    assert with_numbers(text) == text, ANEW
    assert summary().shows_theorem
    assert with_outcomes(MANUAL.read_text()) == MANUAL.read_text(), ANEW


def test_readme_figures_are_up_to_date_and_show_the_cap_trade_off() -> None:
    for name, svg in pictures().items():
        assert (ROOT / "docs" / name).read_text() == svg, ANEW
    assert BOTH in pictures()["headline.svg"] and NONE_DID in pictures()["headline.svg"]


def test_the_stored_trials_are_those_that_the_built_in_sweep_runs() -> None:
    sweep = build_partition_sweep("default")
    stored = {row["key"]: row for row in Results(ROOT / RESULTS).rows()}
    planned = {
        trial_key(point, seed): digest
        for point in points(sweep)
        for digest in [build_trial_scenario(sweep, point, 0).digest()]
        for seed in filter(point.has_seed, range(sweep.seeds))
    }
    assert {key: row["scenario"] for key, row in stored.items()} == planned, ANEW
    # The first trial that loses a write is cheap, and it shows a changed policy or metric.
    lossy = {
        row.label: f"{row.first_loss_us / 1e6:g}s" for row in summary().stores if row.first_loss_us
    }
    for point in points(sweep):
        if (point.nodes, point.duration) == (summary().nodes, lossy.get(point.variant.label)):
            row = stored[trial_key(point, 0)]
            rerun = rerun_row(sweep, row)
            assert [rerun[name] for name in SHOWN] == [row[name] for name in SHOWN], ANEW


def test_the_figure_has_every_database_at_many_durations_and_sizes() -> None:
    by_duration, by_size = (row[0].axis for row in curves().panels)
    assert len(curves().printed_lines) == 10 and len({line.label for line in curves().lines}) == 15
    assert all(len(ticks) >= 12 for ticks in by_duration.trials.values())
    assert all(
        [tick.position for tick in sorted(own)] == [3, 5, 9, 25] for own in by_size.trials.values()
    )
    assert sum(axis == "duration" for axis, _ in curves().marks) == 9  # One server has no timeout.


def test_every_results_row_has_a_real_server_trial_from_an_idle_machine() -> None:
    real = compare_readme_rows()
    assert real.keys() == {row.label for row in summary().stores}
    assert not any(row["machine_busy"] for row in Results(REAL).rows())
    assert all(
        row.metrics[name].is_outside is not None for row in real.values() for name in COLUMNS
    )


def test_figure_has_real_server_trials_below_and_above_the_failover_thresholds() -> None:
    lost = curves().panels[0][-1]
    assert {line.label for line in curves().printed_lines} == {
        label for label, points in lost.real_points.items() if points
    }
    for label, column in (
        ("redis", "lost_writes"),
        ("zookeeper, leader in minority", "leader_changes"),
    ):
        trials = [point.trials[0] for point in lost.real_points[label]]
        assert not trials[0][column] and all(trial[column] for trial in trials[-2:]), label


def linked(page: Path) -> set[Path]:
    """The pages that one leads to."""
    names = re.findall(r"\]\(([^):#]+\.md)", page.read_text())
    return {(page.parent / name).resolve() for name in names}


def test_every_docs_page_is_within_two_clicks_of_the_readme() -> None:
    near = linked(README)
    assert not {page.resolve() for page in PAGES[1:] if page.parent.name == "docs"} - near.union(
        *map(linked, near)
    )


if __name__ == "__main__":
    if "--no-sweep" not in sys.argv:
        capray("sweep", "--fresh", "--engine", "tasks", "--out", RESULTS)
    MANUAL.write_text(with_outcomes(MANUAL.read_text()))
    README.write_text(with_numbers(README.read_text()))
    for name, svg in pictures().items():
        (ROOT / "docs" / name).write_text(svg)
