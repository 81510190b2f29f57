"""The front page: short, with numbers that its own commands print, and a way to every page.

`python tests/test_readme.py` runs results/ci-partition-sweep anew, and writes the README's numbers
and pictures from it.
"""

from __future__ import annotations

import re
import shlex
import subprocess
import sys
from functools import cache
from pathlib import Path

from support.doc_pages import ROOT, blocks

from capray.report.figures.static.canvas import render_svg_versions
from capray.report.figures.static.headline_dots import draw_headline_dots
from capray.report.pages.sweep_page import summarize_default_partition
from capray.report.prose.headline import headline
from capray.report.summary_by_database import BOTH, NONE_DID, PartitionSummary
from capray.studies.partition_sweep import ENOUGH, build_partition_sweep
from capray.sweep.grid import points, scenario_of
from capray.sweep.results import Results

README, RESULTS = ROOT / "README.md", "results/ci-partition-sweep"
ANEW = "run: python tests/test_readme.py"
FEW = ("redis", "cassandra ONE, RF n", "etcd", "cassandra QUORUM, RF n")  # rows of its picture
NUMBER = (
    "### Redis said ok to {} writes while its network was cut for a minute. {} of them are gone."
)


def capray(*words: str) -> str:
    """What a command prints."""
    command = [sys.executable, "-m", "capray", *words]
    return subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, text=True, check=True).stdout


@cache
def shown() -> PartitionSummary:
    """A few rows of the main figure, from the committed results."""
    results = Results(ROOT / RESULTS)
    cut = summarize_default_partition(results.ordered(), results.manifest())
    return cut._replace(stores=tuple(one for one in cut.stores if one.label in FEW))


def pictures() -> dict[str, str]:
    """The picture's looks, by their names in docs/."""
    return render_svg_versions(
        "headline", lambda *look: draw_headline_dots(shown(), *look, titled=False)
    )


def with_numbers(text: str) -> str:
    """The README with what its `capray run` prints, and its picture in words."""
    lines = (line for block in blocks(README) for line in block.text.splitlines())
    (command,) = [line for line in lines if line.startswith("capray run")]
    said = " ".join(capray(*shlex.split(command)[1:]).split())
    [(lost, confirmed)] = re.findall(r"(\S+) writes were lost, \S+ of the (\S+) that", said)
    text = re.sub(r"(?<=<!-- number -->\n).*", NUMBER.format(confirmed, lost), text)
    alt = " ".join(" ".join(headline(shown())).split())
    return re.sub(r'alt="[^"]*"', f'alt="{alt}"', text)


def test_its_numbers_are_those_that_its_commands_print() -> None:
    text = README.read_text()
    assert "<!-- number -->" in text and with_numbers(text) == text, ANEW


def test_its_picture_is_what_capray_draws_and_ends_with_the_theorem() -> None:
    for name, svg in pictures().items():
        assert (ROOT / "docs" / name).read_text() == svg, ANEW
    assert len(shown().stores) == len(FEW)
    assert BOTH in pictures()["headline.svg"] and NONE_DID in pictures()["headline.svg"]


def test_the_main_job_runs_the_very_trials_of_the_picture() -> None:
    job, rows = build_partition_sweep("default"), Results(ROOT / RESULTS).rows()
    for point in points(job):
        place = point.variant.label, point.nodes, point.duration
        if place[0] in FEW and place[1:] == (shown().nodes, shown().length):
            own = [row for row in rows if (row["label"], row["nodes"], row["duration"]) == place]
            assert [row["scenario"] for row in own] == [
                scenario_of(job, point, 0).digest()
            ] * job.seeds
            low, high = (pick(row[ENOUGH.measure] for row in own) for pick in (min, max))
            assert high - low < ENOUGH.width / 5  # so their interval is narrow: no seed is added


def test_it_has_less_than_500_words() -> None:
    read = re.sub(r"<[^>]*>|\]\([^)]*\)", " ", README.read_text())
    assert len([word for word in read.split() if re.search(r"\w", word)]) < 500


def linked(page: Path) -> set[Path]:
    """The pages that one leads to."""
    names = re.findall(r"\]\(([^):#]+\.md)", page.read_text())
    return {(page.parent / name).resolve() for name in names}


def test_every_page_is_within_two_clicks() -> None:
    near = linked(README)
    assert not set(ROOT.resolve().glob("docs/*.md")) - near.union(*map(linked, near))


if __name__ == "__main__":
    capray("sweep", "--scale", "ci", "--fresh", "--engine", "local")
    README.write_text(with_numbers(README.read_text()))
    for name, svg in pictures().items():
        (ROOT / "docs" / name).write_text(svg)
