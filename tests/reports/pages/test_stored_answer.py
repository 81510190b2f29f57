"""The report of a stored experiment opens with that experiment's answer and plot."""

from pathlib import Path

import pytest

from capray.reports.pages.stored_answer import digest_stamp
from capray.reports.pages.sweep_page import write_report

ROW = {"label": "mine", "nodes": 3, "duration": "0s", "duration_us": 0, "availability": 1.0}


@pytest.mark.parametrize(("digest", "is_shown"), [("current", True), ("outdated", False)])
def test_the_answer_opens_the_report_if_it_belongs_to_the_stored_trials(
    tmp_path: Path, digest: str, is_shown: bool
) -> None:
    (tmp_path / "answer.txt").write_text("Repair <i>helps</i>. Hints are <i>faster</i>.\n")
    (tmp_path / "plot.svg").write_text("<svg/>\n" + digest_stamp({"digest": digest}))
    write_report([ROW], {"digest": "current"}, [], tmp_path / "report.html")
    top = (tmp_path / "report.html").read_text().partition("<section id=answer>")[0]
    assert ("Repair &lt;i&gt;helps&lt;/i&gt;.</h1>" in top) == is_shown
    assert ("Hints are &lt;i&gt;faster" in top) == is_shown
    assert ('src="data:image/svg+xml' in top) == is_shown
