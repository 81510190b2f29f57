"""The README's numbers and pictures match what capray computes, and its links reach every page.

`python tests/test_readme.py` reruns results/ci-partition-sweep and writes the README's numbers and
pictures from it. With `--no-sweep`, it uses the stored results as they are.
"""

from __future__ import annotations

import re
import shlex
import subprocess
import sys
from functools import cache
from pathlib import Path

from support.doc_pages import ROOT, blocks, rows

from capray.rendering.curves_file import load_curves
from capray.report.curves import Curves
from capray.report.figures.static.canvas import render_svg_versions
from capray.report.figures.static.curves_svg import NARROW, WIDE, draw_curves_svg
from capray.report.figures.static.headline_dots import draw_headline_dots
from capray.report.pages.sweep_page import summarize_default_partition
from capray.report.summary_by_database import BOTH, NONE_DID, PartitionSummary
from capray.sweep.results import Results
from capray.theme import percent

README, RESULTS = ROOT / "README.md", "results/ci-partition-sweep"
ANEW = "run: python tests/test_readme.py"
FEW = ("redis", "cassandra ONE, RF n", "etcd", "cassandra QUORUM, RF n")  # rows of its picture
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


def shown() -> PartitionSummary:
    """Return the rows of the dot figure in the manual."""
    return summary()._replace(stores=tuple(row for row in summary().stores if row.label in FEW))


def results_table() -> str:
    heading = (
        *("Configuration", "Availability, minority side", "Availability, majority side"),
        *("Stale reads", "Acknowledged writes lost", "Seconds of writes lost"),
    )
    body = [
        (
            row.name,
            *(percent(side.answered) for side in row.sides),
            percent(row.stale),
            f"{row.lost_writes:.0f}",
            f"{(row.lost_time_us or 0) / 1e6:.0f}",
        )
        for row in summary().stores
    ]
    return rows(heading, body).replace("|---" * len(heading), "|---" + "|---:" * (len(heading) - 1))


@cache
def curves() -> Curves:
    return load_curves(ROOT / RESULTS)


def pictures() -> dict[str, str]:
    """Return the curves and the dot figure by file name: wide and narrow, light and dark."""
    return render_svg_versions(
        "curves", lambda wide, colours: draw_curves_svg(curves(), WIDE if wide else NARROW, colours)
    ) | render_svg_versions(
        "headline", lambda *look: draw_headline_dots(shown(), *look, titled=False)
    )


def with_numbers(text: str) -> str:
    """Return the README with its results table and the numbers that its `capray run` prints."""
    lines = (line for block in blocks(README) for line in block.text.splitlines())
    command = next(line for line in lines if line.startswith("capray run"))
    output = " ".join(capray(*shlex.split(command)[1:]).split())
    [(lost, acknowledged)] = re.findall(LOSS, output)
    text = re.sub(r"(?<=<!-- number -->\n).*", NUMBER.format(lost, acknowledged), text)
    return re.sub(r"(?s)(?<=<!-- results -->\n).*?(?=<!-- end -->)", results_table(), text)


def test_its_numbers_are_those_that_its_commands_print() -> None:
    text = README.read_text()
    assert "<!-- number -->" in text and "<!-- results -->" in text
    assert with_numbers(text) == text, ANEW
    assert summary().shows_theorem


def test_its_picture_is_what_capray_draws_and_ends_with_the_theorem() -> None:
    for name, svg in pictures().items():
        assert (ROOT / "docs" / name).read_text() == svg, ANEW
    assert len(shown().stores) == len(FEW)
    assert BOTH in pictures()["headline.svg"] and NONE_DID in pictures()["headline.svg"]


def linked(page: Path) -> set[Path]:
    """The pages that one leads to."""
    names = re.findall(r"\]\(([^):#]+\.md)", page.read_text())
    return {(page.parent / name).resolve() for name in names}


def test_every_page_is_within_two_clicks() -> None:
    near = linked(README)
    assert not set(ROOT.resolve().glob("docs/*.md")) - near.union(*map(linked, near))


if __name__ == "__main__":
    if "--no-sweep" not in sys.argv:
        capray("sweep", "--scale", "ci", "--fresh", "--engine", "local")
    README.write_text(with_numbers(README.read_text()))
    for name, svg in pictures().items():
        (ROOT / "docs" / name).write_text(svg)
